//! The table of supported operations: the actions that each one needs, and what carries it out.

use hyper::{HeaderMap, Uri};
use s3s::S3Result;

use super::Rights;
use crate::access::acl::Acl;
use crate::access::policy::{Action, Scope, Target};
use crate::http::headers::{header, parameter};
use crate::settings::Kind;

/// What carries out an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handler {
    /// [`crate::pipeline::service`].
    Service,
    /// [`crate::pipeline::service`], after the XML document in the body has been read.
    ServiceWithDocument,
    /// [`crate::operations::configuration`].
    Configuration(Task),
}

/// An operation on the settings of a bucket, or on the ACL of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    Get(Kind),
    Put(Kind),
    Delete(Kind),
    GetPolicyStatus,
    GetObjectAcl,
    PutObjectAcl,
    /// Asks for a feature that the gateway lacks, and gets this element, as from a bucket that does not use it.
    Unused(&'static str),
    /// As `Unused`, for a feature for which S3 then answers with this error code.
    Absent(&'static str),
}

/// Returns the main action and the handler of the operation `name`, or `None` if it is not supported. ListBuckets needs
/// no action, because it concerns no bucket.
pub(crate) fn find(name: &str) -> Option<(Option<Action>, Handler)> {
    use Action as A;
    use Handler::{Service, ServiceWithDocument};
    let (action, handler) = match name {
        "ListBuckets" => return Some((None, Service)),
        "AbortMultipartUpload" => (A::AbortMultipartUpload, Service),
        "CompleteMultipartUpload" => (A::PutObject, ServiceWithDocument),
        "CopyObject" | "CreateMultipartUpload" | "PutObject" | "UploadPart" | "UploadPartCopy" => {
            (A::PutObject, Service)
        }
        "CreateBucket" => (A::CreateBucket, ServiceWithDocument),
        "DeleteBucket" => (A::DeleteBucket, Service),
        "DeleteObject" => (A::DeleteObject, Service),
        "DeleteObjects" => (A::DeleteObject, ServiceWithDocument),
        "DeleteObjectTagging" => (A::DeleteObjectTagging, Service),
        "GetBucketLocation" => (A::GetBucketLocation, Service),
        "GetBucketVersioning" => (A::GetBucketVersioning, Service),
        "GetObject" | "HeadObject" => (A::GetObject, Service),
        "GetObjectAttributes" => (A::GetObjectAttributes, Service),
        "GetObjectTagging" => (A::GetObjectTagging, Service),
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => (A::ListBucket, Service),
        "ListMultipartUploads" => (A::ListBucketMultipartUploads, Service),
        "ListObjectVersions" => (A::ListBucketVersions, Service),
        "ListParts" => (A::ListMultipartUploadParts, Service),
        "PutObjectTagging" => (A::PutObjectTagging, ServiceWithDocument),
        _ => task(name).map(|(action, task)| (action, Handler::Configuration(task)))?,
    };
    Some((Some(action), handler))
}

fn task(name: &str) -> Option<(Action, Task)> {
    use Action as A;
    use Task::{Absent, Delete, Get, Put, Unused};
    Some(match name {
        "GetBucketAcl" => (A::GetBucketAcl, Get(Kind::Acl)),
        "PutBucketAcl" => (A::PutBucketAcl, Put(Kind::Acl)),
        "GetObjectAcl" => (A::GetObjectAcl, Task::GetObjectAcl),
        "PutObjectAcl" => (A::PutObjectAcl, Task::PutObjectAcl),
        "GetBucketCors" => (A::GetBucketCORS, Get(Kind::Cors)),
        "PutBucketCors" => (A::PutBucketCORS, Put(Kind::Cors)),
        "DeleteBucketCors" => (A::PutBucketCORS, Delete(Kind::Cors)),
        "GetBucketLifecycleConfiguration" => (A::GetLifecycleConfiguration, Get(Kind::Lifecycle)),
        "PutBucketLifecycleConfiguration" => (A::PutLifecycleConfiguration, Put(Kind::Lifecycle)),
        "DeleteBucketLifecycle" => (A::PutLifecycleConfiguration, Delete(Kind::Lifecycle)),
        "GetBucketOwnershipControls" => (A::GetBucketOwnershipControls, Get(Kind::Ownership)),
        "PutBucketOwnershipControls" => (A::PutBucketOwnershipControls, Put(Kind::Ownership)),
        "DeleteBucketOwnershipControls" => (A::PutBucketOwnershipControls, Delete(Kind::Ownership)),
        "GetBucketPolicy" => (A::GetBucketPolicy, Get(Kind::Policy)),
        "PutBucketPolicy" => (A::PutBucketPolicy, Put(Kind::Policy)),
        "DeleteBucketPolicy" => (A::DeleteBucketPolicy, Delete(Kind::Policy)),
        "GetBucketPolicyStatus" => (A::GetBucketPolicyStatus, Task::GetPolicyStatus),
        "GetBucketTagging" => (A::GetBucketTagging, Get(Kind::Tags)),
        "PutBucketTagging" => (A::PutBucketTagging, Put(Kind::Tags)),
        "DeleteBucketTagging" => (A::PutBucketTagging, Delete(Kind::Tags)),
        "GetPublicAccessBlock" => (A::GetBucketPublicAccessBlock, Get(Kind::PublicAccessBlock)),
        "PutPublicAccessBlock" => (A::PutBucketPublicAccessBlock, Put(Kind::PublicAccessBlock)),
        "DeletePublicAccessBlock" => (A::PutBucketPublicAccessBlock, Delete(Kind::PublicAccessBlock)),
        "GetBucketAccelerateConfiguration" => (
            A::GetAccelerateConfiguration,
            Unused("<AccelerateConfiguration></AccelerateConfiguration>"),
        ),
        "GetBucketLogging" => (
            A::GetBucketLogging,
            Unused("<BucketLoggingStatus></BucketLoggingStatus>"),
        ),
        "GetBucketNotificationConfiguration" => (
            A::GetBucketNotification,
            Unused("<NotificationConfiguration></NotificationConfiguration>"),
        ),
        "GetBucketRequestPayment" => (
            A::GetBucketRequestPayment,
            Unused("<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>"),
        ),
        "GetBucketEncryption" => (
            A::GetEncryptionConfiguration,
            Absent("ServerSideEncryptionConfigurationNotFoundError"),
        ),
        "GetBucketReplication" => (
            A::GetReplicationConfiguration,
            Absent("ReplicationConfigurationNotFoundError"),
        ),
        "GetBucketWebsite" => (A::GetBucketWebsite, Absent("NoSuchWebsiteConfiguration")),
        "GetObjectLockConfiguration" => (
            A::GetBucketObjectLockConfiguration,
            Absent("ObjectLockConfigurationNotFoundError"),
        ),
        _ => return None,
    })
}

/// What the head of a request asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) operation: &'a str,
    pub(crate) action: Action,
    pub(crate) key: Option<&'a str>,
    pub(crate) uri: &'a Uri,
    pub(crate) headers: &'a HeaderMap,
}

