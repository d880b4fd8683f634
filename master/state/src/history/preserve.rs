//! Keeps what snapshots see: at the end of every command, values that it is about to change or remove are stored in
//! history.
//!
//! This works on the command's changes themselves, so that no rule in another file needs to know of snapshots, and none
//! can forget them. Without snapshots it reads one row.
//!
//! Invariants: a value that an existing snapshot reaches is live or in history until the snapshot is removed; an extent
//! in history keeps its reference to the chunk; values that are written while there are snapshots hold the revision at
//! which they were set.

use super::scope::SnapshotScope;
use super::{pins, tracking};
use crate::key::{self, Attributes, Dentry, Extent, HistoryKey, Inode, Kind, OldValue, Revision, Total, Versioned};
use crate::replication::chunks;
use crate::rows::RowsError;
use crate::tx::Tx;

/// Handles the values of one kind of row that snapshots see.
struct Stamp {
    /// Returns the revision at which a value was set.
    since: fn(&[u8]) -> Result<Revision, String>,
    /// Returns a value with that revision as the one at which it was set; `None` if it says so already.
    set_since: fn(&[u8], Revision) -> Changed,
}

/// The new bytes of a value; `None` if they are the same.
type Changed = Result<Option<Vec<u8>>, String>;

impl Stamp {
    /// Returns the functions for rows of this kind; `None` if snapshots do not see them.
    fn of(kind: Kind) -> Option<Self> {
        Some(match kind {
            Kind::Inode => Self::of_value::<Inode>(),
            Kind::Dentry => Self::of_value::<Dentry>(),
            Kind::Extent => Self::of_value::<Extent>(),
            Kind::Total => Self::of_value::<Total>(),
            Kind::Attributes => Self::of_value::<Attributes>(),
            _ => return None,
        })
    }

    fn of_value<V: Versioned>() -> Self {
        Self {
            since: |value| V::decode(value).map(|value| value.since()),
            set_since: |value, since| {
                let mut value = V::decode(value)?;
                let is_set = value.since() == since;
                value.set_since(since);
                Ok((!is_set).then(|| value.encode()))
            },
        }
    }
}

/// Stores the old values of the rows that the command changes in history, as far as snapshots see them.
pub(crate) fn preserve(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    if !pins::exist(tx.rows())? {
        return Ok(());
    }
    if let Some(summary) = pins::summary(tx.base())? {
        tracking::record(tx, summary.newest)?;
    }
    // A snapshot that this command creates sees the values after the command, not those before.
    let (base, until) = (tx.base(), tx.moment());
    let mut scope = SnapshotScope::during_command(base, tx.rows())?;
    let mut kept = Vec::new();
    let mut stamped = Vec::new();
    for (key, new) in tx.changes() {
        let Some(stamp) = Kind::of(key).and_then(Stamp::of) else {
            continue;
        };
        let corrupt = |why| key::corrupt(key, why);
        let old = base.get(key)?;
        if old == *new {
            continue;
        }
        if let Some(value) = new
            && let Some(value) = (stamp.set_since)(value, until).map_err(corrupt)?
        {
            stamped.push((key.clone(), value));
        }
        let Some(value) = old else {
            continue;
        };
        let since = (stamp.since)(&value).map_err(corrupt)?;
        if scope.sees(key, since..until)? {
            kept.push((key.to_vec(), OldValue { since, value }));
        }
    }
    for (key, value) in stamped {
        tx.set_raw(key, Some(value));
    }
    for (key, past) in kept {
        if let Some(chunk) = past.chunk(&key)? {
            chunks::add_reference(tx, chunk)?;
        }
        tx.put(&HistoryKey { key, until }, &past);
    }
    Ok(())
}
