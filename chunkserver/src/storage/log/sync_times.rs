//! Estimates what a sync of the log costs, apart from the transfer of its data and from waiting for other work.

use std::time::Duration;

/// A rotating disk needs at least this long for a sync.
const SLOW: Duration = Duration::from_millis(4);

/// The durations of the latest syncs.
#[derive(Debug, Default)]
pub(super) struct SyncTimes([Duration; 16]);

impl SyncTimes {
    pub(super) fn record(&mut self, time: Duration) {
        self.0.rotate_right(1);
        self.0[0] = time;
    }

    /// Returns the shortest duration, if even that one is slow.
    pub(super) fn slow(&self) -> Option<Duration> {
        self.0.into_iter().min().filter(|time| *time >= SLOW)
    }
}
