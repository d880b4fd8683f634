//! Decides whether a draft may be superseded without being kept, and ends it when its writer closes the file.
//!
//! Invariant: the bytes that were written to a draft stay locked until its retention ends, in this version or in a later one.

use std::collections::BTreeSet;

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::limits::COPY_EXTENTS_MAX;
use gabion_protocol::path::FsPath;

use super::{archive, retention};
use crate::history::lookup;
use crate::history::slot::Slot;
use crate::store::key::{self, ExtentKey, Inode, InodeKey, Key as _, Version};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// Ends the draft of `file`, if it is one. A file that is too fragmented to copy stays a draft, because its next write would
/// otherwise fail.
pub(crate) fn end(tx: &mut Tx<'_>, file: Ino) -> Result<(), RowsError> {
    let mut inode = tx.require(&InodeKey(file))?;
    if let Some(version) = inode.stored_version().filter(|version| version.is_draft(tx.now()))
        && can_keep(tx, &inode)
    {
        inode.set_version(Version {
            draft_until: None,
            ..version
        });
        inode.since = tx.moment();
        tx.put(&InodeKey(file), &inode);
    }
    Ok(())
}

fn can_keep(tx: &Tx<'_>, inode: &Inode) -> bool {
    archive::can_copy(tx, inode, inode.names().count().max(1))
}

/// Returns whether even a draft leaves a version when `inode` gains or loses a name. No name counts as temporary, because a restore
/// to a time would then miss it.
pub(super) fn survives_renaming(tx: &Tx<'_>, inode: &Inode) -> bool {
    tx.is_upgraded() && can_keep(tx, inode)
}

/// Returns whether `version` is a draft that may become a new version at the path `to`, if that is known. The new version must be
/// retained for at least as long.
pub(super) fn may_move(tx: &Tx<'_>, slot: &Slot, version: &Version, to: Option<&FsPath>) -> Result<bool, RowsError> {
    match to.is_some_and(|to| slot.shares_root_with(to)) {
        true => may_continue(tx, std::slice::from_ref(slot), version),
        false => may_continue(tx, &[], version),
    }
}

/// Returns whether `version` is a draft, and a new version at `slots` would be retained for at least as long.
pub(super) fn may_continue(tx: &Tx<'_>, slots: &[Slot], version: &Version) -> Result<bool, RowsError> {
    let next = retention::by_default(tx, slots)?;
    Ok(version.is_draft(tx.now())
        && version.retention.is_none_or(|(mode, until)| {
            next.is_some_and(|(next_mode, next_until)| next_mode == mode && next_until.state >= until.state)
        }))
}

/// Returns whether a mount's removal of `slot` only completes a move of the draft `version` to its `other` name. Programs such as
/// Git publish a temporary file by linking it and then removing it.
pub(super) fn is_published(
    tx: &Tx<'_>,
    slot: &Slot,
    version: &Version,
    other: Option<&Slot>,
) -> Result<bool, RowsError> {
    match other.filter(|_| tx.command.edit.time.is_some()) {
        Some(other) => may_move(tx, slot, version, Some(&other.path)),
        None => Ok(false),
    }
}

/// Returns whether `file` is a draft that may lose the `replaced` ranges. With a retention, they may hold only holes and data that
/// the previous version at `slot` has too.
pub(super) fn may_overwrite(
    tx: &Tx<'_>,
    (slot, all_slots): (&Slot, &[Slot]),
    (file, version): (Ino, &Version),
    replaced: &[(u64, u64)],
) -> Result<bool, RowsError> {
    if !may_continue(tx, all_slots, version)? {
        return Ok(false);
    }
    if version.retention.is_none() {
        return Ok(true);
    }
    let previous = slot.newest_old(tx.rows())?;
    for &range in replaced.iter().filter(|(from, to)| from < to) {
        let kept = match &previous {
            Some(previous) => chunks_in(tx.rows(), previous.ino, range)?.unwrap_or_default(),
            None => BTreeSet::new(),
        };
        if chunks_in(tx.rows(), file, range)?.is_none_or(|lost| !lost.is_subset(&kept)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the chunks that hold a range of `file`, or `None` if it has too many extents to examine.
fn chunks_in(rows: &dyn Rows, file: Ino, (from, to): (u64, u64)) -> Result<Option<BTreeSet<ChunkId>>, RowsError> {
    let at = |offset| ExtentKey::at(file, offset).encode();
    let first =
        lookup::extent_before(rows, file, None, from)?.filter(|(row, extent)| row.offset + extent.length > from);
    let inside = key::scan::<ExtentKey>(rows, &at(from), &at(to), COPY_EXTENTS_MAX + 1)?;
    let chunks = first.iter().chain(&inside).map(|(_, extent)| extent.chunk);
    Ok((inside.len() <= COPY_EXTENTS_MAX).then(|| chunks.collect()))
}
