//! The table of operations: how a request selects each one, the action that it needs, and the function that carries it out.
//!
//! To add an operation, write a function in [`crate::operations`] and add a line to [`ROUTES`].

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::http::request::Parts;
use hyper::{Method, Uri};
use s3s::path::S3Path;
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::policy::Action;
use crate::http::headers::parameters;
use crate::http::normalize;
use crate::objects::imported::NamedId;
use crate::objects::versions;
use crate::operations::configuration::{self as settings, absent, unused};
use crate::operations::{
    buckets, copy, delete, encryption, listing, multipart, object_attributes, object_lock, read, tags, versioning,
    write,
};
use crate::pipeline::verified::Verified;
use crate::settings::Kind;
use crate::signature::version2;

/// What the path of a request names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    Root,
    Bucket,
    Object,
}

/// One operation.
pub(crate) struct Route {
    /// S3's name for it.
    pub(crate) name: &'static str,
    method: Method,
    resource: Resource,
    /// What a request must have to select it: a parameter `NAME` or `NAME=VALUE`, or the header [`COPY`].
    selectors: &'static [&'static str],
    /// The main action that it needs in its bucket. ListBuckets has none.
    pub(crate) action: Option<Action>,
    /// Whether it holds an XML document in memory that can be large.
    pub(crate) has_document: bool,
    /// Whether it is a change that calls [`Verified::confirm_bucket`] itself, if it needs to.
    pub(crate) is_optimistic: bool,
    pub(crate) run: for<'a> fn(&'a Arc<Verified>) -> BoxFuture<'a, S3Result<HttpResponse>>,
}

impl Route {
    /// Refuses a listing of keys or buckets. A signature of version 2 does not cover the prefix, so the holder of the URL could choose
    /// any other.
    pub(crate) fn check_url_of_version_2(&self) -> S3Result {
        match self.name.starts_with("List") && self.resource != Resource::Object {
            true => Err(s3_error!(
                AccessDenied,
                "A presigned listing needs a signature of version 4, because version 2 does not cover the prefix. In boto3, \
                 set Config(signature_version=\"s3v4\")."
            )),
            false => Ok(()),
        }
    }

    /// Returns the version that `uri` names. Fails rather than act on another version than the client means.
    pub(crate) fn version(&self, uri: &Uri) -> S3Result<Option<NamedId>> {
        let mut named =
            parameters(uri).filter(|(name, value)| name.eq_ignore_ascii_case("versionId") && !value.is_empty());
        let takes_version = self.resource == Resource::Object && self.action.and_then(Action::on_version).is_some();
        match (named.next(), named.next()) {
            (None, _) => Ok(None),
            (Some((name, id)), None) if name == "versionId" && takes_version => versions::parse_id(Some(&*id)),
            (Some((_, id)), None) if id == "null" && !takes_version => Ok(None),
            _ if takes_version => Err(s3_error!(
                InvalidArgument,
                "The parameter must be spelled versionId, and appear only once."
            )),
            _ => Err(s3_error!(
                InvalidArgument,
                "{} does not accept a version ID.",
                self.name
            )),
        }
    }
}

macro_rules! routes {
    (@action) => { None };
    (@action $action:ident) => { Some(Action::$action) };
    (@is document document) => { true };
    (@is optimistic optimistic) => { true };
    (@is $($other:ident)+) => { false };
    ($(
        $name:ident: $method:ident $resource:ident $selectors:tt $(+ $flag:ident)? $(, $action:ident)?
            => $($run:ident)::+ $(($argument:expr))?;
    )*) => {
        &[$(Route {
            name: stringify!($name),
            method: Method::$method,
            resource: Resource::$resource,
            selectors: &$selectors,
            action: routes!(@action $($action)?),
            has_document: routes!(@is document $($flag)?),
            is_optimistic: routes!(@is optimistic $($flag)?),
            run: |request| Box::pin($($run)::+(request $(, $argument)?)),
        }),*]
    };
}

const COPY: &str = "x-amz-copy-source";

