//! Totals: every inode that gets or loses a name is added to, or subtracted from, the totals of all directories above.
//!
//! A file with hard links counts in full for each of its names. So a total still equals a walk. Quotas subtract their
//! `link_credits`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, LINKED_TOTALS_MAX, PATH_BYTES_MAX};
use gabion_protocol::messages::master::FileTime;
use gabion_protocol::path::FsPath;

use crate::migrate::levels::Added;
use crate::store::key::{
    self, Body, Inode, InodeKey, Key, Parent, Total, TotalKey, TrashKey, TrashTotalKey, Value as _,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// What an inode adds to the totals above: itself and all below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Weight {
    /// Number of files and symlinks.
    pub(crate) files: u64,
    /// Number of directories.
    pub(crate) directories: u64,
    /// Bytes of the files and of the symlinks' targets.
    pub(crate) bytes: u64,
    reserved: u64,
    reserved_entries: u64,
    /// Upper bounds for the names and the bytes of the longest path below it.
    deepest: u16,
    longest: u16,
}

impl Weight {
    /// Returns the weight of an inode.
    pub(crate) fn of(rows: &dyn Rows, ino: Ino, inode: &Inode) -> Result<Self, RowsError> {
        Ok(match inode.is_directory() {
            true => Self::of_directory(&key::require(rows, &TotalKey(ino))?),
            false => Self::of_file(inode),
        })
    }

    /// Returns the weight of an inode that is not a directory.
    pub(crate) fn of_file(inode: &Inode) -> Self {
        match &inode.body {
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
            Body::Directory | Body::Upload(_) => Self::default(),
        }
    }

    /// Returns the weight of a directory whose total is `total`.
    pub(crate) fn of_directory(total: &Total) -> Self {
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
    pub(crate) fn fits(&self, path: &FsPath) -> bool {
        path.names().count() + usize::from(self.deepest) <= DEPTH_MAX
            && path.as_str().len() + usize::from(self.longest) <= PATH_BYTES_MAX
    }
}

/// What a new or removed entry changes in the total of its own directory, but not in those above.
struct EntryChange {
    time: Option<FileTime>,
    /// The change in the number of subdirectories.
    subdirectories: i64,
}

impl EntryChange {
    /// Returns the change for an entry of this `weight`. `step` is 1 if it is added, and -1 if it is removed.
    fn of(tx: &Tx<'_>, weight: Weight, step: i64) -> Self {
        let is_counted = weight.directories > 0 && !tx.predates(Added::Posix);
        Self {
            time: tx.change_time(),
            subdirectories: if is_counted { step } else { 0 },
        }
    }

