//! A request as the operations see it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hyper::http::Extensions;
use hyper::{HeaderMap, Method, Uri};
use parking_lot::Mutex;
use s3s::{Body, S3Result, TrailingHeaders};

use crate::policy::{Action, Target};
use crate::request::RequestState;
use crate::rights::operations::Handler;
use crate::rights::{Requester, Rights};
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
    /// Set by the gatekeeper when it admits the request.
    pub(crate) admission: OnceLock<Admission>,
    /// The XML document in the body, once it has been read and simplified.
    pub(crate) document: OnceLock<Bytes>,
    pub(crate) body: Mutex<Body>,
}

/// What the gatekeeper has found out about a request that it admits.
pub(crate) struct Admission {
    pub(crate) handler: Handler,
    /// `None` only for ListBuckets.
    pub(crate) rights: Option<Rights>,
    /// The key of the object; empty if the request is for a bucket.
    pub(crate) key: String,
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

    /// Returns the rights of the requester in the bucket of the request.
    pub(crate) fn rights(&self) -> &Rights {
        let rights = self.admission.get().and_then(|admission| admission.rights.as_ref());
        rights.expect("only operations on a bucket ask, and they run only after their admission")
    }

    /// Returns the rights of the requester in `bucket`. Fails if its settings cannot be read.
    pub(crate) async fn rights_in(&self, bucket: &str) -> S3Result<Rights> {
        current_rights(&self.settings, Arc::clone(&self.requester), bucket.to_owned()).await
    }

    /// Returns a future that fails unless the object of the request may still be written. A body can take hours to
    /// arrive, and by then the policy may have changed, or the bucket may be another one of the same name.
    pub(crate) fn confirm_writing(&self) -> impl Future<Output = S3Result> + use<> {
        let (cache, requester) = (Arc::clone(&self.settings), Arc::clone(&self.requester));
        let bucket = self.rights().bucket.clone();
        let key = self
            .admission
            .get()
            .map(|admission| admission.key.clone())
            .unwrap_or_default();
        async move {
            let rights = current_rights(&cache, requester, bucket).await?;
            rights.check(Action::PutObject, Target::Object(&key))
        }
    }
}

async fn current_rights(cache: &SettingsCache, requester: Arc<Requester>, bucket: String) -> S3Result<Rights> {
    let settings = match requester.is_member(&bucket) {
        true => cache.find(&bucket).await?,
        // A grant of a deleted bucket must not open a new one of the same name, not even for a moment.
        false => Box::pin(cache.find_confirmed(&bucket)).await?,
    };
    Ok(Rights {
        requester,
        bucket,
        settings,
    })
}
