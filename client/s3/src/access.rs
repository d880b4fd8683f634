//! Who may do what, and when: the checks between a verified signature and its operation.

use std::sync::Arc;
use std::time::Duration;

use hyper::http::Extensions;
use hyper::{HeaderMap, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use tokio::sync::Semaphore;

use crate::errors::from_cluster;
use crate::headers::{header, parameters};
use crate::keys::{AccessKey, KeyCache};
use crate::memory::REQUEST_BYTES;
use crate::request::RequestState;

/// The longest XML body. A list of 10,000 parts with checksums has about half of it.
const XML_BYTES_MAX: u64 = 4 << 20;

/// Supplies secrets to `s3s`, and admits the requests that it has verified.
#[derive(Clone)]
pub(crate) struct Gatekeeper {
    keys: Arc<KeyCache>,
    running: Arc<Semaphore>,
    /// How long a request waits for its turn.
    wait: Duration,
}

impl Gatekeeper {
    pub(crate) fn new(keys: KeyCache, requests: usize, wait: Duration) -> Self {
        Self {
            keys: Arc::new(keys),
            running: Arc::new(Semaphore::new(requests)),
            wait,
        }
    }

    async fn key(&self, name: &str) -> S3Result<AccessKey> {
        self.keys.find(name).await.map_err(from_cluster)?.ok_or_else(|| {
            s3_error!(
                InvalidAccessKeyId,
                "There is no such access key. `gabion serve s3 keys list` shows those that exist."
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
        let not_signed = || s3_error!(AccessDenied, "The request is not signed with a valid key.");
        let credentials = context.credentials().ok_or_else(not_signed)?;
        let key = self.key(&credentials.access_key).await?;
        // The name may have gone to another key since the signature was verified.
        if key.secret != credentials.secret_key.expose() {
            return Err(not_signed());
        }
        let operation = context.s3_op().name();
        if let Some(bucket) = context.s3_path().get_bucket_name() {
            check_bucket(&key, bucket)?;
        }
        if key.is_read_only && !context.method().is_safe() {
            return Err(s3_error!(AccessDenied, "This access key is read-only."));
        }
        // It could create the bucket again, without its quota.
        if key.bucket.is_some() && operation == "DeleteBucket" {
            return Err(s3_error!(
                AccessDenied,
                "An access key that is limited to a bucket cannot delete it."
            ));
        }
        check_parameters(operation, context.uri())?;

        let turn = Arc::clone(&self.running).acquire_many_owned(weight(operation, context.headers())?);
        let Ok(Ok(permit)) = tokio::time::timeout(self.wait, turn).await else {
            return Err(s3_error!(
                SlowDown,
                "The gateway runs as many requests as its --memory allows."
            ));
        };
        let extensions = context.extensions_mut();
        if let Some(state) = extensions.get::<Arc<RequestState>>() {
            state.permit.get_or_init(|| permit);
        }
        extensions.insert(key);
        Ok(())
    }
}

/// Returns the key with which an admitted request was signed.
pub(crate) fn signer(extensions: &Extensions) -> &AccessKey {
    extensions.get().expect("the gatekeeper has admitted the request")
}

/// Fails with `AccessDenied` if `key` is limited to another bucket.
pub(crate) fn check_bucket(key: &AccessKey, bucket: &str) -> S3Result {
    match key.reaches(bucket) {
        true => Ok(()),
        false => Err(s3_error!(
            AccessDenied,
            "This access key is not valid for the bucket {bucket}."
        )),
    }
}

/// Refuses what `s3s` has taken for a plain PUT or DELETE only because it does not know a parameter: `PUT
/// ?renameObject` must not leave an empty object.
fn check_parameters(operation: &str, uri: &Uri) -> S3Result {
    if !matches!(
        operation,
        "PutObject" | "CopyObject" | "DeleteObject" | "CreateBucket" | "DeleteBucket"
    ) {
        return Ok(());
    }
    let is_harmless = |name: &str| {
        let is_header = ["x-", "content-", "cache-"]
            .iter()
            .any(|prefix| name.starts_with(prefix));
        (is_header && name != "x-amz-copy-source") || name == "versionid"
    };
    match parameters(uri).find(|(name, _)| !is_harmless(&name.to_ascii_lowercase())) {
        Some((name, _)) => Err(s3_error!(
            NotImplemented,
            "The parameter {name:?} is not supported in this request."
        )),
        None => Ok(()),
    }
}

/// Returns for how many requests this one counts. Fails if it has an XML body of unknown or excessive length.
fn weight(operation: &str, headers: &HeaderMap) -> S3Result<u32> {
    if matches!(operation, "PutObject" | "UploadPart") {
        return Ok(1);
    }
    if headers.contains_key("transfer-encoding") || headers.contains_key("x-amz-decoded-content-length") {
        return Err(s3_error!(
            MissingContentLength,
            "{operation} needs a Content-Length, and no chunks."
        ));
    }
    match header(headers, "content-length").map_or(Ok(0), str::parse::<u64>) {
        // XML is held as it arrives, in one piece, and parsed.
        Ok(length @ ..=XML_BYTES_MAX) => Ok(1 + (3 * length / REQUEST_BYTES) as u32),
        _ => Err(s3_error!(
            MaxMessageLengthExceeded,
            "The body of {operation} may have at most {XML_BYTES_MAX} bytes."
        )),
    }
}
