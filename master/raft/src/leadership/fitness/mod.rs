//! Watches the disk that holds this master's log. It warns when syncs are too slow for Raft's time settings (`syncs`), and
//! makes a leader hand over when its disk hangs (`stall`).

mod stall;
mod syncs;

use std::sync::atomic::Ordering;

use gabion_protocol::process::monotonic;

use self::stall::{LogProgress, STALL_MAX, StallDetector};
use self::syncs::SlowSyncs;
use crate::handle::RaftHandle;
use crate::timer::every;

impl RaftHandle {
    /// Watches the log's disk, and never returns.
    pub async fn watch_log_disk(&self) {
        let mut timer = every(STALL_MAX / 4);
        let mut slow_syncs = SlowSyncs::default();
        let mut detector = StallDetector::default();
        loop {
            timer.tick().await;
            let (slow, slowest) = self.0.stats.take_slow();
            if let Some(slow) = slow_syncs.record(slow, slowest, monotonic()) {
                slow.warn(&self.0.timings);
            }
            let progress = self.log_progress();
            if detector.is_only_this_disk_stalled(progress) && self.is_established_leader() {
                tracing::error!(
                    stalled = ?progress.writing_for,
                    "writes to the raft log have stalled on this master's disk; transferring leadership to another \
                     master"
                );
                self.step_down().await;
            }
        }
    }

    fn log_progress(&self) -> LogProgress {
        let watched = self.watched();
        LogProgress {
            appended: watched.last_log_index.unwrap_or(0),
            committed: watched.local_committed.map_or(0, |id| id.index),
            durable: self.0.stats.durable_index.load(Ordering::Relaxed),
            writing_for: self.0.stats.writing_for(),
        }
    }
}
