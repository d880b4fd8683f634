//! Records which entries have changed, so that the cost of a diff follows the changes.
//!
//! An entry counts as changed when it is added or removed, and when its inode or its total first changes after the cluster's newest
//! snapshot. Counting it changes the total of its directory, so the first change spreads up to the root. A directory whose count is
//! the same in two snapshots therefore has no change anywhere below it.
//!
//! A large directory also writes the names into its journal. That is a ring, so it needs no garbage collection. It may have gaps,
//! and a diff that finds one reads the whole directory instead.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use gabion_protocol::ids::Ino;

use super::scope::inode_of;
use crate::store::key::{
    self, ChangedName, DentryKey, Inode, InodeKey, JournalKey, Key as _, Kind, Revision, TotalKey,
};
use crate::store::rows::{RowKey, Rows, RowsError, changes_of_kind};
use crate::store::tx::Tx;

/// The number of records in a journal. A directory with no more entries than this has none.
const JOURNAL_SLOTS: u64 = 1024;

/// Counts the entries that the command has changed. `snapshot` is the revision of the newest pin before the command, and
/// `first_changes` are the rows that the command is the first to write since then. Returns the totals that only this call has written.
pub(super) fn record<'a>(
    tx: &mut Tx<'_>,
    snapshot: Revision,
    first_changes: impl Iterator<Item = &'a RowKey>,
) -> Result<Vec<RowKey>, RowsError> {
    // Whatever changes an entry of a directory also writes its total, and whatever changes extents or attributes also writes
    // their inode. Reclaiming does not, but no later snapshot can contain what it deletes.
    let inodes = first_changes
        .filter(|row| matches!(Kind::of(row), Some(Kind::Inode | Kind::Total)))
        .filter_map(|row| inode_of(row));
    let mut written = Vec::new();
    for (directory, names) in changed_entries(tx, snapshot, inodes.collect())? {
        let Some(mut total) = tx.get(&TotalKey(directory))? else {
            continue;
        };
        let changes = &mut total.changes;
        if changes.snapshot != snapshot {
            (changes.snapshot, changes.recent) = (snapshot, 0);
        }
        let first = changes.all;
        changes.all += names.len() as u64;
        changes.recent += names.len() as u64;
        // More changes than the ring holds would be written in vain, so a bulk load soon stops paying for the journal.
        if changes.recent <= JOURNAL_SLOTS && total.files + total.directories > JOURNAL_SLOTS {
            for (number, name) in (first..).zip(names) {
                tx.put(&slot(directory, number), &ChangedName { number, name });
            }
        }
        total.since = tx.moment();
        let row = TotalKey(directory).row_key();
        if !tx.changes().contains_key(&row) {
            written.push(row);
        }
        tx.put(&TotalKey(directory), &total);
    }
    Ok(written)
}

/// Returns the names that count as changed, by directory. The `inodes` have changed for the first time since `snapshot`.
fn changed_entries(
    tx: &Tx<'_>,
    snapshot: Revision,
    mut inodes: Vec<Ino>,
) -> Result<BTreeMap<Ino, BTreeSet<String>>, RowsError> {
    let mut entries = BTreeMap::<Ino, BTreeSet<String>>::new();
    for (row, _) in changes_of_kind(tx.changes(), Kind::Dentry as u8) {
        let DentryKey { parent, name } = key::decode(row)?;
        entries.entry(parent).or_default().insert(name);
    }
    let mut done = BTreeSet::new();
    while let Some(ino) = inodes.pop() {
        if ino == Ino::ROOT || !done.insert(ino) {
            continue;
        }
        for name in tx.get(&InodeKey(ino))?.iter().flat_map(Inode::names) {
            entries.entry(name.ino).or_default().insert(name.name.clone());
            if key::get(tx.base(), &TotalKey(name.ino))?.is_some_and(|total| total.since <= snapshot) {
                inodes.push(name.ino);
            }
        }
    }
    Ok(entries)
}

fn slot(directory: Ino, number: u64) -> JournalKey {
    let slot = (number % JOURNAL_SLOTS) as u32;
    JournalKey { directory, slot }
}

/// Returns the names for the changes of `directory` with these `numbers`, or `None` if its journal does not have them all.
pub(super) fn names(
    rows: &dyn Rows,
    directory: Ino,
    numbers: Range<u64>,
) -> Result<Option<BTreeSet<String>>, RowsError> {
    if numbers.end - numbers.start > JOURNAL_SLOTS {
        return Ok(None);
    }
    let mut names = BTreeSet::new();
    for number in numbers {
        match key::get(rows, &slot(directory, number))? {
            Some(record) if record.number == number => names.insert(record.name),
            Some(_) | None => return Ok(None),
        };
    }
    Ok(Some(names))
}

/// Deletes the journal of a directory that is being reclaimed, and returns the number of its rows.
pub(crate) fn forget(tx: &mut Tx<'_>, directory: Ino) -> Result<usize, RowsError> {
    if tx.get(&TotalKey(directory))?.is_none_or(|total| total.changes.all == 0) {
        return Ok(0);
    }
    let records = key::scan_prefix::<JournalKey>(tx.rows(), &JournalKey::prefix(directory), usize::MAX)?;
    records.iter().for_each(|(row, _)| tx.delete(row));
    Ok(records.len())
}
