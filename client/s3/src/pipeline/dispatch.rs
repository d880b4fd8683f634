//! Takes a request through `s3s`, in two passes.
//!
//! `s3s` refuses header values that S3 accepts, ignores `x-amz-*` parameters in the query, and misreads some XML. A
//! request cannot be corrected beforehand, because its signature would no longer match. So the first pass only verifies
//! the [`signature`]. The second pass routes an unsigned request that holds only what `s3s` needs for that. Operations
//! read all headers and the body from [`Verified`].
//!
//! Only a signature of version 4 needs the first pass, and only if the request is not [`ordinary`]. The gateway verifies
//! [`signature_v2`] and [`forms`] itself. The most frequent operations are [`Direct`], and need no second pass.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use gabion_client::on_behalf_of;
use gabion_protocol::process::wall_ms;
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Parts;
use hyper::{Method, Request};
use parking_lot::Mutex;
use s3s::path::S3Path;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpRequest, HttpResponse, S3Result, TrailingHeaders, s3_error};

use crate::access::keys::AccessKey;
use crate::access::rights::Requester;
use crate::access::rights::operations::Handler;
use crate::documents::xml_input;
use crate::http::address::Domain;
use crate::http::headers::header;
use crate::http::normalize;
use crate::http::request::{Place, RequestState};
use crate::objects::payload::Payload;
use crate::operations::configuration;
use crate::pipeline::direct::Direct;
use crate::pipeline::gatekeeper::Gatekeeper;
use crate::pipeline::screen;
use crate::pipeline::screen::{Screen, Signing};
use crate::pipeline::service::Operations;
use crate::pipeline::verified::Verified;
use crate::settings::SettingsCache;
use crate::signature::ordinary::{self, SigningKeys};
use crate::signature::{regions, signature_v2};
use crate::{forms, signature};

/// The user of an unsigned request in the audit trail. No access key can have this name.
const ANONYMOUS: &str = "(anonymous)";

/// Verifies requests and runs their operations.
pub(crate) struct Dispatcher {
    pub(crate) screen: Screen,
    service: S3Service,
    gatekeeper: Gatekeeper,
    signing_keys: SigningKeys,
    domain: Domain,
    operations: Operations,
    settings: Arc<SettingsCache>,
}

/// What is known of a request once its signature has been verified.
struct Authenticated {
    key: Option<AccessKey>,
    body: Body,
    trailers: Option<TrailingHeaders>,
    /// The place in which a form was read.
    reserved: Option<Place>,
}

impl Authenticated {
    fn new(key: Option<AccessKey>, body: Body) -> Self {
        Self {
            key,
            body,
            trailers: None,
            reserved: None,
        }
    }
}

impl Dispatcher {
    pub(crate) fn new(
        operations: Operations,
        gatekeeper: Gatekeeper,
        settings: Arc<SettingsCache>,
        domain: Domain,
        screen: Screen,
    ) -> Self {
        let mut service = S3ServiceBuilder::new(operations.clone());
        service.set_auth(gatekeeper.clone());
        service.set_access(gatekeeper.clone());
        service.set_host(domain.clone());
        service.set_route(signature::Interceptor);
        Self {
            screen,
            service: service.build(),
            gatekeeper,
            signing_keys: SigningKeys::default(),
            domain,
            operations,
            settings,
        }
    }

    /// Gives `state` the settings of the bucket, if a browser has sent the request, so that the page can read any error.
    pub(crate) async fn prepare_cors(&self, head: &Parts, state: &RequestState) -> S3Result {
        if head.headers.contains_key("origin")
            && let Some(bucket) = self.domain.bucket(head)
        {
            let settings = Box::pin(self.settings.find(&bucket)).await?;
            state.settings.get_or_init(|| settings);
        }
        Ok(())
    }

    /// Returns the response to a request. That response may report an error too.
    pub(crate) async fn call(
        &self,
        head: Parts,
        signing: Signing,
        body: Body,
        state: Arc<RequestState>,
    ) -> S3Result<HttpResponse> {
        let authenticated = match signing {
            Signing::Form => return Box::pin(self.call_form(head, body, state)).await,
            Signing::Anonymous => Authenticated::new(None, body),
            Signing::Version2 => {
                let claim = signature_v2::Claim::of(&head, self.domain.bucket_in_host(&head).as_deref(), wall_ms())?;
                let key = self.gatekeeper.key(&claim.access_key).await?;
                claim.verify(&key.secret)?;
                Authenticated::new(Some(key), body)
            }
            Signing::Version4 => {
                if let Some(key) = self.ordinary_signer(&head).await? {
                    return Box::pin(self.run(head, Authenticated::new(Some(key), body), state)).await;
                }
                let (mut request, pending) = signature::request(&head, body);
                if let Some(claim) = regions::Claim::of(&request) {
                    let key = self.gatekeeper.key(&claim.access_key).await?;
                    claim.translate(&mut request, &key.secret);
                }
                let response = self.pass(request).await?;
                let Some(signed) = pending.finish() else {
                    return Ok(response);
                };
                Authenticated {
                    key: Some(self.gatekeeper.signer(signed.credentials).await?),
                    body: signed.body,
                    trailers: signed.trailers,
                    reserved: None,
                }
            }
        };
        Box::pin(self.run(head, authenticated, state)).await
    }

