//! The path of every request: it is screened, its signature is verified, its operation is found, and it is admitted and carried out.
//!
//! A form is first turned into the PutObject request that it stands for.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use gabion_client::on_behalf_of;
use gabion_protocol::process::{monotonic, wall_ms};
use hyper::Method;
use hyper::header::{AUTHORIZATION, REFERER, USER_AGENT};
use hyper::http::request::Parts;
use parking_lot::Mutex;
use s3s::path::S3Path;
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::policy::Head;
use crate::access::rights::Requester;
use crate::forms;
use crate::http::address::Domain;
use crate::http::headers::{ENCRYPTION, header, parameters};
use crate::http::network::Network;
use crate::http::request::{RequestBody, RequestState};
use crate::http::{chunked, normalize};
use crate::operations::encryption;
use crate::pipeline::gatekeeper::Gatekeeper;
use crate::pipeline::places::Place;
use crate::pipeline::screen::{Screen, Signing};
use crate::pipeline::signers::{Signer, TOKEN};
use crate::pipeline::verified::{Gateway, Verified};
use crate::pipeline::{routes, sts, unsupported};
use crate::signature::replays::{Signature, SpentSignatures};
use crate::signature::version4;

/// The user of an unsigned request in the audit trail. No access key can have this name.
const ANONYMOUS: &str = "(anonymous)";

/// Verifies requests and runs their operations.
pub(crate) struct Dispatcher {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) screen: Screen,
    pub(crate) domain: Domain,
    pub(crate) trusted_proxies: Vec<Network>,
    pub(crate) gatekeeper: Gatekeeper,
    pub(crate) spent: Mutex<SpentSignatures>,
    /// How long a client may stall, and how long it may repeat a change without signing it again.
    pub(crate) client_timeout: Duration,
}

/// The sender of a request whose signature has been verified, or that has none.
struct Sender {
    signer: Option<Signer>,
    body: RequestBody,
    /// The place in which a form was read.
    reserved: Option<Place>,
}

impl Dispatcher {
    /// Gives `state` the settings of the bucket, if a browser has sent the request, so that the page can read any error.
    pub(crate) async fn prepare_cors(&self, head: &Parts, state: &RequestState) -> S3Result {
        if head.headers.contains_key("origin")
            && let Some(bucket) = self.domain.bucket(head)
        {
            let settings = Box::pin(self.gateway.settings.find(&bucket)).await?;
            state.settings.get_or_init(|| settings);
        }
        Ok(())
    }

    /// Returns the response to a request.
    pub(crate) async fn call(
        &self,
        head: Parts,
        mut body: RequestBody,
        state: Arc<RequestState>,
    ) -> S3Result<HttpResponse> {
        if sts::is_request(&head) {
            state.operation.get_or_init(|| sts::OPERATION);
            let answered = Box::pin(self.call_sts(&head, body)).await;
            return Ok(answered.unwrap_or_else(sts::error_response));
        }
        let (signer, signature) = match self.screen.check(&head, &self.domain, wall_ms())? {
            Signing::Form => return Box::pin(self.call_form(head, body, state)).await,
            Signing::Anonymous => (None, None),
            Signing::Version2(claim) => {
                let signer = self.signer(&claim.access_key, &head).await?;
                claim.verify(signer.secret())?;
                if !head.headers.contains_key(AUTHORIZATION) {
                    routes::find(&head, &self.domain.path(&head)?)?.check_url_of_version_2()?;
                }
                (Some(signer), Signature::of_change(&head, &claim.signature))
            }
            Signing::Version4(claim) => {
                let signer = self.signer(&claim.credential.access_key, &head).await?;
                let signature = Signature::of_change(&head, &claim.signature);
                if let Some(signatures) = claim.verify(signer.secret())? {
                    body = chunked::decode(body, signatures, Arc::clone(&state));
                }
                (Some(signer), signature)
            }
        };
        if signer.is_some() && !head.headers.contains_key(AUTHORIZATION) {
            // Like a key, a presigned URL must not last longer because one clock is behind.
            self.screen
                .check(&head, &self.domain, self.gateway.store.clocks().later_ms())?;
        }
        self.check_unspent(signature)?;
        let reserved = None;
        let response = self.run(head, Sender { signer, body, reserved }, state).await?;
        self.spend(signature);
        Ok(response)
    }

    fn check_unspent(&self, signature: Option<Signature>) -> S3Result {
        signature.map_or(Ok(()), |signature| self.spent.lock().check(signature, monotonic()))
    }

    fn spend(&self, signature: Option<Signature>) {
        if let Some(signature) = signature {
            let until = monotonic().saturating_add(self.client_timeout);
            self.spent.lock().spend(signature, until);
        }
    }

    /// Returns the signer that `head` calls `name`. Fails with `InvalidAccessKeyId` if there is none.
    async fn signer(&self, name: &str, head: &Parts) -> S3Result<Signer> {
        let in_url = parameters(&head.uri).find(|(name, _)| name.eq_ignore_ascii_case(TOKEN));
        let token = header(&head.headers, TOKEN).or_else(|| in_url.as_ref().map(|(_, value)| &**value));
        Signer::find(&self.gateway.keys, name, token).await
    }

