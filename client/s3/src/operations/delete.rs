//! DeleteObject and DeleteObjects.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use gabion_client::versions::{Governance, VersionChange};
use gabion_client::{AttributeChange, ChangeOptions, Error, ErrorCode, Metadata};
use hyper::{HeaderMap, StatusCode};
use s3s::dto::Timestamp;
use s3s::{HttpResponse, S3ErrorCode, S3Result, s3_error};

use crate::access::policy::Action;
use crate::documents::xml_input::malformed;
use crate::documents::xml_output::Xml;
use crate::documents::xml_tree::Element;
use crate::errors::{self, from_cluster};
use crate::http::headers::date;
use crate::http::response;
use crate::objects::conditions::Expected;
use crate::objects::imported::NamedId;
use crate::objects::{attributes, payload, versions};
use crate::pipeline::verified::Verified;
use crate::store::empty_directories::{self, WithSettings};
use crate::store::removal::Removal;
use crate::store::{self, ATTEMPTS_MAX, Bucket, Object};

/// The most keys in one request, as in S3.
const KEYS_MAX: usize = 1000;
/// Keys of one request that are deleted at the same time, so that they share entries of the masters' log.
const IN_FLIGHT: usize = 32;

/// One key or version to delete.
struct Deletion<'a> {
    key: &'a str,
    version: Option<NamedId>,
    expected: Expected<'a>,
}

/// Deletes the object or version that `request` is for, if its conditions hold.
pub(crate) async fn delete_object(request: &Verified) -> S3Result<HttpResponse> {
    let deletion = &Deletion {
        key: &request.key,
        version: request.version,
        expected: Expected::of_headers(&request.headers)?,
    };
    let delete = |bucket| Box::pin(delete(request, bucket, deletion));
    let marker = request.optimistically(request.locate_bucket()?, delete).await?;
    let mut response = response::empty(StatusCode::NO_CONTENT);
    if let Some(id) = marker.or(request.version) {
        *response.headers_mut() = versions::headers_of(id, marker.is_some());
    }
    Ok(response)
}

/// Carries out `deletion`, and removes the directories that become empty by that. Returns the id of the delete marker that was added
/// or deleted, if any. A missing key or version is an error only if an ETag is expected.
async fn delete(request: &Verified, bucket: Bucket, deletion: &Deletion<'_>) -> S3Result<Option<NamedId>> {
    let expected = &deletion.expected;
    let object = &match bucket.readable(deletion.key, deletion.version).await {
        Err(error) if expected.etags.is_none() && *error.code() == S3ErrorCode::NoSuchKey => return Ok(None),
        object => object?,
    };
    let bucket = &object.bucket;
    for attempt in 0..ATTEMPTS_MAX {
        let mut change = bucket.change(None, Vec::new());
        // The masters find a version themselves, and add a marker even if the key does not exist.
        let is_blind = attempt == 0 && object.has_versions() && !expected.is_conditional();
        if !is_blind {
            let found = match (Box::pin(find(object, expected)).await?, expected.etags) {
                (Some(found), _) => found,
                (None, Some(_)) => return Err(Box::pin(object.missing()).await),
                (None, None) => return bucket.require().await.map(|_| None),
            };
            let changes = match object.is_directory() {
                true => unmarking(request, object, &found),
                false => Vec::new(),
            };
            change = bucket
                .change(Some(expected.check(&found)?), changes)
                .if_unchanged(&found);
        }
        let error = match Box::pin(apply(request, object, change)).await {
            // The answer to a command has no attributes, so it lacks the id of an imported marker.
            Ok(marker) => {
                return remove_empty_parents(object)
                    .await
                    .map(|()| marker.map(|own| deletion.version.unwrap_or(own)));
            }
            Err(error) => error,
        };
        match error.code() {
            // A change of tags can replace the file of an object, so a deletion that finds another file must start again.
            ErrorCode::NotFound | ErrorCode::NotDirectory | ErrorCode::PreconditionFailed => {}
            ErrorCode::Conflict if object.version.is_none() => {}
            // An old version must become current, and empty directories may have taken its place.
            ErrorCode::Conflict if attempt == 0 => Box::pin(clear(object)).await?,
            // A key that cannot have versions is usually just absent.
            ErrorCode::InvalidPath | ErrorCode::ReadOnly if is_blind => {}
            // Only the marker for a missing key needs room. It would hide nothing, so the deletion succeeds without it.
            ErrorCode::QuotaExceeded if is_blind => {}
            _ => return Err(from_cluster(error)),
        }
        bucket.require().await?;
    }
    Err(errors::contended())
}

/// Returns the changes after which the directory `found` is no longer an object.
fn unmarking(request: &Verified, object: &Object, found: &Metadata) -> Vec<AttributeChange> {
    let bypass = VersionChange::Retention {
        retention: None,
        bypass_governance: true,
    };
    let needs_bypass = versions::info(found).retention.is_some() && request.bypasses_governance(&object.key);
    attributes::replacing(found, Vec::from_iter(needs_bypass.then(|| bypass.into())))
}

async fn find(object: &Object, expected: &Expected<'_>) -> S3Result<Option<Metadata>> {
    match object.version {
        Some(id) => object.find_version(Some(id)).await,
        // A directory's marker and a modification time can change without the content, so they need the revision.
        None if object.is_directory() || expected.modified.is_some() => object.inspect().await,
        None => object.find().await,
    }
}

