//! A request as the operations see it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hyper::http::Extensions;
use hyper::{HeaderMap, Method, Uri};
use parking_lot::Mutex;
use s3s::{Body, S3Result, TrailingHeaders, s3_error};

use crate::access::keys::KeyCache;
use crate::access::policy::Action;
use crate::access::rights::operations::{self, Call, Handler};
use crate::access::rights::{Requester, Rights};
use crate::errors::from_cluster;
use crate::http::request::{Place, RequestState};
use crate::settings::SettingsCache;

/// A request whose signature is valid, or that has none.
pub(crate) struct Verified {
    pub(crate) requester: Arc<Requester>,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// Its headers, including those that were sent in the query.
    pub(crate) headers: HeaderMap,
    pub(crate) trailers: Option<TrailingHeaders>,
    pub(crate) state: Arc<RequestState>,
    pub(crate) settings: Arc<SettingsCache>,
    pub(crate) keys: Arc<KeyCache>,
    /// The rights in its bucket with which it was last authorised. ListBuckets has none.
    pub(crate) rights: Mutex<Option<Arc<Rights>>>,
    /// The place that a form has taken before its admission.
    pub(crate) reserved: Mutex<Option<Place>>,
    /// Set by the gatekeeper when it admits the request.
    pub(crate) admission: OnceLock<Admission>,
    /// The XML document in the body, once it has been read and simplified.
    pub(crate) document: OnceLock<Bytes>,
    pub(crate) body: Mutex<Body>,
}

/// What the gatekeeper has found out about a request that it admits.
pub(crate) struct Admission {
    pub(crate) handler: Handler,
    pub(crate) operation: String,
    /// The bucket, and the main action in it. `None` only for ListBuckets.
    pub(crate) subject: Option<(String, Action)>,
    /// The key of the object; `None` if the request is for a bucket.
    pub(crate) key: Option<String>,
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

    /// Returns the rights with which the request was last authorised.
    pub(crate) fn rights(&self) -> Arc<Rights> {
        let rights = self.rights.lock().clone();
        rights.expect("only operations on a bucket ask, and they run only after their admission")
    }

    /// Returns the main action of an admitted request for a bucket or an object.
    pub(crate) fn action(&self) -> Action {
        let subject = self.admission.get().and_then(|admission| admission.subject.as_ref());
        subject
            .expect("only operations on a bucket ask, and they run only after their admission")
            .1
    }

    /// Returns the current rights of the requester in `bucket`. Fails if its settings cannot be read.
    pub(crate) async fn rights_in(&self, bucket: &str) -> S3Result<Rights> {
        let settings = match self.requester.is_member(bucket) {
            true => self.settings.find(bucket).await?,
            // A grant of a deleted bucket must not open a new one of the same name, not even for a moment.
            false => Box::pin(self.settings.find_confirmed(bucket)).await?,
        };
        Ok(Rights {
            requester: Arc::clone(&self.requester),
            bucket: bucket.to_owned(),
            settings,
        })
    }

    /// Fails with `AccessDenied` unless the current settings of the bucket allow everything in the head of the request.
    pub(crate) async fn authorize(&self, admission: &Admission) -> S3Result {
        let Some((bucket, action)) = &admission.subject else {
            return match self.requester.key {
                Some(_) => Ok(()),
                None => Err(s3_error!(AccessDenied, "Listing the buckets needs a signed request.")),
            };
        };
        let rights = Arc::new(self.rights_in(bucket).await?);
        self.state.settings.get_or_init(|| Arc::clone(&rights.settings));
        let call = Call {
            operation: &admission.operation,
            action: *action,
            key: admission.key.as_deref(),
            uri: &self.uri,
            headers: &self.headers,
        };
        operations::authorize(&rights, call)?;
        *self.rights.lock() = Some(rights);
        Ok(())
    }

    /// As [`Self::authorize`], for a request that has waited. It also fails if its access key has been removed meanwhile.
    pub(crate) async fn authorize_again(&self, admission: &Admission) -> S3Result {
        if let Some(key) = &self.requester.key
            && self.keys.find(&key.name).await.map_err(from_cluster)?.as_ref() != Some(key)
        {
            return Err(s3_error!(
                InvalidAccessKeyId,
                "The access key was removed during the request."
            ));
        }
        self.authorize(admission).await
    }

    /// Authorises an admitted request again. A body can take hours to arrive, and by then the policy may have changed, or
    /// the bucket may be another one of the same name.
    pub(crate) async fn confirm(self: Arc<Self>) -> S3Result {
        let admission = self.admission.get().expect("a body is read only after the admission");
        self.authorize_again(admission).await
    }
}
