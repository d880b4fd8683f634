//! GetObject and HeadObject.

use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_client::{FileReader, Ino, Metadata};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderValue, LAST_MODIFIED};
use hyper::{HeaderMap, StatusCode};
use s3s::dto::{self};
use s3s::{Body, HttpResponse, S3Error, S3Result, s3_error};

use crate::access::acl::{Acl, Place};
use crate::access::policy::Action;
use crate::access::rights::Rights;
use crate::errors::{self, from_cluster};
use crate::http::headers::{date_value, header, parameters, value};
use crate::http::response;
use crate::objects::attributes::{self, REDIRECT_HEADER, STORED_HEADERS};
use crate::objects::conditions::{self, Decision};
use crate::objects::imported::NamedId;
use crate::objects::locks::{LEGAL_HOLD, Lock};
use crate::objects::{part_checksums, part_sizes, versions};
use crate::pipeline::verified::Verified;
use crate::store::{self, ATTEMPTS_MAX, Object, Store};

pub(crate) async fn read(request: &Verified, need: Need) -> S3Result<HttpResponse> {
    let (key, part) = (&request.key, request.number("partNumber")?);
    let (_, reader, found) =
        find_allowed(&request.gateway.store, &request.rights(), key, request.version, need).await?;
    let (headers, range) = describe(key, &found, request, part)?;
    let mut response = response::with_headers(headers);
    if response.headers().contains_key(CONTENT_RANGE) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    if let Some(reader) = reader {
        *response.body_mut() = body(&reader, range).await?;
    }
    Ok(response)
}

/// What a request reads of an object.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Need {
    Metadata,
    Bytes,
}

/// Returns the object `key` if `rights` allow reading it. If its ACL decides that, the caller gets the very version that was checked.
pub(crate) async fn find_allowed(
    store: &Store,
    rights: &Rights,
    key: &str,
    version: Option<NamedId>,
    need: Need,
) -> S3Result<(Object, Option<FileReader>, Metadata)> {
    let needs_acl = rights.check_reading(key, version)?;
    let find = async {
        let mut bucket = store.bucket(&rights.bucket)?;
        bucket.is_versioned = rights.settings.is_versioned();
        bucket.needs_ages = rights.settings.lifecycle.expires_objects();
        let object = bucket.readable(key, version).await?;
        for _ in 0..ATTEMPTS_MAX {
            let (reader, found) = match need {
                Need::Metadata => (None, object.require().await?),
                Need::Bytes => object.open().await?,
            };
            if !needs_acl {
                return Ok((object, reader, found));
            }
            if let Some(acl) = Box::pin(acl_of(&object, &found, rights.settings.directory)).await? {
                return rights.check_public(acl, version).map(|()| (object, reader, found));
            }
        }
        Err(errors::contended())
    };
    find.await.map_err(|error| match error.status_code() {
        // An ACL opens only the current version, and must not reveal which other versions and delete markers exist.
        Some(status) if needs_acl && version.is_some() && status.is_client_error() => rights.not_public(version),
        _ => rights.conceal_absence(key, error),
    })
}

/// Returns the ACL of `found` in the directory `bucket`, or `None` if the object has changed since it was found.
async fn acl_of(object: &Object, found: &Metadata, bucket: Option<Ino>) -> S3Result<Option<Acl>> {
    let bucket = bucket.filter(|_| !versions::info(found).is_old);
    let (Some(bucket), Acl::PublicRead) = (bucket, Acl::claimed_by(found)) else {
        return Ok(Some(Acl::Private));
    };
    let current =
        store::optional(object.bucket.names().stat(&object.path, Place::filter()).await).map_err(from_cluster)?;
    let same = current.filter(|current| current.version() == found.version());
    Ok(same.map(|same| Place::new(bucket, &object.key).acl_of(&same, &object.bucket.stamps)))
}

/// Returns a `range` of a file as a body. Its first bytes are read here, while a status can still report a failure.
/// A later one breaks the connection before the announced length is reached.
async fn body(reader: &FileReader, range: Range<u64>) -> S3Result<Body> {
    let mut rest = reader
        .stream_range(range.start, range.end - range.start)
        .into_bytes_stream();
    let Some(first) = rest.try_next().await.map_err(from_cluster)? else {
        return Ok(Body::empty());
    };
    Ok(Body::http_body_unsync(StreamBody::new(
        stream::iter([Ok(first)]).chain(rest).map_ok(Frame::data),
    )))
}

