//! Keeps the quotas and the policies of directories for snapshots.
//!
//! These rows store no revision, and a snapshot must also see that one was absent. Their history therefore has a row for each period
//! that a pin sees, with an empty value for an absence. The value at a pinned revision is in the first period that ends after it.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::DirectorySettings;

use super::scope::{SnapshotScope, inode_of};
use crate::store::key::{
    self, ErasurePolicyKey, HistoryKey, InodeKey, Key, Kind, OldValue, QuotaKey, Revision, StoragePolicyKey,
    Value as _, VersionExpiryKey,
};
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::Tx;

const KINDS: [Kind; 3] = [Kind::Quota, Kind::ErasurePolicy, Kind::StoragePolicy];

/// Stores the settings that the command replaces in history, as far as snapshots see them. It also marks their directories as changed,
/// so that a comparison of snapshots finds them.
pub(super) fn preserve(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    let changes = KINDS.iter().flat_map(|kind| changes_of_kind(tx.changes(), *kind as u8));
    let (changes, until) = (
        Vec::from_iter(changes.map(|(row, new)| (row.to_vec(), new.clone()))),
        tx.moment(),
    );
    for (key, new) in changes {
        let old = tx.base().get(&key)?;
        if old == new {
            continue;
        }
        // No pin sees the periods that are missing from history, so this one may include them.
        let earlier = key::scan_prefix::<HistoryKey>(tx.base(), &HistoryKey::prefix(key.clone()), usize::MAX)?;
        let since = earlier.last().map(|(row, _)| row.until).unwrap_or_default();
        if let Some(row) = inode_of(&key).map(InodeKey)
            && let Some(mut inode) = tx.get(&row)?
        {
            inode.since = until;
            tx.put(&row, &inode);
        }
        if SnapshotScope::during_command(tx.base(), tx.rows())?.sees(&key, since..until)? {
            let value = old.unwrap_or_default();
            tx.put(&HistoryKey { key, until }, &OldValue { since, value });
        }
    }
    Ok(())
}

/// Returns the settings of `directory` at the pinned revision `at`, or the live ones. A snapshot from before feature level 6 has those
/// of the time of the upgrade.
pub(crate) fn of(rows: &dyn Rows, directory: Ino, at: Option<Revision>) -> Result<DirectorySettings, RowsError> {
    let expiry = key::get(rows, &VersionExpiryKey(directory))?.filter(|_| at.is_none());
    Ok(DirectorySettings {
        quota: get(rows, &QuotaKey(directory), at)?,
        storage: get(rows, &StoragePolicyKey(directory), at)?,
        erasure: get(rows, &ErasurePolicyKey(directory), at)?,
        version_expiry_ms: expiry.map(|expiry| expiry.after_ms),
    })
}

fn get<K: Key>(rows: &dyn Rows, setting: &K, at: Option<Revision>) -> Result<Option<K::Value>, RowsError> {
    let Some(at) = at else { return key::get(rows, setting) };
    let [from, to] = [Revision(at.0.saturating_add(1)), Revision::MAX].map(|until| {
        let key = setting.encode();
        HistoryKey { key, until }.encode()
    });
    match key::scan::<HistoryKey>(rows, &from, &to, 1)?.pop() {
        None => key::get(rows, setting),
        Some((_, old)) if old.value.is_empty() => Ok(None),
        Some((row, old)) => K::Value::decode(&old.value)
            .map(Some)
            .map_err(|why| key::corrupt(&row.key, why)),
    }
}
