//! Totals: every inode that gets or loses a name is added to, or subtracted from, the totals of all directories above.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, PATH_BYTES_MAX};
use gabion_protocol::path::FsPath;

use crate::state::commands::reply::Refusal;
use crate::state::key::{self, Body, Inode, InodeKey, Key, Total, TotalKey, Value as _};
use crate::state::rows::{Rows, RowsError};
use crate::state::tx::{ApplyError, Tx};

/// What an inode adds to the totals above: itself and all below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::state) struct Weight {
    /// Number of files and symlinks.
    pub(in crate::state) files: u64,
    /// Number of directories.
    pub(in crate::state) directories: u64,
    /// Bytes of the files and of the symlinks' targets.
    pub(in crate::state) bytes: u64,
    reserved: u64,
    reserved_entries: u64,
    /// Upper bounds for the names and the bytes of the longest path below it.
    deepest: u16,
    longest: u16,
}

impl Weight {
    /// Returns the weight of an inode.
    pub(in crate::state) fn of(rows: &dyn Rows, ino: Ino, inode: &Inode) -> Result<Self, RowsError> {
        Ok(match &inode.body {
            Body::Directory => Self::of_directory(&key::require(rows, &TotalKey(ino))?),
            Body::File(content) => Self {
                files: 1,
                bytes: content.length,
                ..Self::default()
            },
            Body::Link { target } => Self {
                files: 1,
                bytes: target.len() as u64,
                ..Self::default()
            },
            Body::Upload(_) => Self::default(),
        })
    }

    /// Returns the weight of a directory whose total is `total`.
    pub(super) fn of_directory(total: &Total) -> Self {
        Self {
            files: total.files,
            directories: total.directories + 1,
            bytes: total.bytes,
            reserved: total.reserved,
            reserved_entries: total.reserved_entries,
            deepest: total.deepest,
            longest: total.longest,
        }
    }

    /// Changes the sums in `total` by this weight, each as `change` does.
    fn count(&self, total: &mut Total, change: fn(u64, u64) -> u64) {
        total.files = change(total.files, self.files);
        total.directories = change(total.directories, self.directories);
        total.bytes = change(total.bytes, self.bytes);
        total.reserved = change(total.reserved, self.reserved);
        total.reserved_entries = change(total.reserved_entries, self.reserved_entries);
    }

    /// Returns whether everything below would keep within the limits for paths if the inode were at `path`.
    ///
    /// The bounds only grow while a directory holds anything. So a move near the limits may be refused though the
    /// longest path is gone. Exact values would need a walk of the subtree, which may be millions of rows.
    pub(in crate::state) fn fits(&self, path: &FsPath) -> bool {
        path.names().count() + usize::from(self.deepest) <= DEPTH_MAX
            && path.as_str().len() + usize::from(self.longest) <= PATH_BYTES_MAX
    }
}

/// Adds the weight of an inode that was linked as `name` in `directory` to the totals of that directory and all above.
pub(in crate::state) fn add(tx: &mut Tx<'_>, directory: Ino, name: &str, weight: Weight) -> Result<(), RowsError> {
    let mut deepest = weight.deepest;
    let mut longest = weight.longest;
    let mut name_bytes = name.len();
    let mut modified_ms = tx.change_ms;
    climb(tx, directory, |total, next_name_bytes| {
        // Only the first directory has other entries than before.
        total.modified_ms = modified_ms.take().or(total.modified_ms);
        deepest = deepest.saturating_add(1);
        longest = longest.saturating_add(u16::try_from(name_bytes + 1).unwrap_or(u16::MAX));
        name_bytes = next_name_bytes;
        weight.count(total, u64::saturating_add);
        total.deepest = total.deepest.max(deepest);
        total.longest = total.longest.max(longest);
    })
}

/// Subtracts the weight of an inode that was unlinked from `directory` from the totals of that directory and all above.
pub(super) fn subtract(tx: &mut Tx<'_>, directory: Ino, weight: Weight) -> Result<(), RowsError> {
    let mut modified_ms = tx.change_ms;
    climb(tx, directory, |total, _| {
        total.modified_ms = modified_ms.take().or(total.modified_ms);
        // No decision that cannot be undone depends on totals. So a wrong one, which `check` reports, does not stop the
        // command.
        weight.count(total, u64::saturating_sub);
        if total.files == 0 && total.directories == 0 {
            (total.deepest, total.longest) = (0, 0);
        }
    })
}

/// Changes the totals above a file in `directory` whose length changes from `before` to `after` bytes. A file that is
/// kept open without a name counts nowhere.
pub(in crate::state) fn resize(tx: &mut Tx<'_>, directory: Ino, before: u64, after: u64) -> Result<(), RowsError> {
    if before == after || directory == key::Parent::NOWHERE {
        return Ok(());
    }
    climb(tx, directory, |total, _| {
        total.bytes = total.bytes.saturating_sub(before).saturating_add(after);
    })
}

/// Changes what a write under way reserves in `directory` and all above, from `before` to `after`: bytes and entries.
/// The directory may be in the trash or partly reclaimed by then: the totals that still exist change.
pub(super) fn reserve(tx: &mut Tx<'_>, directory: Ino, before: (u64, u64), after: (u64, u64)) -> Result<(), RowsError> {
    if before == after {
        return Ok(());
    }
    let mut at = directory;
    for _ in 0..=DEPTH_MAX {
        let (Some(inode), Some(mut total)) = (tx.get(&InodeKey(at))?, tx.get(&TotalKey(at))?) else {
            break;
        };
        total.reserved = total.reserved.saturating_sub(before.0).saturating_add(after.0);
        total.reserved_entries = total.reserved_entries.saturating_sub(before.1).saturating_add(after.1);
        tx.put(&TotalKey(at), &total);
        if at == Ino::ROOT {
            break;
        }
        at = inode.parent.ino;
    }
    Ok(())
}

/// Refuses a command after which a total would have reached the end of its range: later subtractions would be wrong,
/// and a quota could be exceeded. The root's total is the largest, so that it alone is checked.
pub(in crate::state) fn check(tx: &Tx<'_>) -> Result<(), ApplyError> {
    let root = TotalKey(Ino::ROOT).row_key();
    let Some(Some(total)) = tx.changes().get(&root) else {
        return Ok(());
    };
    let total = Total::decode(total).map_err(|why| key::corrupt(&root, why))?;
    if total
        .bytes
        .checked_add(total.reserved)
        .is_none_or(|sum| sum == u64::MAX)
    {
        return Err(Refusal::TooManyBytes.into());
    }
    Ok(())
}

/// Changes the totals of `directory` and all above with `change`, which also gets the length of each directory's own
/// name in bytes.
fn climb(tx: &mut Tx<'_>, directory: Ino, mut change: impl FnMut(&mut Total, usize)) -> Result<(), RowsError> {
    let mut at = directory;
    for _ in 0..=DEPTH_MAX {
        let inode = (at != Ino::ROOT).then(|| tx.require(&InodeKey(at))).transpose()?;
        let mut total = tx.require(&TotalKey(at))?;
        change(&mut total, inode.as_ref().map_or(0, |inode| inode.parent.name.len()));
        tx.put(&TotalKey(at), &total);
        let Some(inode) = inode else { return Ok(()) };
        at = inode.parent.ino;
    }
    Err(key::corrupt(
        &InodeKey(directory).encode(),
        "its parents do not lead to the root",
    ))
}
