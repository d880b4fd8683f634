//! Tells whether the disk that a stream waits for is busy or hangs. The writer sees no progress in either case, but it must wait for
//! a busy disk and leave a hung one. This module uses no disk or clock.

use std::time::Duration;

use gabion_protocol::{ChunkId, ErrorCode, WireError};
use tokio::time::Instant;

/// The time between two checks.
const CHECK: Duration = Duration::from_secs(1);
/// A disk that completes nothing for this long counts as stalled.
pub(super) const STALL: Duration = Duration::from_secs(5);

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskState {
    Busy,
    Undecided,
    Stalled,
}

/// One wait of a stream for its disk.
#[derive(Debug)]
pub(super) struct DiskWait {
    pub(super) next_check: Instant,
    moved_at: Instant,
    work_done: Option<Duration>,
}

impl DiskWait {
    /// Begins a wait. `work_done` is the disk's total of completed work, or `None` if other work is no excuse for a delay.
    pub(super) fn new(work_done: Option<Duration>, now: Instant) -> Self {
        Self {
            next_check: now + CHECK,
            moved_at: now,
            work_done,
        }
    }

    pub(super) fn check(&mut self, work_done: Duration, now: Instant) -> DiskState {
        self.next_check = now + CHECK;
        if self.work_done.is_some_and(|before| before != work_done) {
            (self.work_done, self.moved_at) = (Some(work_done), now);
            DiskState::Busy
        } else if now < self.moved_at + STALL {
            DiskState::Undecided
        } else {
            DiskState::Stalled
        }
    }
}

/// Returns the error for a disk that stalls on a new chunk.
pub(super) fn disk_timeout(chunk: ChunkId) -> WireError {
    let message = format!(
        "timed out after {} s while creating chunk {chunk} on disk",
        STALL.as_secs()
    );
    WireError::new(ErrorCode::Timeout, message)
        .help("write the data to a new chunk on other chunkservers, and check this chunkserver's disks")
}
