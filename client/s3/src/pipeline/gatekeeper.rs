//! Who may do what, and when: the checks between a verified signature and its operation.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::header::TRANSFER_ENCODING;
use hyper::{HeaderMap, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use tokio::sync::Semaphore;

use crate::access::keys::{AccessKey, KeyCache};
use crate::access::rights::operations::{self, Handler};
use crate::documents::xml_input;
use crate::errors::from_cluster;
use crate::http::headers::{body_length, parameters};
use crate::http::request::Place;
use crate::memory::REQUEST_BYTES;
use crate::pipeline::verified::{Admission, Verified};

/// A request that has waited longer than this for its turn is authorised again.
const RECHECK_TIME: Duration = Duration::from_millis(10);
/// Parameters that name operations which `s3s` does not know. It would answer with a listing or an object.
const UNKNOWN_SUBRESOURCES: [&str; 5] = [
    "abac",
    "annotation",
    "default-storage-class",
    "metadataConfiguration",
    "part",
];

/// Supplies secrets to `s3s`, and admits the requests that it has verified.
#[derive(Clone)]
pub(crate) struct Gatekeeper {
    pub(crate) keys: Arc<KeyCache>,
    running: Arc<Semaphore>,
    /// Anonymous requests may use half of the memory, so that they cannot keep signed ones out.
    anonymous: Arc<Semaphore>,
    anonymous_max: u32,
    /// How long a request waits for its turn.
    wait: Duration,
}

impl Gatekeeper {
    pub(crate) fn new(keys: KeyCache, requests: usize, wait: Duration) -> Self {
        Self {
            keys: Arc::new(keys),
            running: Arc::new(Semaphore::new(requests)),
            anonymous: Arc::new(Semaphore::new(requests / 2)),
            anonymous_max: (requests / 2) as u32,
            wait,
        }
    }

    /// Returns the key that has made a verified signature.
    pub(crate) async fn signer(&self, credentials: Credentials) -> S3Result<AccessKey> {
        let key = self.key(&credentials.access_key).await?;
        // The name may have gone to another key since the signature was verified.
        match key.secret == credentials.secret_key.expose() {
            true => Ok(key),
            false => Err(s3_error!(AccessDenied, "The request is not signed with a valid key.")),
        }
    }

    /// Returns the key `name`. Fails with `InvalidAccessKeyId` if there is none.
    pub(crate) async fn key(&self, name: &str) -> S3Result<AccessKey> {
        self.keys.find(name).await.map_err(from_cluster)?.ok_or_else(|| {
            s3_error!(
                InvalidAccessKeyId,
                "The access key does not exist. Run `gabion serve s3 keys list` to list the keys."
            )
        })
    }

    /// Authorises `operation` on a `bucket` and a `key`, waits for the request's turn, and returns the handler of the operation.
    pub(crate) async fn admit(
        &self,
        request: &Verified,
        operation: &str,
        bucket: Option<&str>,
        key: Option<&str>,
    ) -> S3Result<Handler> {
        let Some((action, handler)) = operations::find(operation) else {
            return Err(s3_error!(NotImplemented, "{operation} is not supported by Gabion."));
        };
        let admission = Admission {
            handler,
            operation: operation.to_owned(),
            subject: bucket.map(str::to_owned).zip(action),
            key: key.map(str::to_owned),
        };
        request.authorize(&admission).await?;
        let weight = match handler {
            Handler::ServiceWithDocument => document_weight(&request.headers)?,
            Handler::Service | Handler::Configuration(_) => 1,
        };
        let began = Instant::now();
        let reserved = request.reserved.lock().take();
        let place = match reserved {
            Some(place) => place,
            None => self.turn(request.requester.key.as_ref(), weight).await?,
        };
        // The settings may have changed while the request was waiting.
        if began.elapsed() > RECHECK_TIME {
            Box::pin(request.authorize_again(&admission)).await?;
        }
        request.state.place.get_or_init(|| place);
        request.admission.get_or_init(|| admission);
        Ok(handler)
    }

    /// Waits for the place in which the fields of a form are read. It counts as anonymous, because the signature is among
    /// those fields. Fails with `SlowDown` if that takes too long.
    pub(crate) async fn place_for_form(&self) -> S3Result<Place> {
        self.turn(None, 1).await
    }

    /// Waits until a request of `signer` may use the memory of `weight` requests. Fails with `SlowDown` if that takes too long.
    async fn turn(&self, signer: Option<&AccessKey>, weight: u32) -> S3Result<Place> {
        let turn = async {
            let mut anonymous = None;
            if signer.is_none() {
                let share = Arc::clone(&self.anonymous).acquire_many_owned(weight.min(self.anonymous_max));
                anonymous = Some(share.await.ok()?);
            }
            let _running = Arc::clone(&self.running).acquire_many_owned(weight).await.ok()?;
            Some(Place { _running, anonymous })
        };
        tokio::time::timeout(self.wait, turn).await.ok().flatten().ok_or_else(|| {
            s3_error!(
                SlowDown,
                "The gateway has reached its memory limit (--memory) and cannot accept more requests. Try again later."
            )
        })
    }
}

#[async_trait::async_trait]
impl S3Auth for Gatekeeper {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        Ok(self.key(access_key).await?.secret.into())
    }
}

#[async_trait::async_trait]
impl S3Access for Gatekeeper {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result {
        let request = Verified::of(context.extensions_mut());
        // An admitted request comes again with its document.
        if request.admission.get().is_some() {
            return Ok(());
        }
        let (operation, path) = (context.s3_op().name(), context.s3_path());
        check_parameters(operation, context.uri())?;
        let handler = self
            .admit(&request, operation, path.get_bucket_name(), path.get_object_key())
            .await?;
        match handler {
            Handler::Service => Ok(()),
            // This stops s3s. The dispatcher discards the error, and continues with the handler.
            Handler::ServiceWithDocument | Handler::Configuration(_) => Err(s3_error!(MissingRequestBodyError)),
        }
    }
}

/// Refuses a request that `s3s` has taken for a plain operation only because it does not know a parameter. For example,
/// `PUT ?renameObject` must not leave an empty object.
fn check_parameters(operation: &str, uri: &Uri) -> S3Result {
    let is_plain_change = matches!(
        operation,
        "PutObject" | "CopyObject" | "DeleteObject" | "CreateBucket" | "DeleteBucket"
    );
    let is_harmless = |name: &str| {
        let is_header = ["x-", "content-", "cache-"]
            .iter()
            .any(|prefix| name.starts_with(prefix));
        is_header || name == "versionid"
    };
    let is_refused = |name: &str| {
        UNKNOWN_SUBRESOURCES.contains(&name) || (is_plain_change && !is_harmless(&name.to_ascii_lowercase()))
    };
    match parameters(uri).find(|(name, _)| is_refused(name)) {
        Some((name, _)) => Err(s3_error!(
            NotImplemented,
            "The parameter {name:?} is not supported in this request."
        )),
        None => Ok(()),
    }
}

/// Returns for how many requests one with an XML document counts. Fails if the document is too long.
fn document_weight(headers: &HeaderMap) -> S3Result<u32> {
    let length = match body_length(headers)? {
        Some(length) if length > xml_input::BYTES_MAX => return Err(xml_input::too_long(xml_input::BYTES_MAX)),
        Some(length) => length,
        None if headers.contains_key(TRANSFER_ENCODING) => xml_input::BYTES_MAX,
        None => 0,
    };
    // The document is held as it was sent, as it is rewritten, and as it is parsed.
    Ok(1 + (3 * length / REQUEST_BYTES) as u32)
}
