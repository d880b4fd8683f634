//! A request as the operations see it.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use gabion_client::Metadata;
use hyper::{HeaderMap, Method, Uri};
use parking_lot::Mutex;
use s3s::{S3ErrorCode, S3Result, s3_error};

use crate::access::keys::KeyStore;
use crate::access::policy::{Action, RetentionDays};
use crate::access::rights::calls::{self, Call};
use crate::access::rights::{Requester, Rights, bound_elsewhere};
use crate::errors::{self, from_cluster};
use crate::http::headers::parameters;
use crate::http::normalize;
use crate::http::request::{RequestBody, RequestState};
use crate::objects::hashing::HashThreads;
use crate::objects::imported::NamedId;
use crate::objects::versions;
use crate::pipeline::signers;
use crate::settings::SettingsCache;
use crate::store::removal::Removal;
use crate::store::{Bucket, Object, Store};

/// What all operations of a gateway share.
pub(crate) struct Gateway {
    pub(crate) store: Arc<Store>,
    pub(crate) settings: Arc<SettingsCache>,
    pub(crate) keys: KeyStore,
    /// The name that the gateway gives to its first key.
    pub(crate) first_key: String,
    pub(crate) region: String,
    /// Whether `region` was configured. If not, clients may name any region.
    pub(crate) is_region_fixed: bool,
    pub(crate) removal: Removal,
    pub(crate) part_bytes_min: u64,
    pub(crate) hash_threads: HashThreads,
}

/// A request whose signature is valid, or that has none.
pub(crate) struct Verified {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) requester: Arc<Requester>,
    /// The main action of its operation. ListBuckets has none.
    pub(crate) action: Option<Action>,
    /// The name of its bucket; empty for ListBuckets.
    pub(crate) bucket: String,
    /// The key of its object; empty if the request is for a bucket.
    pub(crate) key: String,
    /// The version of that object that it names.
    pub(crate) version: Option<NamedId>,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    /// Its headers, including those that were sent in the query.
    pub(crate) headers: HeaderMap,
    pub(crate) state: Arc<RequestState>,
    /// The rights in its bucket with which it was last authorised.
    pub(crate) rights: Mutex<Option<Arc<Rights>>>,
    pub(crate) body: Mutex<Option<RequestBody>>,
}

impl Verified {
    /// Returns the place of the request's bucket in the cluster. For a change, that is only the directory whose settings have allowed
    /// it, and this fails with `NoSuchBucket` if there was none.
    pub(crate) fn locate_bucket(&self) -> S3Result<Bucket> {
        let mut bucket = self.gateway.store.bucket(&self.bucket)?;
        let settings = Arc::clone(&self.rights().settings);
        bucket.is_versioned = settings.is_versioned();
        if !self.method.is_safe() {
            settings.directory.ok_or_else(|| bucket.missing())?;
            bucket.allowed_by = Some(settings);
        }
        Ok(bucket)
    }

    /// Returns the place of the object that the request creates. Fails as [`Bucket::object`].
    pub(crate) fn locate_new_object(&self) -> S3Result<Object> {
        self.locate_bucket()?.object(&self.key)
    }

    /// Returns the place of the object that the request reads or changes. Fails as [`Bucket::readable`].
    pub(crate) async fn locate_object(&self) -> S3Result<Object> {
        self.locate_bucket()?.readable(&self.key, self.version).await
    }

    /// Authorises the request again if its settings are those of an earlier bucket of the same name. That takes one query.
    pub(crate) async fn confirm_bucket(&self) -> S3Result {
        let current = Box::pin(self.gateway.settings.find_confirmed(&self.bucket)).await?;
        if Arc::ptr_eq(&current, &self.rights().settings) {
            return Ok(());
        }
        Box::pin(self.authorize()).await
    }

    /// Runs `change` without the query of [`Self::confirm_bucket`]. If `bucket` turns out to be gone, the request is authorised and run
    /// again for the bucket that has its name now.
    pub(crate) async fn optimistically<T, F>(&self, bucket: Bucket, change: impl Fn(Bucket) -> F) -> S3Result<T>
    where
        F: Future<Output = S3Result<T>>,
    {
        match change(bucket).await {
            Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => self.confirm_bucket().await?,
            outcome => return outcome,
        }
        change(self.locate_bucket()?).await
    }

    /// Returns the parameter `name` of the query. Fails if it is repeated, because the policy was asked about only one value.
    pub(crate) fn parameter(&self, name: &str) -> S3Result<Option<String>> {
        let mut found =
            parameters(&self.uri).filter(|(other, value)| other == name && !normalize::is_absent(name, value));
        match (found.next(), found.next()) {
            (first, None) => Ok(first.map(|(_, value)| value.into_owned())),
            _ => Err(s3_error!(InvalidRequest, "The parameter {name} may appear only once.")),
        }
    }

