//! Keeps the last states of deleted inodes, and the last holders of freed names, for as long as a snapshot has an earlier state of them.

use super::scope::SnapshotScope;
use super::trail::state_of;
use crate::store::key::{
    self, Body, Dentry, DentryKey, Departure, HistoryKey, InodeKey, Key, Kind, LastHolder, LastHolderKey, LastStateKey,
    OldValue, Revision, Value as _,
};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// Returns the keys of one kind that the command deletes.
fn deleted_keys<K: Key>(tx: &Tx<'_>) -> Vec<K> {
    let deleted = tx
        .changes()
        .iter()
        .filter(|(row, new)| new.is_none() && Kind::of(row) == Some(K::KIND));
    deleted.filter_map(|(row, _)| K::decode(row)).collect()
}

/// Stores `value` in history, for as long as an existing snapshot has the inode with which `key` begins.
fn remember<K: Key>(tx: &mut Tx<'_>, key: &K, value: &K::Value) {
    let (key, until, since, value) = (key.encode(), tx.moment(), Revision(0), value.encode());
    tx.put(&HistoryKey { key, until }, &OldValue { since, value });
}

/// Returns the first value that history has for `key`.
fn first_in_history(rows: &dyn Rows, key: &impl Key) -> Result<Option<(HistoryKey, OldValue)>, RowsError> {
    Ok(key::scan_prefix::<HistoryKey>(rows, &HistoryKey::prefix(key.encode()), 1)?.pop())
}

/// Returns what [`remember_deleted`] or [`remember_holders`] has stored under `key`.
pub(crate) fn remembered<K: Key>(rows: &dyn Rows, key: &K) -> Result<Option<K::Value>, RowsError> {
    let decode =
        |(row, old): (HistoryKey, OldValue)| K::Value::decode(&old.value).map_err(|why| key::corrupt(&row.key, why));
    first_in_history(rows, key)?.map(decode).transpose()
}

/// Stores the last states of the inodes that the command deletes, if a snapshot has them.
pub(super) fn remember_deleted(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    let deleted = deleted_keys::<InodeKey>(tx);
    if deleted.is_empty() {
        return Ok(());
    }
    let (mut scope, mut states) = (SnapshotScope::during_command(tx.base(), tx.rows())?, Vec::new());
    for InodeKey(ino) in deleted {
        if let Some(inode) = key::get(tx.base(), &InodeKey(ino))?.filter(|inode| !matches!(inode.body, Body::Upload(_)))
            && scope.newest(ino, Revision(0)..tx.moment())?.is_some()
        {
            states.push((ino, state_of(tx.base(), ino, &inode)?));
        }
    }
    for (ino, state) in states {
        remember(tx, &LastStateKey(ino), &state);
    }
    Ok(())
}

/// Returns the key of the directories that have left `entry`. It differs from that of the files, so neither displaces the other.
pub(crate) fn directory_key(entry: &DentryKey) -> LastHolderKey {
    let (parent, name) = (entry.parent, format!("{}/", entry.name));
    LastHolderKey { parent, name }
}

/// Stores the entries whose names the command frees, if a snapshot has an earlier entry there.
pub(super) fn remember_holders(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for entry in deleted_keys::<DentryKey>(tx) {
        let Some(Dentry { ino, directory, .. }) = key::get(tx.base(), &entry)? else {
            continue;
        };
        let (parent, name) = (entry.parent, entry.name.clone());
        let row = match directory {
            true => directory_key(&entry),
            false => LastHolderKey { parent, name },
        };
        let mut holders = remembered(tx.rows(), &row)?.unwrap_or_default();
        if let Some((previous, _)) = first_in_history(tx.rows(), &row)? {
            tx.delete(&previous);
        }
        let Some((earlier, _)) = first_in_history(tx.base(), &entry)? else {
            continue;
        };
        // The earlier file may only be waiting to be pruned.
        if !SnapshotScope::during_command(tx.base(), tx.rows())?.sees(&earlier.key, Revision(0)..tx.moment())? {
            continue;
        }
        let (seen, lives_on) = match tx.get(&InodeKey(ino))? {
            Some(inode) => (
                state_of(tx.rows(), ino, &inode)?,
                inode.has_name() && !inode.is_old_version(),
            ),
            None => (
                state_of(tx.base(), ino, &key::require(tx.base(), &InodeKey(ino))?)?,
                false,
            ),
        };
        let removed = (!lives_on).then(|| seen.clone());
        let departure = Departure {
            at: tx.moment(),
            holder: LastHolder { ino, removed },
            is_directory: directory,
            seen,
        };
        if !directory {
            holders = holders.without_backup(&entry.name);
        }
        holders.add(tx.rows(), parent, departure)?;
        remember(tx, &row, &holders);
    }
    Ok(())
}