/// Fails with `AccessDenied` unless `rights` cover everything in the head of a request. The operation itself checks the
/// rest: the ACL of an object that is read, the source of a copy, and each key of DeleteObjects.
pub(crate) fn authorize(rights: &Rights, call: Call<'_>) -> S3Result {
    let Call { action, headers, .. } = call;
    let key = match (action.scope(), call.key) {
        (Scope::Object, Some(key)) => key,
        (Scope::Object, None) => return rights.check_possible(action),
        (Scope::Bucket, _) if call.operation.starts_with("List") => {
            let [prefix, delimiter] = ["prefix", "delimiter"].map(|name| parameter(call.uri, name));
            let listing = Target::Listing {
                prefix: prefix.as_deref().unwrap_or_default(),
                delimiter: delimiter.as_deref(),
            };
            return rights.check(action, listing);
        }
        (Scope::Bucket, _) => return rights.check(action, Target::Bucket),
    };
    let check = |action| rights.check(action, Target::Object(key));
    let has = |name| header(headers, name).is_some_and(|value| !value.is_empty());
    match action {
        Action::GetObject => rights.check_reading(key).map(drop)?,
        _ => check(action)?,
    }
    let names_version = parameter(call.uri, "versionId").is_some_and(|id| !id.is_empty());
    match action {
        Action::GetObject if names_version => check(Action::GetObjectVersion)?,
        Action::DeleteObject if names_version => check(Action::DeleteObjectVersion)?,
        Action::GetObjectAttributes => check(Action::GetObject)?,
        Action::PutObject => {
            if has("x-amz-tagging") {
                check(Action::PutObjectTagging)?;
            }
            if Acl::of_headers(headers)? == Acl::PublicRead {
                check(Action::PutObjectAcl)?;
                rights.check_acl(Acl::PublicRead, Some(key))?;
            }
        }
        _ => {}
    }
    // The outcome of the condition tells whether the object has a certain content.
    match matches!(action, Action::PutObject | Action::DeleteObject) && has("if-match") {
        true => check(Action::GetObject),
        false => Ok(()),
    }
}
