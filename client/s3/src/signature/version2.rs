//! Signatures of version 2, which boto3 and s3cmd still use for presigned URLs.
//!
//! `s3s` is not used for them. It accepts a signed header of any age, and leaves the `x-amz-*` parameters of a URL and
//! repeated parameters out of the signature, so the holder of a URL could add `x-amz-copy-source` to it.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::http::request::Parts;
use ring::hmac;
use s3s::{S3Result, s3_error};

use crate::http::headers::{header, instant, parameter, parameters};

/// Begins the `Authorization` header.
pub(crate) const SCHEME: &str = "AWS ";
/// The parameters that hold the signature of a URL.
pub(crate) const PARAMETERS: [&str; 3] = ["AWSAccessKeyId", "Expires", "Signature"];
/// The parameters that a signature covers, besides those that begin with `response-`.
const SUBRESOURCES: &str = "accelerate acl analytics cors defaultObjectAcl delete inventory lifecycle location logging \
    metrics notification object-lock partNumber policy replication requestPayment restore select select-type \
    storageClass tagging torrent uploadId uploads versionId versioning versions website";
/// Parameters that select an operation, but are younger than version 2, so that clients do not sign them.
const UNSIGNED_SUBRESOURCES: [&str; 6] = [
    "encryption",
    "legal-hold",
    "ownershipControls",
    "policyStatus",
    "publicAccessBlock",
    "retention",
];
/// The parameter that selects GetObjectAttributes. Clients do not sign it either.
const ATTRIBUTES: &str = "attributes";

/// What a request claims about its signer.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) access_key: String,
    pub(crate) signature: String,
    /// The texts that the signer may have signed.
    texts: Vec<Vec<u8>>,
}

impl Claim {
    /// Returns the claim in `head`, whose host may name a bucket. Fails if it is incomplete, or not valid at `now_ms`.
    pub(crate) fn of(head: &Parts, bucket_in_host: Option<&str>, now_ms: i64) -> S3Result<Self> {
        let (access_key, signature, time) = match header(&head.headers, "authorization") {
            Some(authorization) => in_header(head, authorization, now_ms)?,
            None => in_url(head, now_ms)?,
        };
        let amz_lines = amz_headers(head)?;
        check_operation(head, &amz_lines)?;
        let value = |name| {
            head.headers
                .get(name)
                .map_or(&[][..], |value| value.as_bytes().trim_ascii())
        };
        let lines = [
            head.method.as_str().as_bytes(),
            value("content-md5"),
            value("content-type"),
            time.as_bytes(),
            amz_lines.as_bytes(),
        ]
        .join(&b'\n');
        let path = head.uri.path();
        let mut paths = vec![bucket_in_host.map_or_else(|| path.to_owned(), |bucket| format!("/{bucket}{path}"))];
        // boto3 signs the path of a bucket with a slash at its end, and sends it without one.
        if paths[0].len() > 1 && paths[0].matches('/').count() == 1 {
            paths.push(format!("{}/", paths[0]));
        }
        let query = subresources(head)?;
        let text = |path: String| [&lines, path.as_bytes(), query.as_bytes()].concat();
        Ok(Self {
            access_key,
            signature,
            texts: paths.into_iter().map(text).collect(),
        })
    }

    /// Fails with `SignatureDoesNotMatch` unless the request was signed with `secret`.
    pub(crate) fn verify(&self, secret: &str) -> S3Result {
        let is_signed = self.texts.iter().any(|text| is_valid(secret, text, &self.signature));
        is_signed.ok_or_else(|| {
            s3_error!(
                SignatureDoesNotMatch,
                "The signature does not match. Check your secret key. A signature of version 2 also covers the \
                 Content-Type, so the request must have the same one that was signed."
            )
        })
    }
}

/// Whether `signature` is that of `text`. The comparison takes constant time.
pub(crate) fn is_valid(secret: &str, text: &[u8], signature: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    let signature = BASE64_STANDARD.decode(signature);
    signature.is_ok_and(|signature| hmac::verify(&key, text, &signature).is_ok())
}

/// Returns the access key, the signature and the signed time of a request with an `authorization` header.
fn in_header(head: &Parts, authorization: &str, now_ms: i64) -> S3Result<(String, String, String)> {
    let fields = authorization.strip_prefix(SCHEME).and_then(|rest| rest.split_once(':'));
    let (access_key, signature) = fields.ok_or_else(|| {
        s3_error!(
            InvalidArgument,
            "The Authorization header must have the form 'AWS KEY:SIGNATURE'."
        )
    })?;
    let (amz_date, date) = (header(&head.headers, "x-amz-date"), header(&head.headers, "date"));
    let time = amz_date.or(date).and_then(instant);
    let time = time.ok_or_else(|| s3_error!(AccessDenied, "The request needs a valid Date or x-amz-date header."))?;
    super::check_skew(time.as_millisecond().abs_diff(now_ms))?;
    let signed_date = date.filter(|_| amz_date.is_none()).unwrap_or_default();
    Ok((access_key.to_owned(), signature.to_owned(), signed_date.to_owned()))
}

