//! Applies again, at a start, the committed entries that the rows lack.
//!
//! openraft would do that by itself, but 64 entries at a time, and only after the start has waited for the leases of the process
//! before. Here it happens during that wait, and in batches as large as those of a running master.
//!
//! Invariant: nothing is applied that openraft would not apply.

use std::io;

use openraft::LogIdOptionExt as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};

use crate::blocking::blocking;
use crate::log::store::LogStore;
use crate::machine::StateMachine;

/// Applies the entries of `log` that are known to be committed and that `machine` lacks. Leaves two cases to openraft:
/// rows behind the snapshot, and entries that the log does not have. A log that ends before the rows or the snapshot is discarded.
///
/// # Errors
/// If an entry cannot be read or applied.
pub(crate) async fn replay_committed(mut log: LogStore, mut machine: StateMachine) -> io::Result<()> {
    let applied = machine.inner.applied().last;
    let snapshot = machine
        .inner
        .snapshots
        .current()
        .and_then(|snapshot| snapshot.applied().last);
    // A crash after a snapshot was installed leaves the log that it replaces. openraft discards that log only if its last log id is
    // lower than the snapshot's. But a deposed leader's entry can have a lower index and a higher term, and the next append would
    // then leave a gap.
    if let Some(covered) = snapshot.max(applied)
        && log.last().next_index() <= covered.index
    {
        log.purge(covered).await?;
    }
    let committed = log.read_committed().await?;
    if applied < snapshot || committed <= applied {
        return Ok(());
    }
    let (mut next, end) = (applied.next_index(), committed.next_index());
    while next < end {
        let reader = log.reader();
        let page = blocking(move || reader.page(next, end))
            .await
            .map_err(io::Error::other)??;
        if page.first().is_none_or(|first| first.log_id.index != next) {
            break;
        }
        next += page.len() as u64;
        let entries = page.into_iter().map(|entry| Ok((entry, None)));
        machine.apply(futures_util::stream::iter(entries)).await?;
    }
    Ok(())
}
