//! Which access settings and which keys are valid for an S3 bucket.
//!
//! A row belongs to a name in a gateway's root, so it outlasts the bucket, and no copy, snapshot or restore has it.
//!
//! Invariant: settings are current only while their directory has stayed at its path since they were stored.

use std::collections::BTreeSet;

use gabion_protocol::access::s3::{BUCKET_ID, CREATED, POLICY};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, DEPTH_MAX};
use gabion_protocol::messages::master::{S3BucketState, S3KeyId, S3Scope};

use super::s3_keys::OwnKeys;
use crate::migrate::s3_buckets::last_stamp;
use crate::store::key::{
    self, Attributes, AttributesKey, DentryKey, InodeKey, Key as _, Parent, S3Bucket, S3BucketKey, S3RootKey,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// An identity that no bucket has **[format]**.
const NO_BUCKET: &[u8] = b"none";

/// Returns the row of the bucket `name` in the gateway's `root`.
pub(crate) fn row(root: Ino, name: &str) -> S3BucketKey {
    let name = name.to_owned();
    S3BucketKey { root, name }
}

/// Returns the rows of the gateway's `root`.
pub(crate) fn all(rows: &dyn Rows, root: Ino) -> Result<Vec<(S3BucketKey, S3Bucket)>, RowsError> {
    key::scan_prefix(rows, &S3BucketKey::prefix(root), usize::MAX)
}

/// Returns the revision since which `directory` has had its path. That never comes for a directory outside the tree.
fn arrival(rows: &dyn Rows, mut directory: Ino) -> Result<u64, RowsError> {
    let mut newest = 0;
    for _ in 0..=DEPTH_MAX {
        if directory == Ino::ROOT {
            return Ok(newest);
        }
        let Some(inode) = key::get(rows, &InodeKey(directory))? else {
            break;
        };
        match key::get(rows, &DentryKey::new(inode.parent.ino, &inode.parent.name))? {
            Some(entry) if entry.ino == directory => newest = newest.max(entry.since.0),
            _ => break,
        }
        directory = inode.parent.ino;
    }
    Ok(u64::MAX)
}

/// Returns whether the settings of `bucket` are current for `directory`.
pub(crate) fn is_current(rows: &dyn Rows, bucket: &S3Bucket, directory: Ino) -> Result<bool, RowsError> {
    Ok(bucket.directory == Some(directory) && arrival(rows, directory)? <= bucket.revision)
}

/// Returns the value that identifies a bucket with these `attributes`. A restore and a mirror keep it, but any other bucket has another.
pub(crate) fn identity(attributes: &Attributes) -> Option<&Vec<u8>> {
    let extended = &attributes.extended;
    extended.get(BUCKET_ID).or_else(|| extended.get(CREATED))
}

/// Returns an identity for `directory` that no other bucket has.
pub(crate) fn new_identity(tx: &Tx<'_>, directory: Ino) -> Vec<u8> {
    format!("{}-{}", directory.0, tx.moment().0).into()
}

/// Returns what a key is bound to if its `directory` has lost its name without ever having had an identity.
pub(crate) fn plain_identity(directory: Ino) -> Vec<u8> {
    directory.0.to_string().into()
}

/// Keeps the new directory `copy` from passing for the bucket whose attributes it has got.
pub(crate) fn distinguish_copy(tx: &mut Tx<'_>, copy: Ino) -> Result<(), RowsError> {
    let mut attributes = tx.get(&AttributesKey(copy))?.unwrap_or_default();
    if tx.is_upgraded() && identity(&attributes).is_some() {
        attributes.extended.insert(BUCKET_ID.to_owned(), new_identity(tx, copy));
        if attributes.bytes() > ATTRIBUTES_BYTES_MAX {
            attributes.extended.remove(BUCKET_ID);
            attributes.extended.remove(CREATED);
        }
        tx.put(&AttributesKey(copy), &attributes);
    }
    Ok(())
}

/// Returns the state of the live `directory`, which is at `place` and has these `attributes`.
pub(crate) fn state(
    rows: &dyn Rows,
    (directory, place): (Ino, &Parent),
    attributes: &Attributes,
) -> Result<S3BucketState, RowsError> {
    let bucket = key::get(rows, &row(place.ino, &place.name))?.unwrap_or_default();
    let (settings, is_current) = match &bucket.settings {
        Some(settings) => (Some(settings.clone()), is_current(rows, &bucket, directory)?),
        None => {
            let former = match attributes.extended.contains_key(POLICY) {
                true => all(rows, place.ino)?,
                false => Vec::new(),
            };
            let former = former.into_iter().map(|(_, former)| former);
            let last = former
                .filter(|former| former.directory == Some(directory))
                .max_by_key(|former| former.revision);
            match last {
                Some(last) => (last.settings, false),
                None => (None, arrival(rows, place.ino)? <= last_stamp(rows, attributes)?),
            }
        }
    };
    let closed = bucket.bound_keys.into_iter().filter(|(key, bound)| {
        // The other site numbers its own inodes.
        identity(attributes) != Some(bound) && (key.is_guest || *bound != plain_identity(directory))
    });
    Ok(S3BucketState {
        settings,
        is_current,
        closed_keys: closed.map(|(key, _)| key).collect(),
    })
}

/// Returns the keys for `name` that have no bucket, and forgets the keys that were removed.
pub(crate) fn unbound_keys(
    tx: &Tx<'_>,
    (root, name): (Ino, &str),
    bucket: &mut S3Bucket,
) -> Result<BTreeSet<S3KeyId>, RowsError> {
    let mut keys = BTreeSet::new();
    for (key, stored) in OwnKeys::at_any_path(tx.rows(), root)?.list(tx.rows(), "", usize::MAX)? {
        if matches!(&stored.key.scope, S3Scope::Bucket(own) if own == name) {
            keys.insert(S3KeyId {
                name: key,
                number: stored.number,
                is_guest: false,
            });
        }
    }
    let bound = &mut bucket.bound_keys;
    bound.retain(|key, _| key.is_guest || keys.contains(key));
    keys.retain(|key| !bound.contains_key(key));
    Ok(keys)
}

/// Keeps the keys that await a bucket from taking `directory`, which the command has restored or moved to their name.
pub(crate) fn withhold_existing(tx: &mut Tx<'_>, directory: Ino) -> Result<(), RowsError> {
    let place = tx.require(&InodeKey(directory))?.parent;
    if tx.get(&S3RootKey(place.ino))?.is_none() {
        return Ok(());
    }
    let row = row(place.ino, &place.name);
    let mut bucket = tx.get(&row)?.unwrap_or_default();
    let keys = unbound_keys(tx, (row.root, &row.name), &mut bucket)?;
    if !keys.is_empty() {
        bucket
            .bound_keys
            .extend(keys.into_iter().map(|key| (key, NO_BUCKET.to_vec())));
        tx.put(&row, &bucket);
    }
    Ok(())
}

/// Deletes the rows of the buckets in `root`, if it has had any.
pub(crate) fn forget(tx: &mut Tx<'_>, root: Ino) -> Result<(), RowsError> {
    for (row, _) in all(tx.rows(), root)? {
        tx.delete(&row);
    }
    Ok(())
}
