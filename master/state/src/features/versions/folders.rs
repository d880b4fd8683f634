//! The locks of *folders*, which are the directories that stand for S3 keys with a slash at the end.
//!
//! A folder has only the null version, and the archive cannot keep it. Its lock therefore forbids every change that would
//! supersede it. The lock says nothing about the entries of the directory.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{AttributeChange, VersionChange};

use super::retention;
use crate::history::slot::Slot;
use crate::migrate::levels::Added;
use crate::store::key::{self, Attributes, DentryKey, InodeKey, Key as _};
use crate::store::reply::VersionRefusal;
use crate::store::tx::{ApplyError, Tx};

/// The attribute that makes a directory a folder.
pub(crate) const MARKER: &str = "s3.directory";

pub(crate) fn can_be_locked(tx: &Tx<'_>) -> bool {
    !tx.predates(Added::FolderLocks)
}

/// Returns whether a directory with these `attributes` is a folder that can be locked.
pub(crate) fn is_marked(tx: &Tx<'_>, attributes: &Attributes) -> bool {
    can_be_locked(tx) && attributes.extended.contains_key(MARKER)
}

/// Returns whether `changes` remove the marker, and do not set it again.
pub(crate) fn is_unmarked_by(changes: &[AttributeChange]) -> bool {
    let last = changes.iter().rev().find(|change| {
        matches!(change, AttributeChange::Set { name, .. } | AttributeChange::Remove { name } if name == MARKER)
    });
    matches!(last, Some(AttributeChange::Remove { .. }))
}

/// Refuses `changes`, which replace the metadata or remove the marker of `folder`, if it is locked.
pub(super) fn before_replacement(tx: &mut Tx<'_>, folder: Ino, changes: &[AttributeChange]) -> Result<(), ApplyError> {
    let mut inode = tx.require(&InodeKey(folder))?;
    if let Some(version) = inode.stored_version()
        && let Some(slot) = Slot::of_names(tx.rows(), inode.names())?
    {
        let bypass = VersionChange::Retention {
            retention: None,
            bypass_governance: true,
        };
        retention::check_unlocked(tx, &slot, &version, changes.contains(&bypass.into()))?;
        inode.versions = None;
        tx.put_changed(folder, &mut inode);
    }
    Ok(())
}

/// Refuses the command if the tree `top` contains a locked folder or is too large to search.
pub(super) fn refuse_locked_in(tx: &Tx<'_>, top: Ino) -> Result<(), ApplyError> {
    if !can_be_locked(tx) {
        return Ok(());
    }
    let (mut pending, mut budget) = (vec![top], BATCH_ROWS_MAX);
    while let Some(directory) = pending.pop() {
        if let Some(version) = tx.require(&InodeKey(directory))?.stored_version() {
            retention::refuse_any_lock(tx, &version)?;
        }
        let below = key::scan_prefix::<DentryKey>(tx.rows(), &DentryKey::prefix(directory), budget + 1)?;
        budget = budget.checked_sub(below.len()).ok_or(VersionRefusal::WholeTree)?;
        pending.extend(
            below
                .into_iter()
                .filter(|(_, dentry)| dentry.directory)
                .map(|(_, dentry)| dentry.ino),
        );
    }
    Ok(())
}
