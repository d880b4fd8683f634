//! Who may do what, and when: the checks between a verified signature and its operation.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::header::TRANSFER_ENCODING;
use hyper::{HeaderMap, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use tokio::sync::Semaphore;

use crate::errors::from_cluster;
use crate::headers::{body_length, parameters};
use crate::keys::{AccessKey, KeyCache};
use crate::memory::REQUEST_BYTES;
use crate::verified::Verified;
use crate::xml_input;

/// The supported operations whose body is an XML document.
const WITH_DOCUMENT: [&str; 4] = [
    "CompleteMultipartUpload",
    "CreateBucket",
    "DeleteObjects",
    "PutObjectTagging",
];
/// The other supported operations.
const WITHOUT_DOCUMENT: [&str; 22] = [
    "AbortMultipartUpload",
    "CopyObject",
    "CreateMultipartUpload",
    "DeleteBucket",
    "DeleteObject",
    "DeleteObjectTagging",
    "GetBucketLocation",
    "GetBucketVersioning",
    "GetObject",
    "GetObjectAttributes",
    "GetObjectTagging",
    "HeadBucket",
    "HeadObject",
    "ListBuckets",
    "ListMultipartUploads",
    "ListObjectVersions",
    "ListObjects",
    "ListObjectsV2",
    "ListParts",
    "PutObject",
    "UploadPart",
    "UploadPartCopy",
];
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

    /// Returns the key that has made a verified signature.
    pub(crate) async fn signer(&self, credentials: Credentials) -> S3Result<AccessKey> {
        let key = self.key(&credentials.access_key).await?;
        // The name may have gone to another key since the signature was verified.
        match key.secret == credentials.secret_key.expose() {
            true => Ok(key),
            false => Err(s3_error!(AccessDenied, "The request is not signed with a valid key.")),
        }
    }

    async fn key(&self, name: &str) -> S3Result<AccessKey> {
        self.keys.find(name).await.map_err(from_cluster)?.ok_or_else(|| {
            s3_error!(
                InvalidAccessKeyId,
                "The access key does not exist. Run `gabion serve s3 keys list` to list the keys."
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
        if request.state.permit.get().is_some() {
            return Ok(());
        }
        let key = &request.key;
        let operation = context.s3_op().name();
        if let Some(bucket) = context.s3_path().get_bucket_name() {
            check_bucket(key, bucket)?;
        }
        if key.is_read_only && !context.method().is_safe() {
            return Err(s3_error!(AccessDenied, "This access key is read-only."));
        }
        // It could create the bucket again, without its quota.
        if key.bucket.is_some() && operation == "DeleteBucket" {
            return Err(s3_error!(
                AccessDenied,
                "An access key that is limited to one bucket cannot delete that bucket."
            ));
        }
        let has_document = WITH_DOCUMENT.contains(&operation);
        if !has_document && !WITHOUT_DOCUMENT.contains(&operation) {
            return Err(s3_error!(NotImplemented, "{operation} is not supported by Gabion."));
        }
        check_parameters(operation, context.uri())?;

        let weight = if has_document {
            document_weight(&request.headers)?
        } else {
            1
        };
        let turn = Arc::clone(&self.running).acquire_many_owned(weight);
        let Ok(Ok(permit)) = tokio::time::timeout(self.wait, turn).await else {
            return Err(s3_error!(
                SlowDown,
                "The gateway has reached its memory limit (--memory) and cannot accept more requests. Try again later."
            ));
        };
        request.state.permit.get_or_init(|| permit);
        request.has_document.store(has_document, Ordering::Relaxed);
        match has_document {
            // This stops s3s. The dispatcher discards the error, reads the document, and calls s3s again.
            true => Err(s3_error!(MissingRequestBodyError)),
            false => Ok(()),
        }
    }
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