    /// As [`Self::parameter`]. Also fails if the value is not a number.
    pub(crate) fn number(&self, name: &str) -> S3Result<Option<i32>> {
        let parsed = self.parameter(name)?.map(|text| text.parse()).transpose();
        parsed.map_err(|_| s3_error!(InvalidArgument, "The parameter {name} must be a whole number."))
    }

    /// Returns the headers that name the version of `found`, which is in the request's bucket.
    pub(crate) fn version_headers(&self, found: &Metadata) -> HeaderMap {
        versions::headers(found, self.rights().settings.is_versioned())
    }

    /// Returns whether the request overrides a retention of `key` in governance mode. It must ask for that, and be allowed to.
    pub(crate) fn bypasses_governance(&self, key: &str) -> bool {
        self.rights().bypasses_governance(&self.headers, key)
    }

    /// Returns the body without its `aws-chunked` framing. Later calls return an empty body.
    pub(crate) fn take_body(&self) -> RequestBody {
        self.body.lock().take().unwrap_or_else(|| stream::empty().boxed())
    }

    /// Returns the rights with which the request was last authorised.
    pub(crate) fn rights(&self) -> Arc<Rights> {
        let rights = self.rights.lock().clone();
        rights.expect("only operations on a bucket ask, and they run only after their admission")
    }

    /// Returns the current rights of the requester in `bucket`. Fails if its settings cannot be read.
    pub(crate) async fn rights_in(&self, bucket: &str) -> S3Result<Rights> {
        let cache = &self.gateway.settings;
        let cached = match self.requester.is_member(bucket) {
            true => Some(cache.find(bucket).await?),
            false => None,
        };
        let settings = match cached.filter(|settings| !self.requester.is_among(&settings.closed_keys)) {
            Some(settings) => settings,
            // A grant of a deleted bucket must not open a new one of the same name, not even for a moment.
            None => Box::pin(cache.find_confirmed(bucket)).await?,
        };
        Ok(Rights {
            requester: Arc::clone(&self.requester),
            bucket: bucket.to_owned(),
            settings,
            retention: RetentionDays::Absent,
        })
    }

    /// Fails if `rights` came from the settings of an earlier bucket of the same name, and the present one may not give them. Whatever
    /// was read meanwhile may come from that bucket. A key without limits needs no query, because it can replace any setting.
    pub(crate) async fn confirm_read(&self, rights: &Rights) -> S3Result {
        let (bucket, cache) = (&rights.bucket, &self.gateway.settings);
        if !rights.is_member() {
            let is_current = Box::pin(cache.is_current(bucket, &rights.settings)).await?;
            return is_current.then_some(()).ok_or_else(errors::contended);
        }
        let is_unlimited = self.requester.key.as_ref().is_some_and(|key| key.is_unlimited());
        if is_unlimited || rights.settings.is_suspended {
            return Ok(());
        }
        let present = Box::pin(cache.find_confirmed(bucket)).await?;
        if self.requester.is_among(&present.closed_keys) {
            return Err(bound_elsewhere(bucket));
        }
        if !present.is_suspended {
            return Ok(());
        }
        Err(s3_error!(
            AccessDenied,
            "The bucket {bucket} was just restored or renamed. Put or delete its policy with an access key that has no limits."
        ))
    }

    /// Fails with `AccessDenied` unless the current settings of the bucket allow everything in the head of the request.
    pub(crate) async fn authorize(&self) -> S3Result {
        for key in self.requester.keys() {
            signers::check_valid(key, self.gateway.store.clocks())?;
        }
        let Some(action) = self.action else {
            return self.requester.check_listing_buckets().map(drop);
        };
        let rights = Arc::new(Rights {
            retention: calls::retention(action, &self.headers),
            ..self.rights_in(&self.bucket).await?
        });
        self.state.settings.get_or_init(|| Arc::clone(&rights.settings));
        let call = Call {
            action,
            method: &self.method,
            key: &self.key,
            version: self.version,
            uri: &self.uri,
            headers: &self.headers,
        };
        calls::authorize(&rights, call)?;
        *self.rights.lock() = Some(rights);
        Ok(())
    }

    /// As [`Self::authorize`], for a request that has waited for its turn or its body. That can take hours, and meanwhile its access key
    /// may have been removed, the policy may have changed, or another bucket may have taken the name.
    pub(crate) async fn authorize_again(self: Arc<Self>) -> S3Result {
        let keys = &self.gateway.keys;
        for key in self.requester.keys() {
            if !key.is_temporary && keys.find_cached(&key.name).await.map_err(from_cluster)?.as_ref() != Some(key) {
                return Err(s3_error!(
                    InvalidAccessKeyId,
                    "The access key was removed or changed during the request."
                ));
            }
        }
        self.authorize().await
    }
}
