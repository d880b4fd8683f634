//! Removes the scheduled snapshots that have expired.

use gabion_protocol::ids::Ino;

use crate::history::lookup;
use crate::namespace::snapshots;
use crate::store::deadlines::TICK_ROWS_MAX;
use crate::store::key::{self, Key as _, Now, Snapshot, SnapshotDeadlines, SnapshotKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Returns the directories that have expired snapshots at `wall_ms`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn expired(rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Ino>, RowsError> {
    let state = lookup::now(rows)?;
    let all = key::scan_prefix::<SnapshotKey>(rows, SnapshotKey::ALL, usize::MAX)?;
    let directories = all.chunk_by(|(one, _), (next, _)| one.root == next.root);
    let first_of_each = directories.filter_map(|snapshots| expired_among(snapshots, Now { wall_ms, state }).next());
    Ok(first_of_each.map(|(row, _)| row.root).collect())
}

/// Removes a limited number of the expired snapshots of `directory`.
pub(super) fn expire(tx: &mut Tx<'_>, directory: Ino, wall_ms: i64) -> Result<(), ApplyError> {
    let all = key::scan_prefix::<SnapshotKey>(tx.rows(), &SnapshotKey::prefix(directory), usize::MAX)?;
    for (row, snapshot) in expired_among(&all, tx.clocks(wall_ms)).take(TICK_ROWS_MAX) {
        snapshots::delete(tx, row, *snapshot, wall_ms)?;
    }
    Ok(())
}

/// Returns the expired ones among all snapshots of a directory. The newest scheduled snapshot never expires, so a schedule that
/// has stopped working still leaves one.
fn expired_among(all: &[(SnapshotKey, Snapshot)], now: Now) -> impl Iterator<Item = &(SnapshotKey, Snapshot)> {
    let scheduled = all.iter().filter(|(_, snapshot)| snapshot.deadlines.expiry.is_some());
    let age = |snapshot: &Snapshot| (snapshot.moment, snapshot.created_ms);
    let newest = scheduled.clone().map(|(_, snapshot)| age(snapshot)).max();
    scheduled.filter(move |(_, snapshot)| {
        let SnapshotDeadlines { expiry, lock } = snapshot.deadlines;
        Some(age(snapshot)) < newest && expiry.into_iter().chain(lock).all(|deadline| deadline.has_passed(now))
    })
}
