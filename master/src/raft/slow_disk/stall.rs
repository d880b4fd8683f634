//! Decides when a leader's disk has stalled, so that another master should lead.
//!
//! While the leader's disk hangs, the other masters are a majority and still commit everything. They would never elect another
//! leader, although clients that read from this one wait.
//!
//! A handover helps only if the other disks work. Masters may share storage, and a stall then reaches them a few entries apart.
//! A handover during such a stall fails, and leaves the cluster without a leader. The other masters must therefore keep up with
//! all new entries for the whole time.

use std::time::Duration;

/// A leader hands over after one write of its log has taken this long. A failed leader is replaced in less time, and a healthy
/// disk needs milliseconds.
pub(super) const STALL_MAX: Duration = Duration::from_secs(1);

/// How far the log has come.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogProgress {
    /// Index of the last entry.
    pub(super) appended: u64,
    /// Index of the last entry that is on a majority's disks.
    pub(super) committed: u64,
    /// Index of the last entry that is on this master's disk.
    pub(super) durable: u64,
    /// For how long the current write has been running; zero if there is none.
    pub(super) writing_for: Duration,
}

/// Compares this master's disk with those of the others.
#[derive(Debug)]
pub(super) struct StallDetector {
    /// The longest time that working disks need to commit an entry.
    commit_max: Duration,
    /// An entry that is not committed yet, and when it was first seen.
    awaited: Option<(u64, Duration)>,
    /// When an entry was last found to be overdue.
    overdue_at: Option<Duration>,
}

impl StallDetector {
    pub(super) fn new(commit_max: Duration) -> Self {
        Self {
            commit_max,
            awaited: None,
            overdue_at: None,
        }
    }

    /// Returns whether this master's disk has stalled for [`STALL_MAX`] while the others have kept up. Call it several times
    /// within that period.
    pub(super) fn is_only_this_disk_stalled(&mut self, log: LogProgress, now: Duration) -> bool {
        match self.awaited {
            // An entry beyond the end of the log was discarded after a change of leader.
            Some((index, since)) if log.committed < index && index <= log.appended => {
                if now.saturating_sub(since) > self.commit_max {
                    self.overdue_at = Some(now);
                }
            }
            _ => self.awaited = (log.committed < log.appended).then_some((log.appended, now)),
        }
        let others_keep_up = self.overdue_at.is_none_or(|at| now.saturating_sub(at) > STALL_MAX);
        log.writing_for >= STALL_MAX && log.committed > log.durable && others_keep_up
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Simulates ten seconds in which an entry is appended every millisecond. The leader's disk and those of the others hang
    /// during the given milliseconds. Returns when the leader first wants to hand over.
    fn handover(own: Range<u64>, others: Range<u64>) -> Option<u64> {
        let mut detector = StallDetector::new(Duration::from_millis(375));
        let stored = |stall: &Range<u64>, now| if stall.contains(&now) { stall.start } else { now - 1 };
        (250..10_000).step_by(250).find(|now| {
            let log = LogProgress {
                appended: *now,
                committed: stored(&others, *now),
                durable: stored(&own, *now),
                writing_for: Duration::from_millis(now - stored(&own, *now)),
            };
            detector.is_only_this_disk_stalled(log, Duration::from_millis(*now))
        })
    }

    #[test]
    fn a_leader_hands_over_when_only_its_own_disk_hangs() {
        assert_eq!(handover(1000..9000, 0..0), Some(2000));
        assert_eq!(handover(1000..1999, 0..0), None);
        assert_eq!(
            handover(1000..9000, 1300..1650),
            Some(2000),
            "one slow commit is normal"
        );
    }

    #[test]
    fn a_leader_stays_while_shared_storage_hangs() {
        for start in 1000..1250 {
            // The stall reaches the others a little later, and they recover a little earlier.
            assert_eq!(handover(start..5000, start + 20..4500), None, "{start}");
        }
    }

    #[test]
    fn a_leader_hands_over_a_second_after_the_others_have_recovered() {
        assert_eq!(handover(1000..9000, 1020..4100), Some(5250));
    }

    #[test]
    fn a_leader_stays_unless_the_others_have_committed_without_it() {
        let log = LogProgress {
            appended: 8,
            committed: 7,
            durable: 7,
            writing_for: STALL_MAX,
        };
        let mut detector = StallDetector::new(Duration::from_secs(2));
        assert!(!detector.is_only_this_disk_stalled(log, STALL_MAX));
        assert!(detector.is_only_this_disk_stalled(LogProgress { committed: 8, ..log }, STALL_MAX));
    }
}
