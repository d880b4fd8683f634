//! DeleteObject and DeleteObjects.

use futures_util::{StreamExt as _, stream};
use gabion_client::{AttributeFilter, ChangeOptions, Error, ErrorCode, Metadata, Precondition, objects};
use gabion_protocol::messages::master::EditAction;
use s3s::dto::{self, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETag, ObjectIdentifier};
use s3s::{S3ErrorCode, S3Result, s3_error};

use crate::access::acl::{self, Acl, Place};
use crate::access::policy::{Action, Target};
use crate::access::records;
use crate::access::rights::Rights;
use crate::errors::{self, from_cluster};
use crate::http::headers::header;
use crate::objects::{attributes, conditions};
use crate::pipeline::verified::Verified;
use crate::store::object_changes::has_other_names;
use crate::store::{self, ATTEMPTS_MAX, Object, Store};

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
    /// Removes the file `found`, which is `object`, under the conditions in `change`. If `found` was read with its revision, its link
    /// count and the record of its ACL, a public ACL is withdrawn in the same step. Otherwise it would be valid again when the file
    /// returns from the trash or from another hard link.
    pub(crate) async fn apply(self, object: &Object, found: &Metadata, change: ChangeOptions) -> Result<(), Error> {
        let Object { bucket, path, .. } = object;
        if Box::pin(self.leaves_public_file(object, found)).await? {
            let withdrawal = store::change(change.precondition, acl::withdrawal(true)).if_unchanged(found);
            let action = match self {
                Self::ToTrash => EditAction::MoveToTrash,
                Self::ForGood => EditAction::Remove,
            };
            let edits = [
                (path, EditAction::Update, withdrawal),
                (path, action, ChangeOptions::default()),
            ];
            match objects::edit_together(&bucket.client, edits).await {
                // Masters whose disks are full refuse changes of attributes, but deletion must still work.
                Err(error) if error.code() == ErrorCode::NoSpace => {}
                removed => return removed,
            }
        }
        match self {
            Self::ToTrash => bucket.names().move_to_trash(path, change).await,
            Self::ForGood => bucket.names().delete(path, change).await,
        }
    }

    /// Whether the file `found` outlives this removal, with a public ACL that belongs to `object` alone.
    async fn leaves_public_file(self, object: &Object, found: &Metadata) -> Result<bool, Error> {
        if !found.has_revision() || Acl::claimed_by(found) == Acl::Private {
            return Ok(false);
        }
        if !has_other_names(found) {
            return Ok(matches!(self, Self::ToTrash));
        }
        let bucket = object
            .bucket
            .names()
            .stat(&object.bucket.path, AttributeFilter::None)
            .await?;
        let acl = Place::new(bucket.entry.ino, &object.key).acl_of(found);
        Ok(acl == Acl::PublicRead && records::find(found, acl::ATTRIBUTE).is_some())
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
    let mut attempts = 0..ATTEMPTS_MAX;
    loop {
        attempts.next().ok_or_else(errors::contended)?;
        let mut found = object.find().await?;
        if object.is_directory() || found.as_ref().map(Acl::claimed_by) == Some(Acl::PublicRead) {
            found = Box::pin(object.inspect()).await?;
        }
        let found = match (found, etags) {
            (Some(found), _) => found,
            (None, Some(_)) => return Err(bucket.lacks(key).await),
            (None, None) => return bucket.require().await.map(drop),
        };
        let precondition = match etags.filter(|etags| *etags != "*") {
            Some(etags) => conditions::if_match(&found, etags)?,
            None => Precondition::Inode(found.entry.ino),
        };
        // A change of tags can replace the file of an object, so a deletion that finds another file must start again.
        if Box::pin(try_delete(object, &found, precondition, removal)).await? {
            break;
        }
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

/// Deletes the object `found`. Returns `false` if another client has changed it first.
async fn try_delete(object: &Object, found: &Metadata, precondition: Precondition, removal: Removal) -> S3Result<bool> {
    let (names, path) = (object.bucket.names(), &object.path);
    let change = |changes| store::change(Some(precondition), changes);
    let deleted = if object.is_directory() {
        let change = change(attributes::replacing(found, Vec::new())).if_unchanged(found);
        names.update(path, change).await.map(drop)
    } else {
        removal.apply(object, found, change(Vec::new())).await
    };
    Ok(store::unless_outdated(deleted).map_err(from_cluster)?.is_some())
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