/// Returns the headers of the answer to a `request` for `object`, and the bytes that it selects. Fails if a condition
/// does not hold or the range lies outside the object.
fn describe(key: &str, object: &Metadata, request: &Verified, part: Option<i32>) -> S3Result<(HeaderMap, Range<u64>)> {
    let (digests, length) = (attributes::digests(object), attributes::length(object));
    let modified = attributes::timestamp(object.entry.modified_ms);
    let mut headers = attributes::headers(object);
    override_headers(&mut headers, request)?;
    headers.extend(request.version_headers(object));
    headers.insert(LAST_MODIFIED, date_value(&modified)?);
    headers.insert(ETAG, value(format!("\"{}\"", digests.etag))?);
    match conditions::decide(&request.headers, "", &digests.etag, &modified) {
        Decision::Proceed => {}
        Decision::Failed => return Err(errors::precondition_failed()),
        Decision::NotModified => return Err(with_headers(s3_error!(NotModified), headers)),
    }
    // RFC 9110 lets a server ignore a Range that is invalid or has several ranges, and S3 does so.
    let range = header(&request.headers, "range")
        .and_then(|text| dto::Range::parse(&text.to_ascii_lowercase()).ok())
        .filter(|_| conditions::is_range_valid(&request.headers, &digests.etag, &modified));
    let selected = match (range, part) {
        (None, None) => None,
        (Some(range), None) => Some(select_range(range, length)?),
        (None, Some(number)) => Some(select_part(object, number, &mut headers)?),
        (Some(_), Some(_)) => {
            return Err(s3_error!(
                InvalidRequest,
                "A request cannot specify both a range and a part number."
            ));
        }
    };
    if let Some(Range { start, end }) = selected.as_ref().filter(|selected| !selected.is_empty()) {
        headers.insert(CONTENT_RANGE, value(format!("bytes {start}-{}/{length}", end - 1))?);
    }
    let selected = selected.unwrap_or(0..length);
    if let Some(checksum) = digests.checksum
        && header(&request.headers, "x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("ENABLED"))
    {
        let of_part = part.and_then(|number| part_checksums::of(object)?.into_iter().nth(number as usize - 1));
        if let Some(of_part) = of_part {
            of_part.add_to(&mut headers)?;
            headers.insert("x-amz-checksum-type", HeaderValue::from_static(checksum.kind()));
        } else if selected == (0..length) {
            checksum.add_to(&mut headers)?;
        }
    }
    for (name, text) in attributes::user_headers(object) {
        headers.insert(name, text);
    }
    let rights = request.rights();
    let may = |action| rights.check_object(action, key, request.version).is_ok();
    if let tags @ 1.. = attributes::tags(object).len()
        && may(Action::GetObjectTagging)
    {
        headers.insert("x-amz-tagging-count", tags.into());
    }
    for (name, text) in Lock::of(object).fields() {
        let action = match name {
            LEGAL_HOLD => Action::GetObjectLegalHold,
            _ => Action::GetObjectRetention,
        };
        if may(action) {
            headers.insert(name, value(text)?);
        }
    }
    if request.version.is_none() || !rights.settings.is_versioned() {
        headers.extend(rights.settings.lifecycle.expiration_headers(key, object));
    }
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CONTENT_LENGTH, (selected.end - selected.start).into());
    Ok((headers, selected))
}

/// Replaces the stored headers for which the query has a `response-*` parameter.
fn override_headers(headers: &mut HeaderMap, request: &Verified) -> S3Result {
    for (parameter, text) in parameters(&request.uri) {
        let is_named = |name: &&str| parameter.strip_prefix("response-") == Some(*name) && *name != REDIRECT_HEADER;
        if let Some(name) = STORED_HEADERS.into_iter().find(is_named) {
            // Otherwise anybody could make a link that shows a public image or text as a web page.
            if request.requester.key.is_none() {
                return Err(s3_error!(
                    InvalidRequest,
                    "An anonymous request cannot use {parameter}."
                ));
            }
            let value = HeaderValue::from_bytes(text.as_bytes())
                .map_err(|_| s3_error!(InvalidArgument, "{parameter} cannot contain control characters."))?;
            headers.insert(name, value);
        }
    }
    Ok(())
}

/// Returns the bytes that `range` selects in an object of `length` bytes.
fn select_range(range: dto::Range, length: u64) -> S3Result<Range<u64>> {
    let Ok(selected) = range.check(length) else {
        let headers = HeaderMap::from_iter([(CONTENT_RANGE, value(format!("bytes */{length}"))?)]);
        let error = s3_error!(
            InvalidRange,
            "The requested range is not satisfiable. The object is {length} bytes long."
        );
        return Err(with_headers(error, headers));
    };
    Ok(selected)
}

/// Returns the bytes of the part `number`, and adds the number of parts to `headers`. An object whose parts are not known
/// counts as a single part.
fn select_part(object: &Metadata, number: i32, headers: &mut HeaderMap) -> S3Result<Range<u64>> {
    let index = part_sizes::check_part_number(number)? as usize - 1;
    let sizes = part_sizes::of(object);
    if let Some(sizes) = &sizes {
        headers.insert("x-amz-mp-parts-count", sizes.len().into());
    }
    let sizes = sizes.unwrap_or_else(|| vec![attributes::length(object)]);
    let size = sizes.get(index).ok_or_else(|| {
        let message = format!(
            "The requested part does not exist. The object's last part is number {}.",
            sizes.len()
        );
        errors::custom("InvalidPartNumber", StatusCode::RANGE_NOT_SATISFIABLE, message)
    })?;
    let start = sizes[..index].iter().sum();
    Ok(start..start + size)
}

fn with_headers(mut error: S3Error, headers: HeaderMap) -> S3Error {
    error.set_headers(headers);
    error
}
