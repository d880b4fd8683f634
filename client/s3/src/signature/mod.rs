//! Signatures of version 4. `s3s` verifies them in a pass that does nothing else, unless the request is [`ordinary`].

mod chunks;
pub(crate) mod ordinary;
pub(crate) mod regions;
pub(crate) mod replays;
pub(crate) mod signature_v2;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::Extensions;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Request, Uri};
use parking_lot::Mutex;
use ring::hmac;
use s3s::auth::Credentials;
use s3s::dto::TimestampFormat;
use s3s::route::S3Route;
use s3s::{Body, HttpRequest, S3Request, S3Response, S3Result, TrailingHeaders};

use crate::http::headers::{self, header};
use crate::http::normalize;

/// The result of a successful verification.
pub(crate) struct Signed {
    pub(crate) credentials: Credentials,
    /// The body without its `aws-chunked` framing. The signatures of chunks are verified while it is read.
    pub(crate) body: Body,
    pub(crate) trailers: Option<TrailingHeaders>,
}

/// Where the [`Interceptor`] leaves a request.
type Slot = Arc<Mutex<Option<S3Request<Body>>>>;

/// A verification in progress.
pub(crate) struct Pending {
    slot: Slot,
    /// The body, unless `s3s` has to decode it.
    body: Option<Body>,
}

impl Pending {
    /// Returns the result once `s3s` has answered, or `None` if it has refused the request.
    pub(crate) fn finish(self) -> Option<Signed> {
        let request = self.slot.lock().take()?;
        Some(Signed {
            credentials: request.credentials?,
            body: self.body.unwrap_or(request.input),
            trailers: request.trailing_headers,
        })
    }
}

/// Returns the request that `s3s` must be called with to verify the signature in `head`.
///
/// `s3s` receives only an `aws-chunked` body, because it demands a length for any other. The signed hash of such a body
/// is compared by [`crate::objects::checksums::Verifier`].
pub(crate) fn request(head: &Parts, body: Body) -> (HttpRequest, Pending) {
    let (passed, kept) = match headers::is_aws_chunked(&head.headers) {
        true => (body, None),
        false => (Body::empty(), Some(body)),
    };
    let pending = Pending {
        slot: Slot::default(),
        body: kept,
    };
    let mut request = Request::new(passed);
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.clone();
    *request.headers_mut() = verifiable(&head.headers);
    request.extensions_mut().insert(Arc::clone(&pending.slot));
    (request, pending)
}

/// Derives the key that signs requests for `scope`, which has the form `DATE/REGION/s3/aws4_request`.
fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let first = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
    let derive = |key, part: &str| hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
    scope.split('/').fold(first, derive)
}

/// Returns headers that have the same signature as `sent`, in a form that `s3s` can verify.
fn verifiable(sent: &HeaderMap) -> HeaderMap {
    let mut headers = sent.clone();
    for value in headers.values_mut() {
        normalize::make_utf8(value);
    }
    // s3s takes any POST with a form's content type for a form. A leading space hides the type, and is not signed.
    if let Some(Ok(hidden)) = headers
        .get(CONTENT_TYPE)
        .map(|value| HeaderValue::from_bytes(&[b" ", value.as_bytes()].concat()))
    {
        headers.insert(CONTENT_TYPE, hidden);
    }
    // The time of a signature may also be in Date. It is part of the signed text in either case.
    if !headers.contains_key("x-amz-date")
        && let Some(time) = header(sent, "date").and_then(signing_time)
    {
        headers.insert("x-amz-date", time);
    }
    headers
}

/// Converts a `Date` header to the format of `x-amz-date`, which it may have already.
fn signing_time(date: &str) -> Option<HeaderValue> {
    let Some(time) = headers::date(date) else {
        return date.parse().ok();
    };
    let mut text = Vec::new();
    time.format(TimestampFormat::DateTime, &mut text).ok()?;
    let text = String::from_utf8(text).ok()?;
    text.replace(['-', ':'], "").replace(".000", "").parse().ok()
}

/// The route that `s3s` takes after it has verified a [`request`], in place of an operation.
pub(crate) struct Interceptor;

#[async_trait::async_trait]
impl S3Route for Interceptor {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, extensions: &mut Extensions) -> bool {
        extensions.get::<Slot>().is_some()
    }

    async fn call(&self, mut request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        if let Some(slot) = request.extensions.remove::<Slot>() {
            *slot.lock() = Some(request);
        }
        Ok(S3Response::new(Body::empty()))
    }
}