/// The first line that matches a request applies, so an operation without selectors comes last for its method and resource.
static ROUTES: &[Route] = routes! {
    GetObjectAttributes: GET Object ["attributes"], GetObjectAttributes => object_attributes::get;
    GetObjectAcl: GET Object ["acl"], GetObjectAcl => settings::get_object_acl;
    GetObjectLegalHold: GET Object ["legal-hold"], GetObjectLegalHold => object_lock::get_legal_hold;
    GetObjectRetention: GET Object ["retention"], GetObjectRetention => object_lock::get_retention;
    GetObjectTagging: GET Object ["tagging"], GetObjectTagging => tags::get;
    ListParts: GET Object ["uploadId"], ListMultipartUploadParts => multipart::list_parts;
    GetObject: GET Object [], GetObject => read::read(read::Need::Bytes);
    HeadObject: HEAD Object [], GetObject => read::read(read::Need::Metadata);

    PutObjectAcl: PUT Object ["acl"], PutObjectAcl => settings::put_object_acl;
    PutObjectLegalHold: PUT Object ["legal-hold"], PutObjectLegalHold => object_lock::put_legal_hold;
    PutObjectRetention: PUT Object ["retention"], PutObjectRetention => object_lock::put_retention;
    PutObjectTagging: PUT Object ["tagging"] + document, PutObjectTagging => tags::put;
    UploadPartCopy: PUT Object ["partNumber", "uploadId", COPY], PutObject => multipart::copy_part;
    UploadPart: PUT Object ["partNumber", "uploadId"], PutObject => multipart::upload_part;
    CopyObject: PUT Object [COPY], PutObject => copy::copy;
    PutObject: PUT Object [] + optimistic, PutObject => write::put;

    CreateMultipartUpload: POST Object ["uploads"], PutObject => multipart::create;
    CompleteMultipartUpload: POST Object ["uploadId"] + document, PutObject => multipart::complete;

    DeleteObjectTagging: DELETE Object ["tagging"], DeleteObjectTagging => tags::delete;
    AbortMultipartUpload: DELETE Object ["uploadId"], AbortMultipartUpload => multipart::abort;
    DeleteObject: DELETE Object [] + optimistic, DeleteObject => delete::delete_object;

    ListBuckets: GET Root [] => buckets::list;

    GetBucketAccelerateConfiguration: GET Bucket ["accelerate"], GetAccelerateConfiguration
        => unused("<AccelerateConfiguration></AccelerateConfiguration>");
    GetBucketAcl: GET Bucket ["acl"], GetBucketAcl => settings::get(Kind::Acl);
    GetBucketCors: GET Bucket ["cors"], GetBucketCORS => settings::get(Kind::Cors);
    GetBucketEncryption: GET Bucket ["encryption"], GetEncryptionConfiguration => encryption::get;
    GetBucketLifecycleConfiguration: GET Bucket ["lifecycle"], GetLifecycleConfiguration => settings::get(Kind::Lifecycle);
    GetBucketLocation: GET Bucket ["location"], GetBucketLocation => buckets::location;
    GetBucketLogging: GET Bucket ["logging"], GetBucketLogging => unused("<BucketLoggingStatus></BucketLoggingStatus>");
    GetBucketNotificationConfiguration: GET Bucket ["notification"], GetBucketNotification
        => unused("<NotificationConfiguration></NotificationConfiguration>");
    GetBucketOwnershipControls: GET Bucket ["ownershipControls"], GetBucketOwnershipControls => settings::get(Kind::Ownership);
    GetBucketPolicy: GET Bucket ["policy"], GetBucketPolicy => settings::get(Kind::Policy);
    GetBucketPolicyStatus: GET Bucket ["policyStatus"], GetBucketPolicyStatus => settings::get_policy_status;
    GetBucketReplication: GET Bucket ["replication"], GetReplicationConfiguration => absent("ReplicationConfigurationNotFoundError");
    GetBucketRequestPayment: GET Bucket ["requestPayment"], GetBucketRequestPayment
        => unused("<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>");
    GetBucketTagging: GET Bucket ["tagging"], GetBucketTagging => settings::get(Kind::Tags);
    GetBucketVersioning: GET Bucket ["versioning"], GetBucketVersioning => versioning::get;
    GetBucketWebsite: GET Bucket ["website"], GetBucketWebsite => absent("NoSuchWebsiteConfiguration");
    GetObjectLockConfiguration: GET Bucket ["object-lock"], GetBucketObjectLockConfiguration => versioning::get_object_lock;
    GetPublicAccessBlock: GET Bucket ["publicAccessBlock"], GetBucketPublicAccessBlock => settings::get(Kind::PublicAccessBlock);
    ListMultipartUploads: GET Bucket ["uploads"], ListBucketMultipartUploads => listing::list_uploads;
    ListObjectVersions: GET Bucket ["versions"], ListBucketVersions => listing::list_versions;
    ListObjectsV2: GET Bucket ["list-type=2"], ListBucket => listing::list_v2;
    ListObjects: GET Bucket [], ListBucket => listing::list_v1;
    HeadBucket: HEAD Bucket [], ListBucket => buckets::head;

    PutBucketAcl: PUT Bucket ["acl"], PutBucketAcl => settings::put_acl;
    PutBucketCors: PUT Bucket ["cors"], PutBucketCORS => settings::put(Kind::Cors);
    PutBucketEncryption: PUT Bucket ["encryption"], PutEncryptionConfiguration => encryption::put;
    PutBucketLifecycleConfiguration: PUT Bucket ["lifecycle"], PutLifecycleConfiguration => settings::put(Kind::Lifecycle);
    PutBucketOwnershipControls: PUT Bucket ["ownershipControls"], PutBucketOwnershipControls => settings::put(Kind::Ownership);
    PutBucketPolicy: PUT Bucket ["policy"], PutBucketPolicy => settings::put(Kind::Policy);
    PutBucketTagging: PUT Bucket ["tagging"], PutBucketTagging => settings::put(Kind::Tags);
    PutBucketVersioning: PUT Bucket ["versioning"], PutBucketVersioning => versioning::put;
    PutObjectLockConfiguration: PUT Bucket ["object-lock"], PutBucketObjectLockConfiguration => versioning::put_object_lock;
    PutPublicAccessBlock: PUT Bucket ["publicAccessBlock"], PutBucketPublicAccessBlock => settings::put(Kind::PublicAccessBlock);
    CreateBucket: PUT Bucket [] + document, CreateBucket => buckets::create;

    DeleteObjects: POST Bucket ["delete"] + document, DeleteObject => delete::delete_many;

    DeleteBucketCors: DELETE Bucket ["cors"], PutBucketCORS => settings::delete(Kind::Cors);
    DeleteBucketEncryption: DELETE Bucket ["encryption"], PutEncryptionConfiguration => encryption::delete;
    DeleteBucketLifecycle: DELETE Bucket ["lifecycle"], PutLifecycleConfiguration => settings::delete(Kind::Lifecycle);
    DeleteBucketOwnershipControls: DELETE Bucket ["ownershipControls"], PutBucketOwnershipControls => settings::delete(Kind::Ownership);
    DeleteBucketPolicy: DELETE Bucket ["policy"], DeleteBucketPolicy => settings::delete(Kind::Policy);
    DeleteBucketTagging: DELETE Bucket ["tagging"], PutBucketTagging => settings::delete(Kind::Tags);
    DeletePublicAccessBlock: DELETE Bucket ["publicAccessBlock"], PutBucketPublicAccessBlock => settings::delete(Kind::PublicAccessBlock);
    DeleteBucket: DELETE Bucket [], DeleteBucket => buckets::delete;
};

