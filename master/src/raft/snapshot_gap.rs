//! Makes sure, at a start, that the log continues where the newest snapshot ends.
//!
//! A master applies committed entries before its own log has synced them, so a crash can leave its rows ahead of its log.
//! openraft then empties the log, but keeps the older snapshot. As the leader, this master could never bring another one up
//! to date from those two.

use std::io;

use openraft::storage::{RaftLogStorage as _, RaftSnapshotBuilder as _};

use super::log_store::LogStore;
use super::machine::StateMachine;

/// Builds a snapshot if the log will begin after the end of the current one.
///
/// # Errors
/// If the log cannot be read, or the snapshot cannot be built.
pub(super) async fn close(mut log: LogStore, mut machine: StateMachine) -> io::Result<()> {
    let (log, applied) = (log.get_log_state().await?, machine.inner.applied().last);
    let purged = if log.last_log_id < applied {
        applied
    } else {
        log.last_purged_log_id
    };
    let snapshot = machine.inner.snapshots.current();
    if snapshot.is_some_and(|snapshot| snapshot.applied().last < purged) {
        machine.build_snapshot().await?;
    }
    Ok(())
}
