//! Builds the responses of operations.

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use s3s::{Body, HttpResponse};

use crate::documents::xml_tree::{self, DECLARATION};

/// Returns a response without headers or a body.
pub(crate) fn empty(status: StatusCode) -> HttpResponse {
    let mut response = HttpResponse::default();
    *response.status_mut() = status;
    response
}

/// Returns a successful response without a body.
pub(crate) fn with_headers(headers: HeaderMap) -> HttpResponse {
    let mut response = HttpResponse::default();
    *response.headers_mut() = headers;
    response
}

/// Returns a successful response with a `document` that the gateway has written.
pub(crate) fn document(document: String, content_type: &'static str, mut headers: HeaderMap) -> HttpResponse {
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    with_headers(headers).map(|_| Body::from(document))
}

/// Returns a successful response whose XML document consists of the element `root`, in S3's namespace.
pub(crate) fn xml(root: &str, headers: HeaderMap) -> HttpResponse {
    document(xml_tree::document(root), "application/xml", headers)
}

/// As [`xml`], without a namespace.
pub(crate) fn plain_xml(root: &str, headers: HeaderMap) -> HttpResponse {
    document(format!("{DECLARATION}{root}"), "application/xml", headers)
}