    /// Returns the key that has signed the request, if the request is ordinary and its signature is right.
    async fn ordinary_signer(&self, head: &Parts) -> S3Result<Option<AccessKey>> {
        let Some(claim) = ordinary::Claim::of(head, wall_ms()) else {
            return Ok(None);
        };
        let key = self.gatekeeper.key(claim.access_key).await?;
        Ok(self.signing_keys.verify(&claim, &key).then_some(key))
    }

    /// Verifies a form, and runs the PutObject request that it stands for.
    async fn call_form(&self, mut head: Parts, body: Body, state: Arc<RequestState>) -> S3Result<HttpResponse> {
        let bucket = match self.domain.path(&head) {
            Some(S3Path::Bucket { bucket }) => bucket,
            Some(_) => {
                return Err(s3_error!(
                    MethodNotAllowed,
                    "A form must be sent to the URL of a bucket."
                ));
            }
            None => return Err(s3_error!(InvalidBucketName)),
        };
        let mut place = self.gatekeeper.place_for_form().await?;
        let (form, rest) = forms::read_fields(&head.headers, body).await?;
        let (key, lengths) = match forms::Claim::of(&form)? {
            Some(claim) => {
                match claim.credential {
                    Some(credential) => self.screen.check_credential(credential)?,
                    None => self.screen.check_version_2()?,
                }
                let key = self.gatekeeper.key(claim.access_key).await?;
                claim.verify(&key.secret)?;
                place.anonymous = None;
                (Some(key), forms::check_policy(&form, &bucket, wall_ms())?)
            }
            None => self.screen.check_anonymous().map(|()| (None, forms::ANY_LENGTH))?,
        };
        form.fields()
            .try_for_each(|(name, value)| screen::check_supported(name, value))?;
        let host = header(&head.headers, "host").unwrap_or_default();
        let bucket_url = format!("{}://{host}{}", state.scheme(), head.uri.path());
        (head.uri, head.headers) = form.to_request(&bucket)?;
        head.method = Method::PUT;
        let file = forms::file(rest, lengths, Arc::clone(&state));
        let sender = Authenticated {
            reserved: Some(place),
            ..Authenticated::new(key, file)
        };
        let mut response = self.run(head, sender, state).await?;
        if response.status().is_success() {
            forms::respond(&form, &bucket, &bucket_url, &mut response);
        }
        Ok(response)
    }

    /// Runs a request on behalf of its `sender`, whom the audit trail then names for everything that it records.
    async fn run(&self, mut head: Parts, sender: Authenticated, state: Arc<RequestState>) -> S3Result<HttpResponse> {
        normalize::add_query_headers(&mut head.headers, &head.uri)?;
        let direct = Direct::of(&head, &self.domain);
        let request = Arc::new(Verified {
            requester: Arc::new(Requester {
                key: sender.key,
                is_secure: state.is_secure,
                allows_anonymous: self.screen.allows_anonymous,
            }),
            method: head.method,
            uri: head.uri,
            headers: head.headers,
            trailers: sender.trailers,
            state,
            settings: Arc::clone(&self.settings),
            keys: Arc::clone(&self.gatekeeper.keys),
            rights: Mutex::default(),
            reserved: Mutex::new(sender.reserved),
            admission: OnceLock::new(),
            document: OnceLock::new(),
            body: Mutex::new(sender.body),
        });
        let user = request.requester.key.as_ref().map_or(ANONYMOUS, |key| &key.name);
        let Some(direct) = direct else {
            return on_behalf_of(user, Box::pin(self.route(&request))).await;
        };
        let (bucket, key) = (Some(&*direct.bucket), Some(&*direct.key));
        self.gatekeeper.admit(&request, direct.operation, bucket, key).await?;
        on_behalf_of(user, Box::pin(direct.run(&self.operations, &request))).await
    }

    /// Takes a request through the second pass, which authorises it, and then to its handler.
    async fn route(&self, request: &Arc<Verified>) -> S3Result<HttpResponse> {
        let response = self.pass(routable(request, Bytes::new())?).await?;
        let Some(admission) = request.admission.get() else {
            return Ok(response);
        };
        match admission.handler {
            Handler::Service => Ok(response),
            // The gatekeeper has stopped the pass, which is repeated with the document.
            Handler::ServiceWithDocument => {
                let body = Payload::of_document(request, xml_input::BYTES_MAX, xml_input::too_long)?;
                let document = xml_input::simplify(&body.into_bytes().await?.0)?;
                let document = request.document.get_or_init(|| document.into());
                self.pass(routable(request, document.clone())?).await
            }
            Handler::Configuration(task) => {
                let key = admission.key.as_deref().unwrap_or_default();
                Box::pin(configuration::run(&self.operations.store, task, key, request)).await
            }
        }
    }

    async fn pass(&self, request: HttpRequest) -> S3Result<HttpResponse> {
        let response = Box::pin(self.service.call(request)).await;
        response.map_err(|error| s3_error!(InternalError, "Cannot write the response: {error:?}"))
    }
}

/// Returns the request for the second pass.
fn routable(request: &Arc<Verified>, document: Bytes) -> S3Result<HttpRequest> {
    let mut headers = normalize::routing_headers(&request.headers);
    headers.insert(CONTENT_LENGTH, document.len().into());
    let mut routable = Request::new(Body::from(document));
    *routable.method_mut() = request.method.clone();
    *routable.uri_mut() = normalize::routing_uri(&request.uri)?;
    *routable.headers_mut() = headers;
    routable.extensions_mut().insert(Arc::clone(request));
    Ok(routable)
}