    /// Verifies a request to STS, and answers it. Like that of a form, its signature can only be checked once its fields have arrived.
    async fn call_sts(&self, head: &Parts, body: RequestBody) -> S3Result<HttpResponse> {
        let _place = self.gatekeeper.place_for_form().await?;
        let body = sts::read_body(body).await?;
        let claim = version4::Claim::of_sts(head, &body, wall_ms())?;
        self.screen.check_region(&claim.credential)?;
        let signer = self.signer(&claim.credential.access_key, head).await?;
        let signature = Signature::of_change(head, &claim.signature);
        claim.verify(signer.secret())?;
        self.check_unspent(signature)?;
        let request = sts::AssumeRole::parse(&body)?;
        let response = request.run(&self.gateway, signer).await?;
        self.spend(signature);
        Ok(response)
    }

    /// Verifies a form, and runs the PutObject request that it stands for.
    async fn call_form(&self, mut head: Parts, body: RequestBody, state: Arc<RequestState>) -> S3Result<HttpResponse> {
        let S3Path::Bucket { bucket } = self.domain.path(&head)? else {
            return Err(s3_error!(
                MethodNotAllowed,
                "A form must be sent to the URL of a bucket."
            ));
        };
        let mut place = self.gatekeeper.place_for_form().await?;
        let (form, rest) = forms::read_fields(&head.headers, body).await?;
        let (signer, lengths) = match forms::Claim::of(&form)? {
            Some(claim) => {
                match &claim.credential {
                    Some(credential) => self.screen.check_region(credential)?,
                    None => self.screen.check_version_2()?,
                }
                let signer = Signer::find(&self.gateway.keys, &claim.access_key, form.field(TOKEN)).await?;
                claim.verify(signer.secret())?;
                place.assign(&signer.key);
                let now_ms = self.gateway.store.clocks().later_ms();
                (Some(signer), forms::check_policy(&form, &bucket, now_ms)?)
            }
            None => self.screen.check_anonymous().map(|()| (None, forms::ANY_LENGTH))?,
        };
        form.fields()
            .try_for_each(|(name, value)| unsupported::check(name, value))?;
        let host = header(&head.headers, "host").unwrap_or_default();
        let bucket_url = format!("{}://{host}{}", state.scheme(), head.uri.path());
        let (uri, mut headers) = form.to_request(&bucket)?;
        // Policies can test these.
        for name in [REFERER, USER_AGENT] {
            headers.extend(head.headers.get(&name).map(|value| (name, value.clone())));
        }
        (head.uri, head.headers) = (uri, headers);
        head.method = Method::PUT;
        let (body, reserved) = (forms::file(rest, lengths), Some(place));
        let mut response = self.run(head, Sender { signer, body, reserved }, state).await?;
        forms::respond(&form, &bucket, &bucket_url, &mut response);
        Ok(response)
    }

    /// Returns the name of `requester` in the audit trail. An address is added only if the operator has named the proxies, because
    /// it could otherwise be that of a proxy.
    fn audited_user<'a>(&self, requester: &'a Requester) -> Cow<'a, str> {
        let name = requester.key.as_ref().map_or(ANONYMOUS, |key| &key.name);
        let name = match &requester.delegate {
            Some(delegate) => format!("{name} via {}", delegate.name).into(),
            None => Cow::Borrowed(name),
        };
        match self.trusted_proxies.is_empty() {
            true => name,
            false => format!("{name} from {}", requester.client.address).into(),
        }
    }

    /// Runs a request on behalf of its `sender`, whom the audit trail then names for everything that it records.
    async fn run(&self, mut head: Parts, sender: Sender, state: Arc<RequestState>) -> S3Result<HttpResponse> {
        normalize::add_query_headers(&mut head.headers, &head.uri)?;
        let path = self.domain.path(&head)?;
        let route = routes::find(&head, &path)?;
        state.operation.get_or_init(|| route.name);
        unsupported::check_for_operation(route.name, &head)?;
        let (key, delegate) = sender
            .signer
            .map_or((None, None), |signer| (Some(signer.key), signer.delegate));
        let request = Arc::new(Verified {
            gateway: Arc::clone(&self.gateway),
            requester: Arc::new(Requester {
                key,
                delegate,
                client: state.client,
                head: Head::of(route.name, &head.uri, &head.headers),
                allows_anonymous: self.screen.allows_anonymous,
                lead_ms: self.gateway.store.clocks().lead_ms(),
            }),
            action: route.action,
            bucket: path.get_bucket_name().unwrap_or_default().to_owned(),
            key: path.get_object_key().unwrap_or_default().to_owned(),
            version: route.version(&head.uri)?,
            method: head.method,
            uri: head.uri,
            headers: head.headers,
            state,
            rights: Mutex::default(),
            body: Mutex::new(Some(sender.body)),
        });
        self.gatekeeper
            .admit(&request, route.has_document, sender.reserved)
            .await?;
        if !request.method.is_safe() && !route.is_optimistic {
            request.confirm_bucket().await?;
        }
        let encryption = encryption::confirm(&request).await?;
        let response = on_behalf_of(&self.audited_user(&request.requester), (route.run)(&request)).await;
        if request.method.is_safe() && route.action.is_some() {
            request.confirm_read(&request.rights()).await?;
        }
        let mut response = response?;
        if let Some(algorithm) = encryption {
            response.headers_mut().insert(ENCRYPTION, algorithm);
        }
        Ok(response)
    }
}
