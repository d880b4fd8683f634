//! Keeps what snapshots see: at the end of every command, values that it is about to change or remove are stored in
//! history.
//!
//! This works on the command's changes themselves, so that no rule in another file needs to know of snapshots, and none
//! can forget them. Without snapshots it reads one row.
//!
//! Invariants: a value that an existing snapshot reaches is live or in history until the snapshot is removed; an extent
//! in history keeps its reference to the chunk; values that are written while there are snapshots hold the revision at
//! which they were set.

use std::collections::BTreeMap;

use super::scope::SnapshotScope;
use super::{pins, tracking};
use crate::invocation::Purpose;
use crate::key::{
    self, Attributes, Dentry, Extent, HistoryKey, Inode, Kind, OldValue, Revision, Total, Value as _, Versioned,
};
use crate::replication::chunks;
use crate::rows::{RowKey, RowsError};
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

/// The values from before the command that are old enough for a pin to see them. Most commands replace none.
type OldValues = BTreeMap<RowKey, OldValue>;

/// Stores the old values of the rows that the command changes in history, as far as snapshots see them.
pub(crate) fn preserve(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    if !pins::exist(tx.rows())? {
        return Ok(());
    }
    // A snapshot that this command creates sees the values after the command, not those before.
    let newest = pins::summary(tx.base())?.map(|summary| summary.newest);
    let mut old = stamp_changes(tx, newest.unwrap_or(Revision::MAX))?;
    if let Some(newest) = newest {
        for row in tracking::record(tx, newest, old.keys())? {
            if let Some(value) = tx.base().get(&row)? {
                let since = Total::decode(&value).map_err(|why| key::corrupt(&row, why))?.since;
                old.insert(row, OldValue { since, value });
            }
        }
    }
    old.retain(|key, past| tx.changes()[key].as_ref() != Some(&past.value));
    if old.is_empty() { Ok(()) } else { keep_seen(tx, old) }
}

/// Gives the changed values the command's revision. Returns the former values of the written rows that were set by the revision
/// `newest`.
fn stamp_changes(tx: &mut Tx<'_>, newest: Revision) -> Result<OldValues, RowsError> {
    let (mut old, mut stamped) = (OldValues::new(), Vec::new());
    for (key, new) in tx.changes() {
        let kind = Kind::of(key).filter(|kind| tx.command.purpose != Purpose::Repair || *kind != Kind::Extent);
        let Some(stamp) = kind.and_then(Stamp::of) else {
            continue;
        };
        let corrupt = |why| key::corrupt(key, why);
        let (mut is_same, mut past) = (false, Ok(None));
        tx.base().lend(key, &mut |value| {
            is_same = new.as_deref() == Some(value);
            past = (stamp.since)(value).map(|since| (since <= newest).then(|| (since, value.to_vec())));
        })?;
        if let Some((since, value)) = past.map_err(corrupt)? {
            old.insert(key.clone(), OldValue { since, value });
        }
        if !is_same
            && let Some(value) = new
            && let Some(value) = (stamp.set_since)(value, tx.moment()).map_err(corrupt)?
        {
            stamped.push((key.clone(), value));
        }
    }
    for (key, value) in stamped {
        tx.set_raw(key, Some(value));
    }
    Ok(old)
}

/// Stores those of the `old` values in history that a pin sees.
fn keep_seen(tx: &mut Tx<'_>, old: OldValues) -> Result<(), RowsError> {
    let (mut scope, until) = (SnapshotScope::during_command(tx.base(), tx.rows())?, tx.moment());
    let mut kept = Vec::new();
    for (key, past) in old {
        if scope.sees(&key, past.since..until)? {
            kept.push((key.to_vec(), past));
        }
    }
    for (key, past) in kept {
        if let Some(chunk) = past.chunk(&key)? {
            chunks::add_reference(tx, chunk)?;
        }
        tx.put(&HistoryKey { key, until }, &past);
    }
    Ok(())
}
