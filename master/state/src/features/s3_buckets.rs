//! Stores the access settings of S3 buckets, and binds keys to buckets. `access::s3_buckets` says which of them are valid.

use gabion_protocol::access::s3::{BUCKET_ID, CREATED};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::ATTRIBUTES_BYTES_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::AttributeChange;

use super::mirror_guard;
use crate::access::{protection, s3_buckets};
use crate::store::hooks::AttributeEdit;
use crate::store::key::{self, Attributes, AttributesKey, DentryKey, InodeKey, S3Bucket, S3RootKey};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most};

const UNEXPECTED: Refusal = Refusal::PreconditionFailed { found: None };

/// Applies the changes of a bucket among those of `edit`. Call this before the `new` attributes are stored.
pub(crate) fn apply(tx: &mut Tx<'_>, edit: AttributeEdit<'_>, new: &mut Attributes) -> Result<(), ApplyError> {
    for change in edit.changes {
        let AttributeChange::S3Bucket(change) = change else {
            continue;
        };
        at_most(encode(&change.settings).len(), ATTRIBUTES_BYTES_MAX)?;
        let inode = tx.require(&InodeKey(edit.ino))?;
        if !inode.is_directory() || !inode.has_name() || edit.ino == Ino::ROOT {
            return Err(UNEXPECTED.into());
        }
        // A gateway would delete versions on the sender's behalf, if a policy told it to.
        if inode.versioning().is_some() {
            protection::require_for_versions(tx, edit.ino)?;
        }
        let row = s3_buckets::row(inode.parent.ino, &inode.parent.name);
        let mut bucket = tx.get(&row)?.unwrap_or_default();
        if change
            .creator
            .as_ref()
            .is_some_and(|key| bucket.bound_keys.contains_key(key))
        {
            return Err(UNEXPECTED.into());
        }
        bucket.settings = Some(change.settings.clone());
        (bucket.directory, bucket.revision) = (Some(edit.ino), tx.moment().0);
        bind(tx, (row.root, &row.name), (edit.ino, new), &mut bucket)?;
        tx.put(&row, &bucket);
    }
    Ok(())
}

/// Binds the new keys for the bucket `name` of the gateway's `root`, if that bucket exists.
pub(super) fn bind_new_keys(tx: &mut Tx<'_>, root: Ino, name: &str) -> Result<(), RowsError> {
    let Some(entry) = tx.get(&DentryKey::new(root, name))?.filter(|entry| entry.directory) else {
        return Ok(());
    };
    let (row, directory) = (s3_buckets::row(root, name), entry.ino);
    let mut bucket = tx.get(&row)?.unwrap_or_default();
    let old = tx.get(&AttributesKey(directory))?.unwrap_or_default();
    let mut new = old.clone();
    bind(tx, (root, name), (directory, &mut new), &mut bucket)?;
    tx.put(&row, &bucket);
    if new != old {
        tx.put_attributes(directory, new);
        let mut inode = tx.require(&InodeKey(directory))?;
        tx.put_changed(directory, &mut inode);
    }
    Ok(())
}

/// Binds the keys that still await a bucket to the `directory` that the command has taken from its `place`. No gateway has used that
/// directory, so they would otherwise pass to the next one.
pub(crate) fn bind_to_departed(tx: &mut Tx<'_>, place: &DentryKey, directory: Ino) -> Result<(), RowsError> {
    if tx.get(&S3RootKey(place.parent))?.is_none() {
        return Ok(());
    }
    let row = s3_buckets::row(place.parent, &place.name);
    let mut bucket = tx.get(&row)?.unwrap_or_default();
    let keys = s3_buckets::unbound_keys(tx, (row.root, &row.name), &mut bucket)?;
    if !keys.is_empty() {
        let attributes = key::get(tx.base(), &AttributesKey(directory))?.unwrap_or_default();
        let identity = s3_buckets::identity(&attributes).cloned();
        let identity = identity.unwrap_or_else(|| s3_buckets::plain_identity(directory));
        let bound = keys.into_iter().map(|key| (key, identity.clone()));
        bucket.bound_keys.extend(bound);
        tx.put(&row, &bucket);
    }
    Ok(())
}

/// Binds the keys for the name at `place` that have no bucket to `directory`.
fn bind(
    tx: &Tx<'_>,
    place: (Ino, &str),
    (directory, attributes): (Ino, &mut Attributes),
    bucket: &mut S3Bucket,
) -> Result<(), RowsError> {
    let keys = s3_buckets::unbound_keys(tx, place, bucket)?;
    if !keys.is_empty()
        && !attributes.extended.contains_key(BUCKET_ID)
        && !mirror_guard::is_read_only(tx.rows(), directory)?
    {
        // The snapshots up to now know the bucket by the time of its creation.
        let created = attributes.extended.get(CREATED).cloned();
        let identity = created.unwrap_or_else(|| s3_buckets::new_identity(tx, directory));
        attributes.extended.insert(BUCKET_ID.to_owned(), identity);
    }
    if let Some(identity) = s3_buckets::identity(attributes) {
        let bound = keys.into_iter().map(|key| (key, identity.clone()));
        bucket.bound_keys.extend(bound);
    }
    Ok(())
}

/// Keeps the settings of the buckets current whose gateway's `root` has taken its keys along to a new path.
pub(super) fn follow_root(tx: &mut Tx<'_>, root: Ino) -> Result<(), RowsError> {
    for (row, mut bucket) in s3_buckets::all(tx.rows(), root)? {
        let entry = tx.get(&DentryKey::new(root, &row.name))?;
        if entry.is_some_and(|entry| bucket.directory == Some(entry.ino) && entry.since.0 <= bucket.revision) {
            bucket.revision = tx.moment().0;
            tx.put(&row, &bucket);
        }
    }
    Ok(())
}
