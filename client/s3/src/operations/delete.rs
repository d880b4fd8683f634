//! DeleteObject and DeleteObjects.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use gabion_client::{Metadata, Precondition};
use hyper::{HeaderMap, StatusCode};
use s3s::dto::{Delete, ETag, ObjectIdentifier};
use s3s::{HttpResponse, S3ErrorCode, S3Result, s3_error};

use crate::access::policy::{Action, Target};
use crate::documents::xml_output::Xml;
use crate::errors::{self, from_cluster};
use crate::http::response;
use crate::objects::conditions::Expected;
use crate::objects::{attributes, payload};
use crate::pipeline::verified::Verified;
use crate::store::removal::Removal;
use crate::store::{self, ATTEMPTS_MAX, Bucket, Object};

/// The most keys in one request, as in S3.
const KEYS_MAX: usize = 1000;
/// Keys of one request that are deleted at the same time, so that they share entries of the masters' log.
const IN_FLIGHT: usize = 32;

/// Deletes the object that `request` is for, if its conditions hold.
pub(crate) async fn delete_object(request: &Verified) -> S3Result<HttpResponse> {
    let (expected, removal) = (&Expected::of_headers(&request.headers)?, request.gateway.removal);
    let delete = |bucket| Box::pin(delete(bucket, &request.key, expected, removal));
    request.optimistically(request.locate_bucket()?, delete).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// Deletes the object `key`, and the directories that become empty by that. A missing key is an error only if an ETag is
/// `expected`.
async fn delete(bucket: Bucket, key: &str, expected: &Expected<'_>, removal: Removal) -> S3Result {
    let etags = expected.etags;
    let object = &match bucket.readable(key).await {
        Err(error) if etags.is_none() && *error.code() == S3ErrorCode::NoSuchKey => return Ok(()),
        object => object?,
    };
    let Object { bucket, path, .. } = object;
    let mut attempts = 0..ATTEMPTS_MAX;
    loop {
        attempts.next().ok_or_else(errors::contended)?;
        // The modification time can change without the content, so it needs the revision too.
        let found = match object.is_directory() || expected.modified.is_some() {
            true => Box::pin(object.inspect()).await?,
            false => object.find().await?,
        };
        let found = match (found, etags) {
            (Some(found), _) => found,
            (None, Some(_)) => return Err(bucket.lacks(key).await),
            (None, None) => return bucket.require().await.map(drop),
        };
        let precondition = expected.check(&found)?;
        // A change of tags can replace the file of an object, so a deletion that finds another file must start again.
        if Box::pin(try_delete(object, &found, precondition, removal)).await? {
            break;
        }
        bucket.require().await?;
    }
    // A directory that has lost its marker is like one that has lost a file.
    let removed = if object.is_directory() {
        &store::child(path, "marker")?
    } else {
        path
    };
    if let Err(error) = bucket.remove_empty_parents(removed).await {
        tracing::warn!(%error, "failed to remove the empty parent directories of a deleted object");
    }
    Ok(())
}

/// Deletes the object `found`. Returns `false` if another client has changed it first.
async fn try_delete(object: &Object, found: &Metadata, precondition: Precondition, removal: Removal) -> S3Result<bool> {
    let (names, path) = (object.bucket.names(), &object.path);
    let change = |changes| object.bucket.change(Some(precondition), changes).if_unchanged(found);
    let deleted = if object.is_directory() {
        names
            .update(path, change(attributes::replacing(found, Vec::new())))
            .await
            .map(drop)
    } else {
        removal.apply(object, change(Vec::new())).await
    };
    Ok(store::unless_outdated(deleted).map_err(from_cluster)?.is_some())
}

/// Deletes the objects that the document of `request` names, and reports the outcome for each.
pub(crate) async fn delete_many(request: &Arc<Verified>) -> S3Result<HttpResponse> {
    let input: Delete = payload::required_document(request).await?;
    if !(1..=KEYS_MAX).contains(&input.objects.len()) {
        return Err(s3_error!(
            MalformedXML,
            "A delete request must list between 1 and {KEYS_MAX} keys."
        ));
    }
    request.locate_bucket()?.require().await?;
    let mut outcomes = stream::iter(input.objects)
        .map(|named| async move { (delete_named(request, &named).await, named) })
        .buffered(IN_FLIGHT);
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    while let Some((outcome, ObjectIdentifier { key, version_id, .. })) = outcomes.next().await {
        match outcome {
            Ok(()) if input.quiet == Some(true) => {}
            Ok(()) => deleted.push(Xml::default().text("Key", key).optional("VersionId", version_id)),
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

async fn delete_named(request: &Verified, named: &ObjectIdentifier) -> S3Result {
    if !matches!(named.version_id.as_deref(), None | Some("" | "null")) {
        return Err(s3_error!(
            NotImplemented,
            "Specifying a version ID in a delete request is not supported."
        ));
    }
    if named.key.is_empty() {
        return Err(s3_error!(UserKeyMustBeSpecified, "A key cannot be empty."));
    }
    let rights = request.rights();
    let check = |action| rights.check(action, Target::Object(&named.key));
    check(Action::DeleteObject)?;
    // These are the further actions that DeleteObject needs for the same request.
    if named.version_id.as_deref().is_some_and(|id| !id.is_empty()) {
        check(Action::DeleteObjectVersion)?;
    }
    let expected = Expected {
        etags: named.e_tag.as_ref().map(ETag::value).filter(|etag| !etag.is_empty()),
        size: named.size,
        modified: named.last_modified_time.clone(),
    };
    if expected.is_conditional() {
        check(Action::GetObject)?;
    }
    delete(request.locate_bucket()?, &named.key, &expected, request.gateway.removal).await
}
