//! The index of versioned directories. Each one has a row, and so has every directory above it.
//!
//! One lookup therefore tells whether a tree contains a versioned directory, and one at the root whether the cluster does.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{RetentionMode, VERSIONS_DIRECTORY};

use super::{lookup, subdirectories};
use crate::store::key::{
    self, Deadline, DentryKey, InodeKey, Key as _, Total, TotalKey, Version, VersionedTree, VersionedTreeKey,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// Returns whether `directory` is versioned, or has a versioned directory below it.
pub(crate) fn contains_versioned(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    Ok(key::get(rows, &VersionedTreeKey(directory))?.is_some())
}

/// Returns `directory` and all directories above it.
fn way_up(rows: &dyn Rows, directory: Ino) -> Result<Vec<Ino>, RowsError> {
    Ok([vec![directory], lookup::above(rows, directory)?].concat())
}

/// Adds `count` versioned directories to the rows from `directory` upwards, or subtracts them, as `change` does.
pub(crate) fn count(tx: &mut Tx<'_>, directory: Ino, count: u64, change: fn(u64, u64) -> u64) -> Result<(), RowsError> {
    for row in way_up(tx.rows(), directory)?.into_iter().map(VersionedTreeKey) {
        let mut tree = tx.get(&row)?.unwrap_or_default();
        tree.directories = change(tree.directories, count);
        tx.set(&row, (tree.directories > 0).then_some(&tree));
    }
    Ok(())
}

/// Updates the index after `parent` has gained or lost the subdirectory `moved`.
pub(crate) fn count_tree(
    tx: &mut Tx<'_>,
    parent: Ino,
    moved: Ino,
    change: fn(u64, u64) -> u64,
) -> Result<(), RowsError> {
    match tx.get(&VersionedTreeKey(moved))? {
        Some(tree) => count(tx, parent, tree.directories, change),
        None => Ok(()),
    }
}

/// Records the retention of a version below the versioned `directory`, for [`compliance_until`].
pub(crate) fn note_retention(tx: &mut Tx<'_>, directory: Ino, version: &Version) -> Result<(), RowsError> {
    if let Some((RetentionMode::Compliance, until)) = version.retention {
        let mut tree = tx.require(&VersionedTreeKey(directory))?;
        tree.compliance_until = Some(tree.compliance_until.unwrap_or(until).extended_to(until));
        tx.put(&VersionedTreeKey(directory), &tree);
    }
    Ok(())
}

/// Returns the rows of the index at or below `directory`.
fn within(rows: &dyn Rows, directory: Ino) -> Result<Vec<(Ino, VersionedTree)>, RowsError> {
    let row = |ino| key::get(rows, &VersionedTreeKey(ino));
    let mut found = Vec::new();
    if row(directory)?.is_none() {
        return Ok(found);
    }
    // Versioned directories are never nested.
    let is_above = |ino| Ok(row(ino)?.is_some() && key::require(rows, &InodeKey(ino))?.versioning().is_none());
    let in_cluster = row(Ino::ROOT)?.unwrap_or_default().directories as usize;
    if let Some(tree) = subdirectories::search(rows, directory, in_cluster, is_above)? {
        for ino in tree {
            found.extend(row(ino)?.map(|tree| (ino, tree)));
        }
        return Ok(found);
    }
    for (VersionedTreeKey(ino), tree) in key::scan_prefix(rows, VersionedTreeKey::ALL, usize::MAX)? {
        if key::require(rows, &InodeKey(ino))?.versioning().is_some() && way_up(rows, ino)?.contains(&directory) {
            found.push((ino, tree));
        }
    }
    Ok(found)
}

/// Returns a deadline after which the versioned directories at or below `directory` retain nothing in compliance mode.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn compliance_until(rows: &dyn Rows, directory: Ino) -> Result<Option<Deadline>, RowsError> {
    let deadlines = within(rows, directory)?
        .into_iter()
        .filter_map(|(_, tree)| tree.compliance_until);
    Ok(deadlines.reduce(Deadline::extended_to))
}

/// Returns the versioned directories at or below `directory` that have old versions, each with the total of its archive.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn archives_within(rows: &dyn Rows, directory: Ino) -> Result<Vec<(Ino, Total)>, RowsError> {
    let mut found = Vec::new();
    for (ino, _) in within(rows, directory)? {
        if key::require(rows, &InodeKey(ino))?.versioning().is_some()
            && let Some(archive) = key::get(rows, &DentryKey::new(ino, VERSIONS_DIRECTORY))?
        {
            found.push((ino, key::require(rows, &TotalKey(archive.ino))?));
        }
    }
    Ok(found)
}
