//! Takes scheduled snapshots. One snapshot serves all rules that are due, and missed periods are skipped.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::scheduled_name;

use crate::cluster::retention_limit;
use crate::features::write_back::conflicts;
use crate::history::lookup;
use crate::namespace::{displacement, snapshots};
use crate::store::key::{self, Deadline, Key as _, Now, ScheduleKey, SnapshotDeadlines, SnapshotKey};
use crate::store::restored;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// How far the wall clock may fall behind state time before a period begins without it.
const SLOW_CLOCK_MS: u64 = 60_000;
/// A snapshot that is this late is reported.
const OVERDUE_MS: u64 = 5 * 60_000;

/// Returns whether the period that begins at `next` began at least `ms` ago. Either clock is enough, so a schedule continues after
/// the wall clock has jumped back.
fn began(next: Deadline, now: Now, ms: u64) -> bool {
    now.wall_ms >= next.wall_ms.saturating_add_unsigned(ms) || now.state >= next.state.plus(SLOW_CLOCK_MS + ms)
}

/// Returns the directories whose snapshot is due at `wall_ms`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn due(rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Ino>, RowsError> {
    late_by(rows, wall_ms, 0)
}

/// Returns the directories whose snapshot is overdue at `wall_ms`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn overdue(rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Ino>, RowsError> {
    late_by(rows, wall_ms, OVERDUE_MS)
}

fn late_by(rows: &dyn Rows, wall_ms: i64, ms: u64) -> Result<Vec<Ino>, RowsError> {
    // Restored files may have lost their chunks. A locked snapshot of them would keep the operator from removing them.
    if restored::is_open(rows)? {
        return Ok(Vec::new());
    }
    let (state, mut found) = (lookup::now(rows)?, Vec::new());
    for (ScheduleKey(directory), schedule) in key::scan_prefix::<ScheduleKey>(rows, ScheduleKey::ALL, usize::MAX)? {
        let is_late = schedule
            .rules
            .iter()
            .any(|(_, next)| began(*next, Now { wall_ms, state }, ms));
        if is_late && is_active(rows, directory)? {
            found.push(directory);
        }
    }
    Ok(found)
}

/// Returns whether the schedule of `directory` takes snapshots. It pauses while the directory is in the trash.
fn is_active(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    Ok(lookup::path_of(rows, directory)?.is_some())
}

/// Takes a snapshot of `root` if one is due. Its deadlines are fixed now, so newer snapshots cannot push it out.
pub(super) fn take(tx: &mut Tx<'_>, root: Ino, wall_ms: i64) -> Result<(), ApplyError> {
    let (now, mut schedule) = (tx.clocks(wall_ms), tx.get(&ScheduleKey(root))?.unwrap_or_default());
    let (mut keep_ms, mut lock_ms) = (None, None);
    for (rule, next) in schedule.rules.iter_mut().filter(|(_, next)| began(*next, now, 0)) {
        *next = Deadline::at(now, rule.period.next_after(wall_ms));
        keep_ms = keep_ms.max(Some(rule.keep_ms));
        lock_ms = lock_ms.max(rule.locked.then_some(rule.keep_ms));
    }
    if keep_ms.is_none() || !is_active(tx.rows(), root)? {
        return Ok(());
    }
    displacement::remember(tx, root, &mut schedule.paths)?;
    tx.put(&ScheduleKey(root), &schedule);
    let expiry = keep_ms.map(|ms| Deadline::after(now, ms));
    let lock_ms = lock_ms.map(|ms| retention_limit::cut(tx, ms)).transpose()?;
    let lock = lock_ms.map(|ms| Deadline::of_lock(now, wall_ms.saturating_add_unsigned(ms)));
    let row = free_name(tx, root, &scheduled_name(wall_ms, tx.is_upgraded()))?;
    snapshots::insert(tx, &row, wall_ms, SnapshotDeadlines { expiry, lock })?;
    // The snapshot must include what a mount has queued.
    conflicts::check_changes(tx)
}

/// Returns the key for a new snapshot called `wanted`. If that name is taken, a number is appended.
fn free_name(tx: &Tx<'_>, root: Ino, wanted: &str) -> Result<SnapshotKey, RowsError> {
    let (name, mut number) = (wanted.to_owned(), 1);
    let mut row = SnapshotKey { root, name };
    while tx.get(&row)?.is_some() {
        number += 1;
        row.name = format!("{wanted}.{number}");
    }
    Ok(row)
}
