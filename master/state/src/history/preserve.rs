//! Keeps what snapshots see: at the end of every command, values that it is about to change or remove are stored in
//! history.
//!
//! This works on the command's changes themselves, so that no rule in another file needs to know of snapshots, and none
//! can forget them. Without snapshots it reads one row.
//!
//! Invariants: a value that an existing snapshot reaches is live or in history until the snapshot is removed; an extent
//! in history keeps its reference to the chunk; values that are written while there are snapshots hold the revision at
//! which they were set.

use gabion_protocol::ids::{ChunkId, Ino};

use super::read::SnapshotScope;
use crate::key::{
    self, Attributes, Dentry, Extent, HistoryKey, Inode, Kind, OldValue, Revision, SnapshotRef, SnapshotRefs,
    SnapshotRefsKey, Total, Value, Versioned, must_keep,
};
use crate::replication::chunks;
use crate::rows::{Rows, RowsError};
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

/// Returns all snapshot references.
pub(crate) fn pins(rows: &dyn Rows) -> Result<SnapshotRefs, RowsError> {
    Ok(key::get(rows, &SnapshotRefsKey)?.unwrap_or_default())
}

/// Returns the inode to which a row of such a kind belongs: each of their keys begins with its number.
pub(crate) fn inode_of(key: &[u8]) -> Option<Ino> {
    let number = key.get(1..9)?.first_chunk::<8>()?;
    Some(Ino(u64::from_be_bytes(*number)))
}

/// Returns the chunk to which the old value `past` of the row `key` keeps a reference; `None` unless it is an extent.
pub(crate) fn chunk_of(key: &[u8], past: &OldValue) -> Result<Option<ChunkId>, RowsError> {
    let extent = (Kind::of(key) == Some(Kind::Extent)).then(|| Extent::decode(&past.value));
    let extent = extent.transpose().map_err(|why| key::corrupt(key, why))?;
    Ok(extent.map(|extent| extent.chunk))
}

/// Returns whether a snapshot sees a value that was valid from `since` until `until`, or until this command if that is
/// `None`.
pub(crate) fn is_seen(
    reach: &mut SnapshotScope<'_>,
    pins: &[SnapshotRef],
    key: &[u8],
    since: Revision,
    until: Option<Revision>,
) -> Result<bool, RowsError> {
    let Some(ino) = inode_of(key) else {
        return Ok(false);
    };
    // The newest first: it most likely sees what changes.
    let pins = pins.iter().rev();
    let in_time = pins.filter(|pin| until.is_none_or(|until| pin.moment < until));
    must_keep(since, in_time, |pin| reach.holds(pin, ino))
}

/// Stores the old values of the rows that the command changes in history, as far as snapshots see them.
pub(crate) fn preserve(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    let pins = pins(tx.rows())?.live;
    if pins.is_empty() {
        return Ok(());
    }
    let until = tx.moment();
    // A snapshot that this command creates sees the values after the command, not those before.
    let pins = pins.split_at(pins.partition_point(|pin| pin.moment < until)).0;
    let newest = pins.last().map(|pin| pin.moment);
    let base = tx.base();
    let mut reach = SnapshotScope::new(base);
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
        if Some(since) <= newest && is_seen(&mut reach, pins, key, since, None)? {
            kept.push((key.to_vec(), OldValue { since, value }));
        }
    }
    for (key, value) in stamped {
        tx.set_raw(key, Some(value));
    }
    for (key, past) in kept {
        if let Some(chunk) = chunk_of(&key, &past)? {
            chunks::add_reference(tx, chunk)?;
        }
        tx.put(&HistoryKey { key, until }, &past);
    }
    Ok(())
}
