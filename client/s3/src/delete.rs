//! DeleteObject and DeleteObjects.

use futures_util::{StreamExt as _, stream};
use gabion_client::{At, ChangeOptions, Error, FsPath, Precondition, objects};
use s3s::dto::{self, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETag, ObjectIdentifier};
use s3s::{S3ErrorCode, S3Result, s3_error};

use crate::errors::from_cluster;
use crate::headers::header;
use crate::policy::{Action, Target};
use crate::rights::Rights;
use crate::store::{self, Object, Store};
use crate::verified::Verified;
use crate::{attributes, conditions};

/// The most keys in one request, as in S3.
const KEYS_MAX: usize = 1000;
/// Keys of one request that are deleted at the same time, so that they share entries of the masters' log.
const IN_FLIGHT: usize = 32;

/// Where deleted objects go.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Removal {
    ToTrash,
    ForGood,
}

impl Removal {
    /// Removes the file `path`.
    pub(crate) async fn apply(self, names: &At, path: &FsPath, change: ChangeOptions) -> Result<(), Error> {
        match self {
            Self::ToTrash => names.move_to_trash(path, change).await,
            Self::ForGood => names.delete(path, change).await,
        }
    }
}

/// Deletes the object that `request` is for, if its `If-Match` header allows that.
pub(crate) async fn delete_object(
    store: &Store,
    (bucket, key): (&str, &str),
    request: &Verified,
    removal: Removal,
) -> S3Result {
    delete(store, bucket, key, header(&request.headers, "if-match"), removal).await
}

/// Deletes the object `key`, and the directories that become empty by that. With `etags` it must exist and match them;
/// otherwise a missing key is no error.
async fn delete(store: &Store, bucket: &str, key: &str, etags: Option<&str>, removal: Removal) -> S3Result {
    let etags = etags.filter(|etags| !etags.is_empty());
    let object = &match store.readable(bucket, key).await {
        Err(error) if etags.is_none() && *error.code() == S3ErrorCode::NoSuchKey => return Ok(()),
        object => object?,
    };
    let Object { bucket, path, .. } = object;
    let found = match etags {
        Some(_) => object.require().await?,
        None => match object.find().await? {
            Some(found) => found,
            None => return bucket.require().await.map(drop),
        },
    };
    let condition = etags
        .filter(|etags| *etags != "*")
        .map(|etags| conditions::if_match(&found, etags))
        .transpose()?;
    let mut change = store::change(condition.or(Some(Precondition::Inode(found.entry.ino))), Vec::new());
    let deleted = match object.is_directory() {
        true => {
            change.attributes.changes = attributes::replacing(&found, Vec::new());
            bucket.names().update(path, change).await.map(drop)
        }
        false => removal.apply(&bucket.names(), path, change).await,
    };
    match condition {
        Some(_) => deleted.map_err(from_cluster)?,
        None => store::unless_superseded(deleted)?,
    }
    // A directory that has lost its marker is like one that has lost a file.
    let removed = if object.is_directory() {
        &store::child(path, "marker")?
    } else {
        path
    };
    if let Err(error) = objects::remove_empty_parents(&bucket.client, &bucket.path, removed).await {
        tracing::warn!(%error, "failed to remove the empty parent directories of a deleted object");
    }
    Ok(())
}

/// Deletes the objects that `input` names, and returns the outcome for each.
pub(crate) async fn delete_many(
    store: &Store,
    input: DeleteObjectsInput,
    rights: &Rights,
    removal: Removal,
) -> S3Result<DeleteObjectsOutput> {
    if !(1..=KEYS_MAX).contains(&input.delete.objects.len()) {
        return Err(s3_error!(
            MalformedXML,
            "A delete request must list between 1 and {KEYS_MAX} keys."
        ));
    }
    store.bucket(&input.bucket)?.require().await?;
    let mut outcomes = stream::iter(input.delete.objects)
        .map(|named| async move { (delete_named(store, rights, &named, removal).await, named) })
        .buffered(IN_FLIGHT);
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    while let Some((outcome, ObjectIdentifier { key, version_id, .. })) = outcomes.next().await {
        match outcome {
            Ok(()) => deleted.push(DeletedObject {
                key: Some(key),
                version_id,
                ..Default::default()
            }),
            Err(error) => errors.push(dto::Error {
                key: Some(key),
                version_id,
                code: Some(error.code().as_str().to_owned()),
                message: error.message().map(str::to_owned),
            }),
        }
    }
    Ok(DeleteObjectsOutput {
        deleted: (input.delete.quiet != Some(true)).then_some(deleted),
        errors: Some(errors),
        ..Default::default()
    })
}

async fn delete_named(store: &Store, rights: &Rights, named: &ObjectIdentifier, removal: Removal) -> S3Result {
    if !matches!(named.version_id.as_deref(), None | Some("" | "null"))
        || named.size.is_some()
        || named.last_modified_time.is_some()
    {
        return Err(s3_error!(
            NotImplemented,
            "Specifying a version ID, size or modification time in a delete request is not supported."
        ));
    }
    if named.key.is_empty() {
        return Err(s3_error!(InvalidArgument, "A key cannot be empty."));
    }
    let check = |action| rights.check(action, Target::Object(&named.key));
    check(Action::DeleteObject)?;
    // These are the further actions that DeleteObject needs for the same request.
    if named.version_id.as_deref().is_some_and(|id| !id.is_empty()) {
        check(Action::DeleteObjectVersion)?;
    }
    if named.e_tag.is_some() {
        check(Action::GetObject)?;
    }
    delete(
        store,
        &rights.bucket,
        &named.key,
        named.e_tag.as_ref().map(ETag::value),
        removal,
    )
    .await
}
