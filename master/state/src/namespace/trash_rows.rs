//! The rows of the trash. Like `entries`, this knows nothing of rights or old versions. Commands use `trash`, which adds those rules.

use std::cmp::Reverse;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::AuditAction;
use gabion_protocol::path::FsPath;

use super::totals::Weight;
use super::{audit, unlinked};
use crate::store::key::{
    self, Inode, TrashKey, TrashPath, TrashPathKey, TrashRecord, TrashTerms, TrashTermsKey, TrashTotal, TrashTotalKey,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// Returns how long removals can be undone.
pub(crate) fn terms(rows: &dyn Rows) -> Result<TrashTerms, RowsError> {
    Ok(key::get(rows, &TrashTermsKey)?.unwrap_or_default())
}

/// Returns what the trash holds in all.
pub(crate) fn total(rows: &dyn Rows) -> Result<TrashTotal, RowsError> {
    Ok(key::get(rows, &TrashTotalKey)?.unwrap_or_default())
}

/// Adds an inode to the trash, which has just lost its only name `path`.
pub(crate) fn insert(
    tx: &mut Tx<'_>,
    path: &FsPath,
    (ino, inode): (Ino, Inode),
    weight: Weight,
    wall_ms: i64,
) -> Result<(), RowsError> {
    let kept = TrashRecord {
        path: path.clone(),
        removed: tx.moment(),
        removed_ms: wall_ms,
        deadline: tx.now().plus(terms(tx.rows())?.keep_ms),
        origin: None,
    };
    unlinked::put(tx, ino, inode, kept.deadline);
    tx.put(&path_key(&kept), &TrashPath { ino });
    tx.put(&TrashKey(ino), &kept);
    count(tx, weight, u64::wrapping_add)?;
    audit::record(tx, AuditAction::Trash, (path, None), weight)
}

/// Returns the key of a removal in the index by path.
pub(crate) fn path_key(kept: &TrashRecord) -> TrashPathKey {
    TrashPathKey {
        path: kept.path.clone(),
        removed: Reverse(kept.removed),
    }
}

/// Adds the weight of a removal to the totals of the trash, or subtracts it, as `change` does. The holes of files
/// count, so that the sum may wrap around; later subtractions bring it back.
pub(super) fn count(tx: &mut Tx<'_>, weight: Weight, change: fn(u64, u64) -> u64) -> Result<(), RowsError> {
    let mut total = total(tx.rows())?;
    total.entries = change(total.entries, 1);
    total.files = change(total.files, weight.files);
    total.directories = change(total.directories, weight.directories);
    total.bytes = change(total.bytes, weight.bytes);
    tx.set(&TrashTotalKey, (total != TrashTotal::default()).then_some(&total));
    Ok(())
}

/// Subtracts what was taken out of a directory in the trash from its totals. That directory remains an entry.
pub(super) fn count_taken(tx: &mut Tx<'_>, weight: Weight) -> Result<(), RowsError> {
    count(tx, Weight::default(), u64::wrapping_add)?;
    count(tx, weight, u64::wrapping_sub)
}