/// Returns whether a parameter selects an operation that the gateway lacks. To ignore it would answer with a listing or an object.
fn is_unsupported(resource: Resource, name: &str, value: &str) -> bool {
    match name {
        "abac" | "annotation" | "default-storage-class" | "metadataConfiguration" | "part" => true,
        "analytics" | "events" | "intelligent-tiering" | "inventory" | "metadataTable" | "metrics" | "session" => {
            resource == Resource::Bucket
        }
        "torrent" => resource == Resource::Object,
        _ => resource == Resource::Root && (name, value) == ("x-id", "ListDirectoryBuckets"),
    }
}

/// Returns whether a parameter cannot select any operation, because it stands for a header or belongs to a signature.
fn is_harmless(name: &str, value: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    let is_header = ["x-", "content-", "cache-", "response-"].map(|prefix| lower.starts_with(prefix));
    is_header.contains(&true)
        || lower == "versionid"
        || version2::PARAMETERS.contains(&name)
        || normalize::is_absent(name, value)
}

/// Returns the operation that a request for `path` selects. Fails with `NotImplemented` if the gateway does not have it.
pub(crate) fn find(head: &Parts, path: &S3Path) -> S3Result<&'static Route> {
    let resource = match path {
        S3Path::Root => Resource::Root,
        S3Path::Bucket { .. } => Resource::Bucket,
        S3Path::Object { .. } => Resource::Object,
    };
    let has = |selector: &&str| match selector.split_once('=') {
        None if *selector == COPY => head.headers.contains_key(COPY),
        None => parameters(&head.uri).any(|(name, _)| name == *selector),
        Some(wanted) => parameters(&head.uri).any(|(name, value)| (&*name, &*value) == wanted),
    };
    let mut candidates = ROUTES
        .iter()
        .filter(|route| route.resource == resource && route.method == head.method);
    let route = candidates.find(|route| route.selectors.iter().all(has));
    let route = route.ok_or_else(|| s3_error!(NotImplemented, "This operation is not supported by Gabion."))?;
    // An unknown parameter may select an unknown operation. For example, `PUT ?renameObject` must not leave an empty object.
    let is_plain_change = !route.method.is_safe() && matches!(route.selectors, [] | [COPY]);
    let is_refused = |name: &str, value: &str| {
        is_unsupported(resource, name, value) || (is_plain_change && !is_harmless(name, value))
    };
    match parameters(&head.uri).find(|(name, value)| is_refused(name, value)) {
        Some((name, _)) => Err(s3_error!(
            NotImplemented,
            "{} with the parameter {name:?} is not supported by Gabion.",
            head.method
        )),
        None => Ok(route),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(method: &Method, target: &str, is_copy: bool) -> Option<&'static str> {
        let request = hyper::Request::builder().method(method).uri(target);
        let (mut head, ()) = request.body(()).unwrap().into_parts();
        head.headers = crate::http::headers::of(&[(COPY, "b/k")][..usize::from(is_copy)]);
        let path = s3s::path::parse_path_style(head.uri.path()).unwrap();
        find(&head, &path).ok().map(|route| route.name)
    }

    #[test]
    fn no_operation_is_hidden_by_an_earlier_one() {
        for route in ROUTES {
            let path = ["/", "/data", "/data/k"][route.resource as usize];
            let query = Vec::from_iter(route.selectors.iter().copied().filter(|name| *name != COPY)).join("&");
            let found = name(
                &route.method,
                &format!("{path}?{query}"),
                route.selectors.contains(&COPY),
            );
            assert_eq!(found, Some(route.name));
        }
    }

    #[test]
    fn an_unknown_parameter_is_ignored_only_by_reads() {
        assert_eq!(name(&Method::GET, "/data/k?session=1", false), Some("GetObject"));
        assert_eq!(name(&Method::GET, "/data?list-type=1", false), Some("ListObjects"));
        assert_eq!(
            name(&Method::PUT, "/data/k?x-id=PutObject&Expires=1", false),
            Some("PutObject")
        );
        for (method, target) in [
            (Method::GET, "/data?metrics"),
            (Method::GET, "/data/k?torrent"),
            (Method::PUT, "/data?logging"),
            (Method::PUT, "/data/k?uploadId=1"),
            (Method::DELETE, "/data?website"),
            (Method::POST, "/data/k?restore"),
            (Method::PATCH, "/data/k"),
        ] {
            assert_eq!([false, true].map(|is_copy| name(&method, target, is_copy)), [None; 2]);
        }
    }
}
