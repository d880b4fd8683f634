//! A request as the operations see it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use hyper::http::Extensions;
use hyper::{HeaderMap, Method, Uri};
use parking_lot::Mutex;
use s3s::{Body, TrailingHeaders};

use crate::keys::AccessKey;
use crate::request::RequestState;

/// A request whose signature is valid.
pub(crate) struct Verified {
    /// The key with which it was signed.
    pub(crate) key: AccessKey,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// Its headers, including those that were sent in the query.
    pub(crate) headers: HeaderMap,
    pub(crate) trailers: Option<TrailingHeaders>,
    pub(crate) state: Arc<RequestState>,
    /// Set by the gatekeeper when it admits an operation whose body is an XML document.
    pub(crate) has_document: AtomicBool,
    pub(crate) body: Mutex<Body>,
}

impl Verified {
    /// Returns the request that belongs to the `extensions` of the second pass through `s3s`.
    pub(crate) fn of(extensions: &Extensions) -> Arc<Self> {
        Arc::clone(extensions.get().expect("only verified requests are routed"))
    }

    /// Returns the body without its `aws-chunked` framing. Later calls return an empty body.
    pub(crate) fn take_body(&self) -> Body {
        std::mem::take(&mut self.body.lock())
    }
}
