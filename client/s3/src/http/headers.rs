//! Reading the headers and the query of a request, and making the headers of a response.

use std::borrow::Cow;
use std::time::SystemTime;

use hyper::header::HeaderValue;
use hyper::{HeaderMap, Uri};
use jiff::fmt::rfc2822::DateTimeParser;
use s3s::dto::{Timestamp, TimestampFormat};
use s3s::{S3Error, S3Result, s3_error};

/// The header that asks for server-side encryption or confirms it, and its only supported value.
pub(crate) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(crate) const ENCRYPTION_ALGORITHM: &str = "AES256";

/// Returns the first header called `name`, if there is one and it is UTF-8.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

/// Returns whether the header `name` is `true`, in any letter case.
pub(crate) fn is_true(headers: &HeaderMap, name: &str) -> bool {
    header(headers, name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

/// Returns `text` as the value of a header. Fails if it contains control characters.
pub(crate) fn value(text: impl AsRef<[u8]>) -> S3Result<HeaderValue> {
    HeaderValue::from_bytes(text.as_ref()).map_err(S3Error::internal_error)
}

/// Parses a date in any of the three formats of RFC 9110, or with a zone as in RFC 5322. boto3 writes the zone `-0000`.
pub(crate) fn instant(text: &str) -> Option<jiff::Timestamp> {
    let usual = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(text).ok();
    usual.or_else(|| httpdate::parse_http_date(text).ok()?.try_into().ok())
}

/// As [`instant`], for a comparison with the time of an object.
pub(crate) fn date(text: &str) -> Option<Timestamp> {
    // Only this parser accepts the last day of the year 9999, which some clients send to mean "never".
    let exact = Timestamp::parse(TimestampFormat::HttpDate, text).ok();
    exact.or_else(|| Some(SystemTime::try_from(instant(text)?).ok()?.into()))
}

/// Returns `time` as the value of a header.
pub(crate) fn date_value(time: &Timestamp) -> S3Result<HeaderValue> {
    let mut text = Vec::new();
    time.format(TimestampFormat::HttpDate, &mut text)
        .map_err(S3Error::internal_error)?;
    value(text)
}

/// Whether the body has the framing `aws-chunked`.
pub(crate) fn is_aws_chunked(headers: &HeaderMap) -> bool {
    header(headers, "x-amz-content-sha256").is_some_and(|kind| kind.starts_with("STREAMING-"))
}

/// Returns the announced length of the body without its framing. Fails if that is not a number.
pub(crate) fn body_length(headers: &HeaderMap) -> S3Result<Option<u64>> {
    let length = header(headers, "x-amz-decoded-content-length").or_else(|| header(headers, "content-length"));
    let length = length.map(str::parse).transpose();
    length.map_err(|_| s3_error!(InvalidArgument, "The content length is not a valid number."))
}

/// Returns the decoded names and values of the query.
pub(crate) fn parameters(uri: &Uri) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

/// Returns the first parameter of the query that is called `name`.
pub(crate) fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<Cow<'a, str>> {
    parameters(uri).find(|(found, _)| found == name).map(|(_, value)| value)
}

#[cfg(test)]
pub(crate) fn of(pairs: &[(&str, &str)]) -> HeaderMap {
    pairs
        .iter()
        .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
        .collect()
}
