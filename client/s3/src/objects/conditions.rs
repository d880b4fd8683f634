//! The conditions of requests. Those of reads are evaluated in the order of RFC 9110, section 13.2.2.

use gabion_client::{AttributeChange, Metadata, Precondition};
use hyper::HeaderMap;
use s3s::dto::Timestamp;
use s3s::{S3Result, s3_error};

use crate::errors::precondition_failed;
use crate::http::headers::{date, header, value};
use crate::objects::attributes::{self, UPLOAD_PREFIX};

/// The conditions that a write can have.
const OF_WRITES: [&str; 2] = ["if-match", "if-none-match"];

/// What the conditions of a read say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Proceed,
    NotModified,
    Failed,
}

/// Evaluates `If-Match` and its three relatives, each with `prefix` before its name, for an object with `etag` that was
/// last `modified` in a whole second.
pub(crate) fn decide(headers: &HeaderMap, prefix: &str, etag: &str, modified: &Timestamp) -> Decision {
    let condition = |name| header(headers, &format!("{prefix}{name}")).filter(|text| !text.is_empty());
    let is_expected = match condition("if-match") {
        Some(list) => matches(list, etag),
        None => condition("if-unmodified-since")
            .and_then(date)
            .is_none_or(|since| *modified <= since),
    };
    let is_known = match condition("if-none-match") {
        Some(list) => matches(&list.replace("W/", ""), etag),
        None => condition("if-modified-since")
            .and_then(date)
            .is_some_and(|since| *modified <= since),
    };
    match (is_expected, is_known) {
        (false, _) => Decision::Failed,
        (true, true) => Decision::NotModified,
        (true, false) => Decision::Proceed,
    }
}

/// Whether a `Range` applies: a client that resumes with `If-Range` gets the whole object if it is another one by now.
pub(crate) fn is_range_valid(headers: &HeaderMap, etag: &str, modified: &Timestamp) -> bool {
    header(headers, "if-range").is_none_or(|text| matches(text, etag) || date(text).as_ref() == Some(modified))
}

/// Whether a `list` of ETags is `*` or holds `etag`. As in S3, the quotes may be missing.
fn matches(list: &str, etag: &str) -> bool {
    list == "*" || list.split(',').any(|item| item.trim().trim_matches('"') == etag)
}

/// Returns the precondition under which `found` still matches `etags`. Fails if it does not match them now.
pub(crate) fn if_match(found: &Metadata, etags: &str) -> S3Result<Precondition> {
    match etags {
        "*" => Ok(Precondition::Exists),
        _ if matches(etags, &attributes::etag(found)) => Ok(Precondition::Version(found.version())),
        _ => Err(precondition_failed()),
    }
}

/// Returns the attributes in which a new multipart upload keeps the conditions in `headers`. A client that was written for MinIO
/// may send them only with CreateMultipartUpload.
pub(crate) fn upload_attributes(headers: &HeaderMap) -> impl Iterator<Item = AttributeChange> {
    OF_WRITES.into_iter().filter_map(|name| {
        let condition = header(headers, name).filter(|text| !text.is_empty())?;
        Some(attributes::set(format!("{UPLOAD_PREFIX}{name}"), condition))
    })
}

/// Returns the `headers` that complete `upload`. If they have no condition, they get the one with which the upload began.
pub(crate) fn of_completion(upload: &Metadata, headers: &HeaderMap) -> S3Result<HeaderMap> {
    let mut all = headers.clone();
    if upload_attributes(headers).next().is_none() {
        for name in OF_WRITES {
            if let Some(condition) = upload.attribute(&format!("{UPLOAD_PREFIX}{name}")) {
                all.insert(name, value(condition)?);
            }
        }
    }
    Ok(all)
}

/// Returns the date in the header `name`. Unlike in a read, an invalid date is an error, because it guards a deletion.
pub(crate) fn date_header(headers: &HeaderMap, name: &str) -> S3Result<Option<Timestamp>> {
    let parse = |text| date(text).ok_or_else(|| s3_error!(InvalidArgument, "{name} must be an HTTP date."));
    header(headers, name)
        .filter(|text| !text.is_empty())
        .map(parse)
        .transpose()
}

/// The conditions under which an object is deleted.
#[derive(Debug)]
pub(crate) struct Expected<'a> {
    /// With ETags, the object must also exist.
    pub(crate) etags: Option<&'a str>,
    pub(crate) size: Option<i64>,
    pub(crate) modified: Option<Timestamp>,
}

impl<'a> Expected<'a> {
    pub(crate) fn of_headers(headers: &'a HeaderMap) -> S3Result<Self> {
        let condition = |name| header(headers, name).filter(|text| !text.is_empty());
        let size = condition("x-amz-if-match-size").map(str::parse).transpose();
        Ok(Self {
            etags: condition("if-match"),
            size: size.map_err(|_| s3_error!(InvalidArgument, "x-amz-if-match-size must be a number."))?,
            modified: date_header(headers, "x-amz-if-match-last-modified-time")?,
        })
    }

    pub(crate) fn is_conditional(&self) -> bool {
        self.etags.is_some() || self.size.is_some() || self.modified.is_some()
    }

    /// Returns the precondition under which `found` still has the expected content. Fails if a condition is false now.
    pub(crate) fn check(&self, found: &Metadata) -> S3Result<Precondition> {
        let modified = attributes::timestamp(found.entry.modified_ms);
        let holds = self.etags.is_none_or(|etags| matches(etags, &attributes::etag(found)))
            && self
                .size
                .is_none_or(|size| u64::try_from(size) == Ok(attributes::length(found)))
            && self.modified.as_ref().is_none_or(|expected| *expected == modified);
        match (holds, self.is_conditional() && found.entry.is_file()) {
            (false, _) => Err(precondition_failed()),
            (true, true) => Ok(Precondition::Version(found.version())),
            (true, false) => Ok(Precondition::Inode(found.entry.ino)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Failed, NotModified, Proceed};
    use super::*;

    #[test]
    fn etags_go_before_dates() {
        let (before, then) = ("Wed, 01 Jan 2025 00:00:00 GMT", "Wed, 01 Jan 2025 00:00:01 GMT");
        let cases: &[(&[_], _)] = &[
            (&[], Proceed),
            (&[("if-match", "\"x\", \"e\"")], Proceed),
            (&[("if-match", "W/\"e\"")], Failed),
            (&[("if-none-match", "W/\"e\"")], NotModified),
            (&[("if-none-match", "*")], NotModified),
            (&[("if-modified-since", before)], Proceed),
            (&[("if-modified-since", then)], NotModified),
            (&[("if-unmodified-since", before)], Failed),
            (&[("if-unmodified-since", then)], Proceed),
            (&[("if-match", "e"), ("if-unmodified-since", before)], Proceed),
            (&[("if-none-match", "x"), ("if-modified-since", then)], Proceed),
            (&[("if-match", "x"), ("if-none-match", "e")], Failed),
        ];
        for (headers, expected) in cases {
            assert_eq!(
                decide(&crate::http::headers::of(headers), "", "e", &date(then).unwrap()),
                *expected,
                "{headers:?}"
            );
        }
    }
}
