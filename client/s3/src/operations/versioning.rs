//! The versioning and the Object Lock configuration of a bucket. The masters store both, and apply them to every client.

use std::sync::Arc;

use gabion_client::versions::{DefaultRetention, RETENTION_MAX, RetentionPeriod, VersionChange};
use gabion_client::{AttributeChange, ErrorCode, Precondition};
use hyper::{HeaderMap, StatusCode};
use s3s::{HttpResponse, S3ErrorCode, S3Result, s3_error};

use crate::access::policy::{Action, Target};
use crate::documents::xml_input::malformed;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;
use crate::errors::{self, from_cluster};
use crate::http::headers::header;
use crate::http::response;
use crate::objects::{locks, payload};
use crate::operations::configuration;
use crate::pipeline::verified::Verified;
use crate::store;

const VERSIONING: &str = "VersioningConfiguration";
const OBJECT_LOCK: &str = "ObjectLockConfiguration";

pub(crate) async fn get(request: &Verified) -> S3Result<HttpResponse> {
    let versioning = configuration::read(request).await?.versioning();
    let status = versioning.map(|it| if it.is_suspended { "Suspended" } else { "Enabled" });
    let result = Xml::default().optional("Status", status);
    Ok(response::xml(&result.into_root(VERSIONING), HeaderMap::new()))
}

pub(crate) async fn put(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::small_document(request, VERSIONING).await?;
    document.allow_only(&["Status", "MfaDelete"])?;
    if document.word("MfaDelete")?.is_some_and(|status| status != "Disabled") {
        return Err(s3_error!(
            NotImplemented,
            "MFA delete is not supported. Use Object Lock."
        ));
    }
    match document.word("Status")? {
        Some("Enabled") => configure(request, VersionChange::Enable).await,
        Some("Suspended") => configure(request, VersionChange::Suspend).await,
        Some(_) => Err(malformed("the Status must be Enabled or Suspended")),
        None => Err(s3_error!(
            IllegalVersioningConfigurationException,
            "The configuration needs a Status."
        )),
    }
}

pub(crate) async fn get_object_lock(request: &Verified) -> S3Result<HttpResponse> {
    let versioning = configuration::read(request).await?.versioning();
    let Some(versioning) = versioning.filter(|versioning| versioning.has_object_lock) else {
        return configuration::absent(request, "ObjectLockConfigurationNotFoundError").await;
    };
    let rule = versioning.default_retention.map(|DefaultRetention { mode, period }| {
        let default = Xml::default().text("Mode", locks::mode_name(mode));
        let default = match period {
            RetentionPeriod::Days(days) => default.text("Days", days),
            RetentionPeriod::Years(years) => default.text("Years", years),
        };
        Xml::default().child("DefaultRetention", default)
    });
    let result = Xml::default()
        .text("ObjectLockEnabled", "Enabled")
        .children("Rule", rule);
    Ok(response::xml(&result.into_root(OBJECT_LOCK), HeaderMap::new()))
}

pub(crate) async fn put_object_lock(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::small_document(request, OBJECT_LOCK).await?;
    document.allow_only(&["ObjectLockEnabled", "Rule"])?;
    if document.word("ObjectLockEnabled")? != Some("Enabled") {
        return Err(malformed("ObjectLockEnabled must be Enabled"));
    }
    let default = document.optional("Rule")?.map(default_retention).transpose()?;
    configure(request, VersionChange::ObjectLock(default)).await
}

pub(crate) fn default_retention(rule: &Element) -> S3Result<DefaultRetention> {
    rule.allow_only(&["DefaultRetention"])?;
    let default = rule.required("DefaultRetention")?;
    default.allow_only(&["Mode", "Days", "Years"])?;
    let mode = locks::parse_mode(default.required("Mode")?.text()?).map_err(malformed)?;
    let period = match (default.value::<i64>("Days")?, default.value::<i64>("Years")?) {
        (Some(days), None) => u32::try_from(days).map(RetentionPeriod::Days),
        (None, Some(years)) => u32::try_from(years).map(RetentionPeriod::Years),
        _ => return Err(malformed("a DefaultRetention needs either Days or Years")),
    };
    match period {
        Ok(period) if (1..=RETENTION_MAX.days()).contains(&period.days()) => Ok(DefaultRetention { mode, period }),
        _ => Err(s3_error!(
            InvalidArgument,
            "A default retention must last from 1 day to 100 years."
        )),
    }
}

/// Returns the changes that CreateBucket applies to the new directory.
pub(crate) fn initial(request: &Verified) -> S3Result<Vec<AttributeChange>> {
    let name = "x-amz-bucket-object-lock-enabled";
    match header(&request.headers, name).map(str::to_ascii_lowercase).as_deref() {
        None | Some("" | "false") => return Ok(Vec::new()),
        Some("true") => {}
        Some(_) => return Err(s3_error!(InvalidArgument, "{name} must be true or false.")),
    }
    for action in [Action::PutBucketVersioning, Action::PutBucketObjectLockConfiguration] {
        request.rights().check(action, Target::Bucket)?;
    }
    Ok(vec![
        VersionChange::Enable.into(),
        VersionChange::ObjectLock(None).into(),
    ])
}

/// Applies `change` to the request's bucket, and waits until all gateways know of it.
async fn configure(request: &Verified, change: VersionChange) -> S3Result<HttpResponse> {
    let (bucket, stored) = (request.locate_bucket()?, configuration::read(request).await?);
    let suspends = matches!(change, VersionChange::Suspend);
    let change = store::change(Some(Precondition::Inode(stored.directory())), vec![change.into()]);
    let updated = bucket.names().update(&bucket.path, change).await;
    updated.map_err(|error| match error.code() {
        ErrorCode::NotFound | ErrorCode::PreconditionFailed => errors::contended(),
        // Terraform's AWS provider looks for Amazon's exact words, and cannot destroy the bucket without them.
        ErrorCode::Conflict if suspends && stored.versioning().is_some_and(|it| it.has_object_lock) => s3_error!(
            InvalidBucketState,
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed."
        ),
        ErrorCode::Conflict => {
            let mut error = from_cluster(error);
            error.set_code(S3ErrorCode::InvalidBucketState);
            error
        }
        _ => from_cluster(error),
    })?;
    configuration::wait_for_gateways().await;
    Ok(response::empty(StatusCode::OK))
}