/// Sends the command that deletes `object`, and returns the id of the delete marker concerned.
async fn apply(request: &Verified, object: &Object, change: ChangeOptions) -> Result<Option<NamedId>, Error> {
    let (names, path) = (object.bucket.names(), &object.path);
    let concerned = match object.version {
        Some(id) if request.bypasses_governance(&object.key) => {
            names.delete_version(path, id, Governance::Bypass, change).await?
        }
        Some(id) => names.delete_version(path, id, Governance::Respect, change).await?,
        None if object.has_versions() => {
            let uses_trash = matches!(request.gateway.removal, Removal::ToTrash);
            names.add_delete_marker(path, uses_trash, change).await?
        }
        None if object.is_directory() => Box::pin(object.change_marker(change)).await?,
        None => return request.gateway.removal.apply(object, change).await.map(|()| None),
    };
    let version = versions::info(&concerned);
    Ok(version.is_marker.then(|| NamedId::Own(version.id())))
}

/// Removes the directory at the path of `object`, if it holds no object.
async fn clear(Object { bucket, path, .. }: &Object) -> S3Result {
    if let Some(directory) = bucket.directory(path).await? {
        let removed = empty_directories::remove(bucket, path, directory, WithSettings::Keep).await;
        removed.map_err(from_cluster)?;
    }
    Ok(())
}

async fn remove_empty_parents(object: &Object) -> S3Result {
    // A directory that has lost its marker is like one that has lost a file.
    let removed = match object.is_directory() {
        true => &store::child(&object.path, "marker")?,
        false => &object.path,
    };
    if let Err(error) = object.bucket.remove_empty_parents(removed).await {
        tracing::warn!(%error, "failed to remove the empty parent directories of a deleted object");
    }
    Ok(())
}

/// An object in the document of DeleteObjects.
struct Listed {
    key: String,
    version_id: Option<String>,
    etag: Option<String>,
    size: Option<i64>,
    modified: Option<Timestamp>,
}

impl Listed {
    fn parse(object: &Element) -> S3Result<Self> {
        object.allow_only(&["Key", "VersionId", "ETag", "Size", "LastModifiedTime"])?;
        let time = |time: &Element| {
            date(time.text()?.trim_ascii()).ok_or_else(|| malformed("a LastModifiedTime is not a date"))
        };
        Ok(Self {
            key: object.required("Key")?.text()?.to_owned(),
            version_id: object.word("VersionId")?.map(str::to_owned),
            etag: object.etag()?.map(str::to_owned),
            size: object.value("Size")?,
            modified: object.optional("LastModifiedTime")?.map(time).transpose()?,
        })
    }
}

/// Deletes the objects that the document of `request` names, and reports the outcome for each.
pub(crate) async fn delete_many(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let document = payload::required_document(request, "Delete").await?;
    let is_quiet = match document.value::<String>("Quiet")?.as_deref() {
        Some("true" | "1") => true,
        Some("false" | "0") | None => false,
        Some(_) => return Err(malformed("Quiet must be true or false")),
    };
    let listed = document
        .all("Object")
        .map(Listed::parse)
        .collect::<S3Result<Vec<_>>>()?;
    if !(1..=KEYS_MAX).contains(&listed.len()) {
        return Err(s3_error!(
            MalformedXML,
            "A delete request must list between 1 and {KEYS_MAX} keys."
        ));
    }
    request.locate_bucket()?.require().await?;
    let mut outcomes: Vec<_> = stream::iter(listed)
        .map(|named| async move { (delete_named(request, &named).await, named) })
        .buffered(IN_FLIGHT)
        .collect()
        .await;
    // A delete marker stays while the version below it collides with another key. The same request may have deleted either since.
    for (outcome, named) in &mut outcomes {
        if matches!(outcome, Err(error) if *error.code() == S3ErrorCode::OperationAborted) {
            *outcome = Box::pin(delete_named(request, named)).await;
        }
    }
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (outcome, Listed { key, version_id, .. }) in outcomes {
        match outcome {
            Ok(_) if is_quiet => {}
            Ok(marker) => deleted.push(
                Xml::default()
                    .optional("DeleteMarker", marker.map(|_| true))
                    .optional("DeleteMarkerVersionId", marker)
                    .text("Key", key)
                    .optional("VersionId", version_id),
            ),
            Err(error) => {
                let described = Xml::default()
                    .text("Code", error.code().as_str())
                    .text("Key", key)
                    .optional("Message", error.message());
                errors.push(described.optional("VersionId", version_id));
            }
        }
    }
    let result = Xml::default().children("Deleted", deleted).children("Error", errors);
    Ok(response::xml(&result.into_root("DeleteResult"), HeaderMap::new()))
}

async fn delete_named(request: &Verified, named: &Listed) -> S3Result<Option<NamedId>> {
    if named.key.is_empty() {
        return Err(s3_error!(UserKeyMustBeSpecified, "A key cannot be empty."));
    }
    let rights = request.rights();
    let (key, version) = (named.key.as_str(), versions::parse_id(named.version_id.as_deref())?);
    let check = |action| rights.check_object(action, key, version);
    check(Action::DeleteObject)?;
    let expected = Expected {
        etags: named.etag.as_deref(),
        size: named.size,
        modified: named.modified.clone(),
    };
    if expected.is_conditional() {
        check(Action::GetObject)?;
    }
    delete(request, request.locate_bucket()?, &Deletion { key, version, expected }).await
}
