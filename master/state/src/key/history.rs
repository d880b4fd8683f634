//! Snapshots, the old values that they still see, and the rule that says which those are.

use serde::{Deserialize, Serialize};

use super::{Revision, SnapshotRef};

/// A snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The revision that it shows: everything as it was after the command of this log position.
    pub moment: Revision,
    /// Time of its creation for people, in milliseconds since 1970.
    pub created_ms: i64,
}

/// A value that was valid from the revision `since` until that in its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldValue {
    /// The revision at which the value was set.
    pub since: Revision,
    /// The value's bytes as they were stored in the live row.
    pub value: Vec<u8>,
}

/// Returns whether a value that was set at `since` must be kept when it is changed: one of `snapshots` is not older
/// than the value, and reaches it. `reaches` walks up the parents as of a snapshot; it is asked last because it reads
/// rows.
///
/// # Errors
/// Any error of `reaches`.
pub fn must_keep<'a, E>(
    since: Revision,
    snapshots: impl Iterator<Item = &'a SnapshotRef>,
    mut reaches: impl FnMut(&SnapshotRef) -> Result<bool, E>,
) -> Result<bool, E> {
    for snapshot in snapshots {
        if since <= snapshot.moment && reaches(snapshot)? {
            return Ok(true);
        }
    }
    Ok(false)
}
