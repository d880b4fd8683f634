//! Removes old log entries once a snapshot covers them.
//!
//! A master that was away for longer than the others' logs reach back is sent a snapshot of all rows instead of the entries
//! it missed. That is much work at a time when all masters are busiest, and it is the path on which openraft has failed (see
//! where its version is chosen). Under load, a number of entries that is plenty on a quiet day is written within seconds. So
//! the log keeps a number of old entries, and more than that as long as the whole log is small compared with the disk;
//! openraft by itself can only count entries.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;

use crate::log::store::LogStore;
use crate::network::service::Raft;
use crate::space::{Level, Space};
use crate::timer::every;

/// Interval between two checks whether entries can be removed.
pub(crate) const LOOK: Duration = Duration::from_millis(500);

/// How much of the log stays although the newest snapshot covers it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retention {
    /// Number of entries before the end of the newest snapshot that always stay.
    pub(crate) entries: u64,
    /// Older entries stay, too, as long as the log from them on takes at most this many bytes.
    pub(crate) bytes: u64,
    /// Smallest number of entries that are removed at a time.
    pub(crate) batch: u64,
}

impl Retention {
    /// Returns the index up to which entries can be removed, or `None` if they are fewer than a batch. The newest snapshot
    /// covers all entries up to `snapshot`, those up to `purged` are removed already, and the log from `fits` on is small
    /// enough to stay.
    fn upto(&self, snapshot: u64, purged: Option<u64>, fits: Option<u64>) -> Option<u64> {
        let counted = (snapshot + 1).saturating_sub(self.entries);
        let first = fits.map_or(counted, |fits| fits.min(counted));
        let gone = purged.map_or(0, |purged| purged + 1);
        (first >= gone + self.batch.max(1)).then(|| first - 1)
    }
}

/// Removes old entries, for as long as Raft runs.
pub(crate) async fn run(raft: Raft, log: LogStore, space: Arc<Space>, retention: Retention) {
    let mut timer = every(LOOK);
    loop {
        timer.tick().await;
        let (snapshot, purged) = {
            let metrics = raft.metrics();
            let now = metrics.borrow_watched();
            (now.snapshot.map(|id| id.index), now.purged.map(|id| id.index))
        };
        // Old entries only spare other masters a snapshot, so they must not fill this disk.
        let bytes = match space.room().level {
            Level::Enough => retention.bytes,
            Level::Low | Level::Spent => 0,
        };
        let upto = snapshot.and_then(|snapshot| retention.upto(snapshot, purged, log.first_within(bytes)));
        if let Some(upto) = upto
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_stay_by_number_and_more_by_size() {
        let retention = Retention {
            entries: 20,
            bytes: 0,
            batch: 10,
        };
        assert_eq!(retention.upto(99, None, None), Some(79));
        assert_eq!(retention.upto(99, Some(69), None), Some(79));
        assert_eq!(retention.upto(99, Some(70), None), None, "too few for once");
        assert_eq!(retention.upto(10, None, None), None);
        assert_eq!(retention.upto(99, None, Some(50)), Some(49), "more fit");
        assert_eq!(retention.upto(99, None, Some(90)), Some(79), "fewer fit");
        assert_eq!(retention.upto(99, None, Some(0)), None, "all fit");
    }
}
