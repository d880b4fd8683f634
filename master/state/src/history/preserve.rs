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
use super::{last_states, pins, settings, tracking};
use crate::chunks;
use crate::store::invocation::Purpose;
use crate::store::key::{
    self, Attributes, Dentry, Extent, HistoryKey, Inode, Kind, OldValue, Revision, Total, Value as _, Versioned,
};
use crate::store::rows::{RowKey, RowsError};
use crate::store::tx::Tx;

/// Handles the values of one kind of row that snapshots see.
struct Stamp {
    /// Returns the revision at which a value was set.
    since: fn(&[u8]) -> Result<Revision, String>,
    /// Returns whether two encodings have the same value.
    are_equal: fn(&[u8], &[u8]) -> bool,
    /// Returns a value with the command's revision as the one at which it was set; `None` if it has that revision already.
    set_since: fn(&Tx<'_>, &[u8]) -> Changed,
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

    fn of_value<V: Versioned + PartialEq>() -> Self {
        Self {
            since: |value| V::decode(value).map(|value| value.since()),
            are_equal: |left, right| V::decode(left) == V::decode(right),
            set_since: |tx, value| {
                let (mut value, since) = (V::decode(value)?, tx.moment());
                let is_set = value.since() == since;
                value.set_since(since);
                Ok((!is_set).then(|| tx.encode(&value)))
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
    if tx.is_upgraded() {
        settings::preserve(tx)?;
        last_states::remember_deleted(tx)?;
        last_states::remember_holders(tx)?;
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
        let (mut is_same, mut older_bytes, mut past) = (false, None, Ok(None));
        tx.base().lend(key, &mut |value| {
            is_same = new.as_deref() == Some(value);
            let is_recoded = |new: &Vec<u8>| new.first() != value.first() && (stamp.are_equal)(new, value);
            older_bytes = new.as_ref().is_some_and(is_recoded).then(|| value.to_vec());
            past = (stamp.since)(value).map(|since| (since <= newest).then(|| (since, value.to_vec())));
        })?;
        if let Some((since, value)) = past.map_err(corrupt)? {
            old.insert(key.clone(), OldValue { since, value });
        }
        if let Some(value) = older_bytes {
            // A row keeps its older encoding while its value is the same, or snapshots would take it for changed.
            stamped.push((key.clone(), value));
        } else if !is_same
            && let Some(value) = new
            && let Some(value) = (stamp.set_since)(tx, value).map_err(corrupt)?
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
