//! The operations on the retention and the legal hold of a version.

use std::sync::Arc;

use gabion_client::Precondition;
use gabion_client::versions::VersionChange;
use hyper::HeaderMap;
use s3s::{HttpResponse, S3Result, s3_error};

use crate::access::policy::{Action, RetentionDays};
use crate::access::rights::Rights;
use crate::documents::xml_input::malformed;
use crate::documents::xml_output::Xml;
use crate::errors::from_cluster;
use crate::http::response;
use crate::objects::imported::NamedId;
use crate::objects::locks::{self, Lock};
use crate::objects::{attributes, payload, versions};
use crate::pipeline::verified::Verified;
use crate::store::{self, destination};

pub(crate) async fn get_retention(request: &Verified) -> S3Result<HttpResponse> {
    let retention = read(request).await?.retention;
    let retention =
        retention.ok_or_else(|| s3_error!(NoSuchObjectLockConfiguration, "The version has no retention."))?;
    let result = Xml::default()
        .text("Mode", locks::mode_name(retention.mode))
        .text("RetainUntilDate", attributes::exact_xml_time(retention.until_ms));
    Ok(response::xml(&result.into_root("Retention"), HeaderMap::new()))
}

pub(crate) async fn put_retention(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::small_document(request, "Retention").await?;
    document.allow_only(&["Mode", "RetainUntilDate"])?;
    let retention = locks::parse_retention(document.word("Mode")?, document.word("RetainUntilDate")?);
    let retention = retention.map_err(malformed)?;
    let rights = Rights {
        retention: RetentionDays::of(retention),
        ..Rights::clone(&request.rights())
    };
    rights.check_object(Action::PutObjectRetention, &request.key, request.version)?;
    let change = VersionChange::Retention {
        retention,
        bypass_governance: rights.bypasses_governance(&request.headers, &request.key),
    };
    write(request, change).await
}

pub(crate) async fn get_legal_hold(request: &Verified) -> S3Result<HttpResponse> {
    let is_held = read(request).await?.has_legal_hold;
    let result = Xml::default().text("Status", if is_held { "ON" } else { "OFF" });
    Ok(response::xml(&result.into_root("LegalHold"), HeaderMap::new()))
}

pub(crate) async fn put_legal_hold(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::small_document(request, "LegalHold").await?;
    document.allow_only(&["Status"])?;
    let is_held = locks::parse_legal_hold(document.required("Status")?.text()?).map_err(malformed)?;
    if !is_held {
        request.rights().check_lifting_hold(&request.key)?;
    }
    write(request, VersionChange::LegalHold(is_held)).await
}

async fn read(request: &Verified) -> S3Result<Lock> {
    let found = request.locate_object().await?.require().await?;
    request.rights().settings.require_object_lock()?;
    Ok(Lock::of(&found))
}

async fn write(request: &Verified, change: VersionChange) -> S3Result<HttpResponse> {
    let object = request.locate_object().await?;
    destination::check_lockable(&object)?;
    let found = object.require().await?;
    let (id, names) = (versions::info(&found).id(), object.bucket.names());
    // A file may take the place of a directory, and is another key.
    let same = object.is_directory().then_some(Precondition::Inode(found.entry.ino));
    let change = object.bucket.change(same, vec![change.into()]);
    let updated = match object.is_directory() {
        true => names.update(&object.path, change).await,
        false => names.update_version(&object.path, id, change).await,
    };
    match store::unless_outdated(updated).map_err(from_cluster)? {
        Some(_) => Ok(response::with_headers(versions::headers_of(NamedId::of(&found), false))),
        None => Err(object.missing().await),
    }
}