/// As [`in_header`], for a presigned URL.
fn in_url(head: &Parts, now_ms: i64) -> S3Result<(String, String, String)> {
    let [Some(access_key), Some(expires), Some(signature)] = PARAMETERS.map(|name| parameter(&head.uri, name)) else {
        return Err(s3_error!(
            AccessDenied,
            "A presigned URL needs the parameters AWSAccessKeyId, Expires and Signature."
        ));
    };
    match expires.parse::<i64>() {
        Ok(seconds) if seconds >= now_ms / 1000 => {}
        Ok(_) => return Err(s3_error!(AccessDenied, "Request has expired")),
        Err(_) => {
            return Err(s3_error!(
                AccessDenied,
                "Expires must be a number of seconds since 1970."
            ));
        }
    }
    Ok((access_key.into(), signature.into(), expires.into()))
}

/// Fails if the signature does not determine the operation. Otherwise anybody who has seen one request could turn it into
/// another, such as the creation of a bucket into the removal of its public access block. `amz_lines` are the signed headers.
fn check_operation(head: &Parts, amz_lines: &str) -> S3Result {
    let unsigned = UNSIGNED_SUBRESOURCES
        .into_iter()
        .find(|name| parameter(&head.uri, name).is_some());
    // GetObjectAttributes also has a header of its own, which is signed. It stands in for the parameter.
    let has_header = amz_lines
        .lines()
        .any(|line| line.starts_with("x-amz-object-attributes:"));
    let is_altered = has_header != parameter(&head.uri, ATTRIBUTES).is_some();
    match unsigned.or_else(|| is_altered.then_some(ATTRIBUTES)) {
        Some(name) => Err(s3_error!(
            AccessDenied,
            "A signature of version 2 does not cover the parameter {name}. Use version 4."
        )),
        None => Ok(()),
    }
}

/// Returns a line for each `x-amz-*` header, including those in the query. A header that is in both places must have the
/// same value in both, which [`crate::http::normalize::add_query_headers`] checks.
fn amz_headers(head: &Parts) -> S3Result<String> {
    let mut values = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in parameters(&head.uri) {
        let name = name.to_ascii_lowercase();
        if !name.starts_with("x-amz-") {
            continue;
        }
        // One value could pose as several signed lines, and the signature does not cover spaces around a value.
        if name.contains([':', '\n']) || value.contains('\n') || value.trim_ascii() != value {
            return Err(s3_error!(
                InvalidArgument,
                "The parameter {name:?} is not a valid header."
            ));
        }
        values.entry(name).or_default().push(value.into_owned());
    }
    for (name, value) in head
        .headers
        .iter()
        .filter(|(name, _)| name.as_str().starts_with("x-amz-"))
    {
        let value = str::from_utf8(value.as_bytes());
        let value = value.map_err(|_| s3_error!(AccessDenied, "The header {name} is not signed."))?;
        values.insert(name.to_string(), vec![value.trim_ascii().to_owned()]);
    }
    let lines = values
        .iter()
        .map(|(name, values)| format!("{name}:{}\n", values.join(",")));
    Ok(lines.collect())
}

/// Returns the part of the query that is signed, with its question mark.
fn subresources(head: &Parts) -> S3Result<String> {
    let is_signed = |name: &str| name.starts_with("response-") || SUBRESOURCES.split(' ').any(|known| known == name);
    let mut signed = Vec::from_iter(parameters(&head.uri).filter(|(name, _)| is_signed(name)));
    signed.sort_by(|left, right| left.0.cmp(&right.0));
    let mut query = String::new();
    for (name, value) in signed {
        // The text is signed after decoding, so one parameter could swallow another, such as a forced download.
        if name.contains(['=', '&']) || value.contains("&response-") {
            return Err(s3_error!(
                InvalidArgument,
                "The parameter {name:?} is ambiguous in a signature of version 2. Use version 4."
            ));
        }
        let separator = if query.is_empty() { "?" } else { "&" };
        query.extend([separator, &name, if value.is_empty() { "" } else { "=" }, &value]);
    }
    Ok(query)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_cannot_be_rewritten_without_changing_what_is_signed() {
        let head = |query: &str| {
            let request = hyper::Request::get(format!("/b/k?{query}")).body(());
            request.unwrap().into_parts().0
        };
        assert!(subresources(&head("response-content-disposition=attachment&response-expires=0")).is_ok());
        assert!(subresources(&head("response-content-disposition%3Dattachment")).is_err());
        assert!(subresources(&head("response-cache-control=a%26response-expires%3D0")).is_err());
        assert!(amz_headers(&head("x-amz-copy-source=b/key")).is_ok());
        assert!(amz_headers(&head("x-amz-copy-source=b/key%20")).is_err());
    }

    /// The example of a presigned URL in Amazon's guide to version 2.
    #[test]
    fn a_url_is_valid_only_as_it_was_signed_and_until_it_expires() {
        let verify = |more: &str, now_seconds: i64| {
            let target = format!(
                "/photos/puppy.jpg?AWSAccessKeyId=k&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620{more}"
            );
            let (head, ()) = hyper::Request::get(target).body(()).unwrap().into_parts();
            Claim::of(&head, Some("johnsmith"), now_seconds * 1000)?.verify("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
        };
        verify("", 1_175_139_620).unwrap();
        assert!(verify("", 1_175_139_621).is_err());
        for more in [
            "&acl",
            "&acl&acl",
            "&attributes",
            "&X-Amz-Copy-Source=b/k",
            "&response-content-type=text/html",
        ] {
            assert!(verify(more, 0).is_err(), "{more}");
        }
    }
}
