//! Paces scans of all rows of a kind: one runs at a time, and its result is used for twenty times as long as it took, so that
//! asking in a loop costs at most a twentieth of one core. A result that is known to be wrong is replaced sooner, and a slow scan
//! that is not expected to find anything is repeated later.

use std::time::Duration;

/// A result that is younger than this is always used.
const FRESH: Duration = Duration::from_millis(500);
/// A result is used for this many times as long as its scan took.
const REUSE: u32 = 20;
/// The same for a result that is known to be wrong.
const REUSE_OUTDATED: u32 = 1;
/// The same for a scan that took at least [`SLOW`], while there is no sign of trouble.
const REUSE_UNTROUBLED: u32 = 100;
const SLOW: Duration = Duration::from_secs(2);
/// The longest rest before an update. Its cost grows with the rest, so the rest must not grow with its cost.
const UPDATE_REST_MAX: Duration = Duration::from_secs(5);

/// When the last scan ended, and whether one is running.
#[derive(Debug, Default)]
pub(crate) struct ScanPacer {
    /// The monotonic time at which the running scan began.
    running: Option<Duration>,
    /// Whether the next scan only brings the last one up to date.
    is_next_update: bool,
    /// Whether something has changed the result since the last scan began.
    is_outdated: bool,
    is_untroubled: bool,
    /// Monotonic time at which the last scan ended, and how long it took.
    ended: Option<(Duration, Duration)>,
}

/// What a caller has to do for a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanState {
    /// The last result is fresh enough.
    Fresh,
    /// A scan is running: wait for it.
    Running,
    /// Start a scan.
    Due,
}

impl ScanPacer {
    /// Returns what the caller has to do. After [`ScanState::Due`], a scan counts as running until [`Self::end`].
    pub(crate) fn begin(&mut self, now: Duration) -> ScanState {
        if self.running.is_some() {
            return ScanState::Running;
        }
        let reuse = if self.is_outdated {
            REUSE_OUTDATED
        } else if self.is_untroubled && self.last_duration() >= SLOW {
            REUSE_UNTROUBLED
        } else {
            REUSE
        };
        let rest_max = if self.is_next_update {
            UPDATE_REST_MAX
        } else {
            Duration::MAX
        };
        let fresh =
            |(ended, took): (Duration, Duration)| now.saturating_sub(ended) < (took * reuse).clamp(FRESH, rest_max);
        if self.ended.is_some_and(fresh) {
            return ScanState::Fresh;
        }
        (self.running, self.is_outdated, self.is_next_update) = (Some(now), false, false);
        ScanState::Due
    }

    /// Notes that the result of the last scan, or of the one that is running, is wrong.
    pub(crate) fn outdate(&mut self) {
        self.is_outdated = true;
    }

    /// Notes whether cheaper checks show that a scan would find no trouble.
    pub(crate) fn set_untroubled(&mut self, is_untroubled: bool) {
        self.is_untroubled = is_untroubled;
    }

    /// Notes that the next scan will only bring the last one up to date, so that it need not wait long.
    pub(crate) fn expect_update(&mut self) {
        self.is_next_update = true;
    }

    /// Returns how long the last scan took, or how long the running one has taken so far if that is longer.
    pub(crate) fn expected_duration(&self, now: Duration) -> Duration {
        self.last_duration()
            .max(now.saturating_sub(self.running.unwrap_or(now)))
    }

    /// Returns how long the last scan took, or zero if none has ended.
    pub(crate) fn last_duration(&self) -> Duration {
        self.ended.map_or(Duration::ZERO, |(_, took)| took)
    }

    /// Notes that the scan is over that ran from `began` to `ended`.
    pub(crate) fn end(&mut self, began: Duration, ended: Duration) {
        self.running = None;
        self.ended = Some((ended, ended.saturating_sub(began)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_scan_at_a_time_and_none_while_fresh() {
        let mut pacer = ScanPacer::default();
        let at = Duration::from_secs;
        assert_eq!(pacer.begin(at(10)), ScanState::Due);
        assert_eq!(pacer.begin(at(10)), ScanState::Running);
        pacer.end(at(18), at(20));
        assert_eq!(pacer.last_duration(), at(2));
        assert_eq!(pacer.begin(at(59)), ScanState::Fresh, "a scan of 2 s is good for 40 s");
        assert_eq!(pacer.begin(at(60)), ScanState::Due);
    }

    #[test]
    fn a_slow_scan_is_rare_only_while_there_is_no_trouble() {
        let (mut pacer, at) = (ScanPacer::default(), Duration::from_secs);
        pacer.end(at(0), at(10));
        pacer.set_untroubled(true);
        assert_eq!(pacer.begin(at(1009)), ScanState::Fresh);
        pacer.set_untroubled(false);
        assert_eq!(pacer.begin(at(1009)), ScanState::Due);
        pacer.end(at(1009), at(1010));
        pacer.set_untroubled(true);
        assert_eq!(pacer.begin(at(1030)), ScanState::Due, "a quick scan costs little");
    }

    #[test]
    fn an_update_follows_soon_even_after_a_slow_scan() {
        let (mut pacer, at) = (ScanPacer::default(), Duration::from_secs);
        pacer.end(at(0), at(96));
        pacer.expect_update();
        assert_eq!(pacer.begin(at(100)), ScanState::Fresh);
        assert_eq!(pacer.begin(at(101)), ScanState::Due);
        pacer.end(at(101), at(102));
        assert_eq!(pacer.begin(at(121)), ScanState::Fresh);
        assert_eq!(pacer.begin(at(122)), ScanState::Due);
        assert_eq!(pacer.expected_duration(at(122)), at(1));
        assert_eq!(pacer.expected_duration(at(130)), at(8));
    }

    #[test]
    fn a_change_during_a_scan_brings_one_more_scan_soon() {
        let mut pacer = ScanPacer::default();
        let at = Duration::from_secs;
        assert_eq!(pacer.begin(at(0)), ScanState::Due);
        pacer.outdate();
        pacer.end(at(0), at(10));
        assert_eq!(pacer.begin(at(19)), ScanState::Fresh);
        assert_eq!(pacer.begin(at(20)), ScanState::Due);
        pacer.end(at(20), at(30));
        assert_eq!(pacer.begin(at(229)), ScanState::Fresh);
    }
}
