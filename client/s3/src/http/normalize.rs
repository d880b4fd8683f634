//! Brings the different ways in which clients send headers and parameters into one form.

use std::borrow::Cow;

use hyper::header::{Entry, HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};

use s3s::{S3Result, s3_error};

use crate::http::encoded_words;
use crate::http::headers::parameters;
use crate::objects::attributes::{STORED_HEADERS, USER_HEADER_PREFIX};
use crate::objects::checksums::Checksum;

/// The parameters of a presigned URL that belong to its signature, in lower case.
const SIGNATURE_PARAMETERS: [&str; 7] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
];
/// Parameters for which an empty value means the same as no parameter.
const OPTIONAL_PARAMETERS: [&str; 7] = [
    "encoding-type",
    "fetch-owner",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
];

/// Returns the `sent` headers with repeated ones joined by commas, as a signature joins them. All values are converted
/// to UTF-8, except those that are stored with an object as they were sent.
pub(crate) fn headers(sent: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(sent.len());
    for (name, value) in sent {
        let (mut value, is_stored) = (value.clone(), STORED_HEADERS.contains(&name.as_str()));
        if !is_stored && let Cow::Owned(text) = text(&value) {
            value = HeaderValue::from_bytes(text.as_bytes()).expect("only bytes outside ASCII have changed");
        }
        if is_stored
            || ["x-amz-", "if-", "range"]
                .iter()
                .any(|start| name.as_str().starts_with(start))
        {
            join(&mut headers, name.clone(), value);
        } else {
            headers.append(name, value);
        }
    }
    headers
}

/// Returns `value` as text. If it is not UTF-8, it is read as Latin-1, which browsers and some HTTP libraries send.
pub(crate) fn text(value: &HeaderValue) -> Cow<'_, str> {
    let latin_1 = |_| value.as_bytes().iter().copied().map(char::from).collect();
    str::from_utf8(value.as_bytes()).map_or_else(latin_1, Cow::Borrowed)
}

fn join(headers: &mut HeaderMap, name: HeaderName, value: HeaderValue) {
    match headers.entry(name) {
        Entry::Vacant(entry) => drop(entry.insert(value)),
        Entry::Occupied(mut entry) => {
            let joined = [entry.get().as_bytes(), b",", value.as_bytes()].concat();
            entry.insert(HeaderValue::from_bytes(&joined).expect("both parts are valid"));
        }
    }
}

/// Adds the `x-amz-*` parameters of `uri` to `headers`. SDKs move headers there when they presign a URL. Fails if a
/// parameter is not a valid header, or contradicts a header.
pub(crate) fn add_query_headers(headers: &mut HeaderMap, uri: &Uri) -> S3Result {
    let mut moved = HeaderMap::new();
    for (name, value) in parameters(uri) {
        let name = name.to_ascii_lowercase();
        // The framing of the body was decided before the query is read, so a parameter cannot announce one.
        let is_no_hash =
            name == "x-amz-content-sha256" && (value == "UNSIGNED-PAYLOAD" || value.starts_with("STREAMING-"));
        if !name.starts_with("x-amz-") || SIGNATURE_PARAMETERS.contains(&name.as_str()) || is_no_hash {
            continue;
        }
        let value = match name.starts_with(USER_HEADER_PREFIX) && value.contains(char::is_control) {
            true => encoded_words::encode(&value).into(),
            false => value,
        };
        match (HeaderName::try_from(&name), HeaderValue::from_bytes(value.as_bytes())) {
            (Ok(name), Ok(value)) => join(&mut moved, name, value),
            _ => {
                return Err(s3_error!(
                    InvalidArgument,
                    "The query parameter {name:?} contains characters that are not allowed in an HTTP header."
                ));
            }
        }
    }
    // The SDK for JavaScript does not know the body of a URL that it presigns, and adds the checksum of an empty one. It
    // names the algorithm only if it has computed the checksum itself.
    if moved.contains_key("x-amz-sdk-checksum-algorithm")
        && let Some(placeholder) = Checksum::from_headers(&moved)?.filter(Checksum::is_of_no_bytes)
    {
        moved.remove(placeholder.algorithm.header_name());
    }
    for (name, value) in &moved {
        if headers.insert(name, value.clone()).is_some_and(|sent| sent != value) {
            return Err(s3_error!(
                InvalidRequest,
                "The header {name} conflicts with the query parameter of the same name."
            ));
        }
    }
    Ok(())
}

/// Returns whether a parameter with this `value` means the same as no parameter.
pub(crate) fn is_absent(name: &str, value: &str) -> bool {
    value.is_empty() && OPTIONAL_PARAMETERS.contains(&name)
}
