//! Warns the operator of a disk on which the log's syncs are slow.

use std::time::Duration;

/// Fewer slow syncs than this within [`PERIOD`] count as chance.
const SLOW_MIN: u64 = 3;
/// There is at most one warning in this time.
const PERIOD: Duration = Duration::from_secs(60);

/// The slow syncs of the current period.
#[derive(Debug, Default)]
pub(super) struct SlowSyncs {
    since: Duration,
    count: u64,
    slowest: Duration,
    said: bool,
}

/// The slow syncs to warn of: their number, and how long the slowest took.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Slow {
    pub(super) count: u64,
    pub(super) slowest: Duration,
}

impl SlowSyncs {
    /// Adds `count` syncs that were too slow since the last call, the slowest of which took `slowest`. Returns what to warn
    /// of, if a warning is due.
    pub(super) fn record(&mut self, count: u64, slowest: Duration, now: Duration) -> Option<Slow> {
        if now.saturating_sub(self.since) >= PERIOD {
            *self = Self {
                since: now,
                ..Self::default()
            };
        }
        self.count += count;
        self.slowest = self.slowest.max(slowest);
        if self.said || self.count < SLOW_MIN {
            return None;
        }
        self.said = true;
        Some(Slow {
            count: self.count,
            slowest: self.slowest,
        })
    }
}

impl Slow {
    pub(super) fn warn(&self) {
        let Self { count, slowest } = self;
        tracing::warn!(
            count,
            ?slowest,
            "raft log syncs are too slow, which delays changes and elections; move this master's directory to a faster disk"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_is_told_of_once_a_minute() {
        let (seconds, millis) = (Duration::from_secs, Duration::from_millis);
        let mut syncs = SlowSyncs::default();
        assert_eq!(syncs.record(2, millis(300), seconds(1)), None, "chance");
        let slow = |count, slowest| Some(Slow { count, slowest });
        assert_eq!(syncs.record(1, millis(200), seconds(2)), slow(3, millis(300)));
        assert_eq!(syncs.record(9, millis(900), seconds(59)), None);
        assert_eq!(
            syncs.record(2, millis(250), seconds(61)),
            None,
            "what was before is told"
        );
        assert_eq!(
            syncs.record(0, Duration::ZERO, seconds(121)),
            None,
            "so is what is long ago"
        );
        assert_eq!(syncs.record(5, millis(250), seconds(122)), slow(5, millis(250)));
    }
}
