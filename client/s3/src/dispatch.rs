//! Takes a request through `s3s`, in two passes.
//!
//! `s3s` refuses header values that S3 accepts, ignores `x-amz-*` parameters in the query, and misreads some XML. A
//! request cannot be corrected beforehand, because its signature would no longer match. So the first pass only verifies
//! the [`signature`]. The second pass routes an unsigned request that holds only what `s3s` needs for that. Operations
//! read all headers and the body from [`Verified`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::Request;
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Parts;
use parking_lot::Mutex;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpRequest, HttpResponse, S3Result, s3_error};

use crate::access::Gatekeeper;
use crate::payload::Payload;
use crate::request::RequestState;
use crate::service::{Domain, Operations};
use crate::verified::Verified;
use crate::{normalize, signature, xml_input};

/// Verifies requests and runs their operations.
pub(crate) struct Dispatcher {
    service: S3Service,
    gatekeeper: Gatekeeper,
}

impl Dispatcher {
    pub(crate) fn new(operations: Operations, gatekeeper: Gatekeeper, domain: Domain) -> Self {
        let mut service = S3ServiceBuilder::new(operations);
        service.set_auth(gatekeeper.clone());
        service.set_access(gatekeeper.clone());
        service.set_host(domain);
        service.set_route(signature::Interceptor);
        Self {
            service: service.build(),
            gatekeeper,
        }
    }

    /// Returns the response to a request. That response may report an error too.
    pub(crate) async fn call(&self, mut head: Parts, body: Body, state: Arc<RequestState>) -> S3Result<HttpResponse> {
        let (request, pending) = signature::request(&head, body);
        let response = self.pass(request).await?;
        let Some(signed) = pending.finish() else {
            return Ok(response);
        };
        normalize::add_query_headers(&mut head.headers, &head.uri)?;
        let request = Arc::new(Verified {
            key: self.gatekeeper.signer(signed.credentials).await?,
            method: head.method,
            uri: head.uri,
            headers: head.headers,
            trailers: signed.trailers,
            state,
            has_document: AtomicBool::new(false),
            body: Mutex::new(signed.body),
        });
        let response = self.pass(routable(&request, Vec::new())?).await?;
        if !request.has_document.load(Ordering::Relaxed) {
            return Ok(response);
        }
        // The gatekeeper has admitted the request and stopped the pass, which is repeated with the document.
        let document = xml_input::simplify(&Payload::of_document(&request)?.into_bytes().await?.0)?;
        self.pass(routable(&request, document)?).await
    }

    async fn pass(&self, request: HttpRequest) -> S3Result<HttpResponse> {
        let response = Box::pin(self.service.call(request)).await;
        response.map_err(|error| s3_error!(InternalError, "Cannot write the response: {error:?}"))
    }
}

/// Returns the request for the second pass.
fn routable(request: &Arc<Verified>, document: Vec<u8>) -> S3Result<HttpRequest> {
    let mut headers = normalize::routing_headers(&request.headers);
    headers.insert(CONTENT_LENGTH, document.len().into());
    let mut routable = Request::new(Body::from(document));
    *routable.method_mut() = request.method.clone();
    *routable.uri_mut() = normalize::routing_uri(&request.uri)?;
    *routable.headers_mut() = headers;
    routable.extensions_mut().insert(Arc::clone(request));
    Ok(routable)
}