    /// Changes `total`, whose sums must still be those from before.
    fn record(self, total: &mut Total) {
        total.set_modified(self.time.or_else(|| total.modified()));
        total.counted_subdirectories = total
            .subdirectories()
            .map(|count| count.saturating_add_signed(self.subdirectories))
            .filter(|count| *count > 0);
    }
}

/// Adds the weight of an inode that was linked as `name` in `directory` to the totals of that directory and all above.
pub(crate) fn add(tx: &mut Tx<'_>, directory: Ino, name: &str, weight: Weight) -> Result<(), RowsError> {
    let mut deepest = weight.deepest;
    let mut longest = weight.longest;
    let mut name_bytes = name.len();
    let mut change = Some(EntryChange::of(tx, weight, 1));
    climb(tx, directory, |total, next_name_bytes| {
        if let Some(change) = change.take() {
            change.record(total);
        }
        deepest = deepest.saturating_add(1);
        longest = longest.saturating_add(u16::try_from(name_bytes + 1).unwrap_or(u16::MAX));
        name_bytes = next_name_bytes;
        weight.count(total, u64::saturating_add);
        total.deepest = total.deepest.max(deepest);
        total.longest = total.longest.max(longest);
    })
}

/// Subtracts the weight of an inode that was unlinked from `directory` from the totals of that directory and all above.
pub(crate) fn subtract(tx: &mut Tx<'_>, directory: Ino, weight: Weight) -> Result<(), RowsError> {
    let mut change = Some(EntryChange::of(tx, weight, -1));
    climb(tx, directory, |total, _| {
        if let Some(change) = change.take() {
            change.record(total);
        }
        // No irreversible decision depends on totals, so a wrong one does not stop a release build. The bytes are not
        // asserted, because they may have saturated in a command that `check` is going to refuse.
        debug_assert!(
            weight.files <= total.files && weight.directories <= total.directories,
            "{total:?} does not include {weight:?}"
        );
        weight.count(total, u64::saturating_sub);
        if total.files == 0 && total.directories == 0 {
            (total.deepest, total.longest) = (0, 0);
        }
    })
}

/// Subtracts a subdirectory that a copy omits from the totals of `directory` and all above it, up to the unnamed top of that copy.
pub(crate) fn leave_out(tx: &mut Tx<'_>, mut directory: Ino, weight: Weight) -> Result<(), RowsError> {
    let mut change = Some(EntryChange {
        time: None,
        subdirectories: -1,
    });
    while directory != Parent::NOWHERE {
        let mut total = tx.require(&TotalKey(directory))?;
        if let Some(change) = change.take() {
            change.record(&mut total);
        }
        weight.count(&mut total, u64::saturating_sub);
        if total.files == 0 && total.directories == 0 {
            (total.deepest, total.longest) = (0, 0);
        }
        tx.put(&TotalKey(directory), &total);
        directory = tx.require(&InodeKey(directory))?.parent.ino;
    }
    Ok(())
}

/// Changes the totals above all names of `file`, whose length changes from `before` to `after` bytes. A file that is kept open
/// without a name counts nowhere.
pub(crate) fn resize(tx: &mut Tx<'_>, file: &Inode, before: u64, after: u64) -> Result<(), ApplyError> {
    if before == after || !file.has_name() {
        return Ok(());
    }
    if file.posix.was_linked {
        return resize_linked(tx, file, before, after);
    }
    Ok(climb(tx, file.parent.ino, |total, _| {
        total.bytes = total.bytes.saturating_sub(before).saturating_add(after);
    })?)
}

/// Does what [`resize`] does for a file whose names may be in removed directories. Those may be in the trash, or be partly
/// reclaimed.
fn resize_linked(tx: &mut Tx<'_>, file: &Inode, before: u64, after: u64) -> Result<(), ApplyError> {
    // The parent of each directory, and the number of the file's names below it.
    let mut directories = BTreeMap::<Ino, (Ino, u64)>::new();
    for name in file.names() {
        let mut at = name.ino;
        for _ in 0..=DEPTH_MAX {
            let (parent, names) = match directories.entry(at) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert((tx.require(&InodeKey(at))?.parent.ino, 0)),
            };
            *names += 1;
            if at == Ino::ROOT || *parent == Parent::NOWHERE {
                break;
            }
            at = *parent;
        }
        if directories.len() > LINKED_TOTALS_MAX {
            return Err(Refusal::TooManyNames.into());
        }
    }
    for (directory, (parent, names)) in directories {
        let mut total = tx.require(&TotalKey(directory))?;
        let others = total.bytes.saturating_sub(before.saturating_mul(names));
        let bytes = after.checked_mul(names).and_then(|own| own.checked_add(others));
        let bytes = bytes.ok_or(Refusal::TooManyBytes)?;
        if parent == Parent::NOWHERE && tx.get(&TrashKey(directory))?.is_some() {
            let mut trash = tx.require(&TrashTotalKey)?;
            trash.bytes = trash.bytes.wrapping_sub(total.bytes).wrapping_add(bytes);
            tx.put(&TrashTotalKey, &trash);
        }
        total.bytes = bytes;
        tx.put(&TotalKey(directory), &total);
    }
    Ok(())
}

/// Changes what a write in progress reserves in `directory` and all above, from `before` to `after`: bytes and entries.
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
pub(crate) fn check(tx: &Tx<'_>) -> Result<(), ApplyError> {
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
/// name in bytes. It ends at the root, or at a directory in the trash.
fn climb(tx: &mut Tx<'_>, directory: Ino, mut change: impl FnMut(&mut Total, usize)) -> Result<(), RowsError> {
    let mut at = directory;
    for _ in 0..=DEPTH_MAX {
        let missing = || key::corrupt(&InodeKey(at).encode(), "it is missing");
        let parent = match at {
            Ino::ROOT => None,
            _ => Some(Parent::of(tx.rows(), at)?.ok_or_else(missing)?),
        };
        let mut total = tx.require(&TotalKey(at))?;
        change(&mut total, parent.as_ref().map_or(0, |parent| parent.name.len()));
        tx.put(&TotalKey(at), &total);
        match parent {
            Some(parent) if parent.ino != Parent::NOWHERE || tx.get(&TrashKey(at))?.is_none() => at = parent.ino,
            Some(_) | None => return Ok(()),
        }
    }
    Err(key::corrupt(
        &InodeKey(directory).encode(),
        "its parents do not lead to the root",
    ))
}
