//! Builds the responses of operations.

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use s3s::xml::{Serialize, Serializer};
use s3s::{Body, HttpResponse, S3Error, S3Result};

use crate::documents::xml_output;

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

/// Returns a successful response with `output` as its XML document. The fields of `output` that stand for headers are ignored.
pub(crate) fn xml(output: &impl Serialize, headers: HeaderMap) -> S3Result<HttpResponse> {
    let mut bytes = Vec::new();
    let mut serializer = Serializer::new(&mut bytes);
    let written = serializer.decl().and_then(|()| output.serialize(&mut serializer));
    written.map_err(S3Error::internal_error)?;
    let text = String::from_utf8(bytes).map_err(S3Error::internal_error)?;
    Ok(document(
        xml_output::reorder(&text).unwrap_or(text),
        "application/xml",
        headers,
    ))
}
