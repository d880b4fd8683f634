//! Builds responses, and gives each the headers that keep stored content from becoming active.

use std::io;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use gabion_client::FsPath;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use maud::Html;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;
pub(crate) type Response = hyper::Response<Body>;

const IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_NAME.remove(b'/');

/// A page can use only the console's own script and styles. Stored files never have the type of either.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; connect-src 'self'; \
    frame-src 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Returns the URL of `route` for `path`.
pub(crate) fn url(route: &str, path: &FsPath) -> String {
    format!("/{route}{}", utf8_percent_encode(path.as_str(), IN_PATH))
}

/// Returns `text` as the value of a parameter.
pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, IN_NAME).to_string()
}

/// Adds a header. A value with control characters is left out.
pub(crate) fn add(response: &mut Response, name: &'static str, value: impl AsRef<str>) {
    response.headers_mut().extend(
        HeaderValue::from_str(value.as_ref())
            .ok()
            .map(|value| (hyper::header::HeaderName::from_static(name), value)),
    );
}

pub(crate) fn bytes(status: StatusCode, kind: &str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    add(&mut response, "content-type", kind);
    response
}

pub(crate) fn page(status: StatusCode, page: Html) -> Response {
    let mut response = bytes(status, "text/html; charset=utf-8", page.into_string());
    add(&mut response, "content-security-policy", PAGE_POLICY);
    response
}

pub(crate) fn json(status: StatusCode, value: &serde_json::Value) -> Response {
    bytes(status, "application/json", value.to_string())
}

pub(crate) fn redirect(to: &str) -> Response {
    let mut response = bytes(StatusCode::SEE_OTHER, "text/plain", "");
    add(&mut response, "location", to);
    response
}

/// Returns a download called `name`. If `body` fails, the connection is closed, so the browser does not take it for complete.
pub(crate) fn attachment(
    name: &str,
    kind: &str,
    body: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) -> Response {
    let body = body.inspect_err(|error| tracing::warn!(%error, "a download has failed"));
    let mut response = Response::new(StreamBody::new(body.map_ok(Frame::data)).boxed_unsync());
    add(&mut response, "content-type", kind);
    add(
        &mut response,
        "content-disposition",
        format!("attachment; filename*=UTF-8''{}", encoded(name)),
    );
    // This keeps nginx from storing the whole file before it passes it on.
    add(&mut response, "x-accel-buffering", "no");
    response
}

/// Makes the browser show a download in its PDF viewer. Some viewers refuse a sandbox, but none takes this type for a page.
pub(crate) fn show_as_pdf(response: &mut Response, name: &str) {
    let disposition = format!("inline; filename*=UTF-8''{}", encoded(name));
    for (header, value) in [
        ("content-type", "application/pdf"),
        ("content-disposition", &disposition),
        (
            "content-security-policy",
            "script-src 'none'; form-action 'none'; frame-ancestors 'self'",
        ),
    ] {
        response.headers_mut().remove(header);
        add(response, header, value);
    }
}

/// Adds the headers that every response has. Whatever is not a page runs in a sandbox.
pub(crate) fn protect(response: &mut Response) {
    if !response.headers().contains_key(CONTENT_SECURITY_POLICY) {
        add(
            response,
            "content-security-policy",
            "sandbox; default-src 'none'; frame-ancestors 'none'",
        );
    }
    if !response.headers().contains_key("cache-control") {
        add(response, "cache-control", "no-store");
    }
    add(response, "x-content-type-options", "nosniff");
    add(response, "referrer-policy", "same-origin");
    add(response, "cross-origin-resource-policy", "same-origin");
    add(response, "x-robots-tag", "noindex");
}
