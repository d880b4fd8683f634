//! Changes the attributes of an existing object.
//!
//! Attributes belong to an inode, but each hard link is an object of its own. A file that has other names is therefore replaced by a
//! copy, which shares its chunks.

use gabion_client::{AttributeChange, ChangeOptions, Error, Ino, Metadata, Precondition};
use gabion_protocol::permissions::{ACCESS_ACL, WINDOWS_ACL};
use s3s::{S3Result, s3_error};

use crate::access::acl::{self, Acl, Place};
use crate::access::records;
use crate::errors::{self, from_cluster};
use crate::objects::attributes::{self, METADATA_GENERATION};
use crate::objects::imported::SOURCE;
use crate::objects::versions;
use crate::settings::Stored;
use crate::store::{self, ATTEMPTS_MAX, Object};

/// Returns the place for which a public ACL of `object` is valid.
async fn place(object: &Object) -> S3Result<Place> {
    let stored = Stored::read(&object.bucket).await?;
    Ok(Place::new(stored.directory(), &object.key))
}

/// Returns the attributes that give this `generation` of a private `object` this `acl`. A new object has the generation 0.
pub(crate) async fn initial_acl(object: &Object, generation: u32, acl: Acl) -> S3Result<Vec<AttributeChange>> {
    match acl {
        Acl::Private => Ok(Vec::new()),
        Acl::PublicRead => Ok(place(object).await?.publish(generation)),
    }
}

/// Replaces the ACL of `object`. Fails if there is no such object.
pub(crate) async fn set_acl(object: &Object, acl: Acl) -> S3Result<Metadata> {
    if acl == Acl::PublicRead && object.version.is_some() && versions::info(&object.require().await?).is_old {
        return Err(s3_error!(
            NotImplemented,
            "An old version cannot have a public ACL. Use a bucket policy."
        ));
    }
    let place = place(object).await?;
    let changes = |generation| match acl {
        Acl::Private => acl::withdrawal(),
        Acl::PublicRead => place.publish(generation),
    };
    update(object, changes).await
}

/// Applies the `changes` for its generation to `object`, and to no other name of its file. Fails if there is no such object.
pub(crate) async fn update(object: &Object, changes: impl Fn(u32) -> Vec<AttributeChange>) -> S3Result<Metadata> {
    for _ in 0..ATTEMPTS_MAX {
        let found = object.require_inspected().await?;
        let changed = if has_other_names(&found) {
            let place = place(object).await?;
            Box::pin(separate(object, &found, &place, &changes(0))).await
        } else {
            // A link or a write that is made meanwhile counts as made after the changes.
            let same = Some(Precondition::Inode(found.entry.ino));
            let change = object.bucket.change(same, changes(found.generation));
            match object.version {
                Some(id) => object.bucket.names().update_version(&object.path, id, change).await,
                None => object.bucket.names().update(&object.path, change).await,
            }
        };
        if let Some(mut changed) = store::unless_outdated(changed).map_err(from_cluster)? {
            // The answer to a command has no attributes, and the response needs this one for the id.
            let source = found.attributes.extended.into_iter().filter(|(name, _)| name == SOURCE);
            changed.attributes.extended.extend(source);
            return Ok(changed);
        }
        object.bucket.require().await?;
    }
    Err(errors::contended())
}

/// Replaces the hard link `found` at `place` with a file of its own, and applies `changes` to that file.
async fn separate(
    object: &Object,
    found: &Metadata,
    place: &Place,
    changes: &[AttributeChange],
) -> Result<Metadata, Error> {
    let mut all = inherited(found);
    if place.acl_of(found, &object.bucket.stamps) == Acl::PublicRead {
        all.extend(place.publish(0));
    }
    all.extend_from_slice(changes);
    replace_by_copy(object, found, all, found.entry.modified_ms).await
}

/// Returns whether the inspected object `found` is one of several hard links.
pub(crate) fn has_other_names(found: &Metadata) -> bool {
    found.entry.is_file() && found.posix.is_some_and(|posix| posix.links > 1)
}

/// Returns the changes that give a copy the attributes of `found`, except for its S3 ACL.
fn inherited(found: &Metadata) -> Vec<AttributeChange> {
    let acl_names = records::names(acl::ATTRIBUTE);
    attributes::copied(found, |name| {
        !name.contains('\0') && name != METADATA_GENERATION && !acl_names.iter().any(|other| other == name)
    })
}

/// Replaces the inspected object `found` with a copy that has its permissions and the attributes `changes`, unless it has changed
/// since it was read.
pub(crate) async fn replace_by_copy(
    object: &Object,
    found: &Metadata,
    mut changes: Vec<AttributeChange>,
    modified_ms: i64,
) -> Result<Metadata, Error> {
    let Object { bucket, path, .. } = object;
    let (names, staged) = (bucket.names(), bucket.new_staging_path().await?);
    let stamps = records::stamps_among(&changes);
    changes.extend(attributes::copied(found, |name| {
        [ACCESS_ACL, WINDOWS_ACL].contains(&name)
    }));
    changes.push(AttributeChange::Owner {
        owner: Some(found.attributes.owner.clone()),
        group: Some(found.attributes.group.clone()),
    });
    let copy = store::copy_change(found, changes);
    gabion_client::verbatim(bucket.client.copy_version(path, found, &staged, copy)).await?;
    let same = Some(Precondition::Version(found.version()));
    let mut change = bucket.change(same, stamps).if_unchanged(found);
    change.attributes.modified_ms = Some(modified_ms);
    let moved = names.move_over(&staged, Ino::ROOT, path, change).await;
    if moved.is_err()
        && let Err(error) = store::optional(names.discard(&staged, ChangeOptions::default()).await)
    {
        tracing::warn!(%error, "cannot delete the temporary copy of an object");
    }
    moved
}
