//! Decides when a leader's disk has stalled, so that another master should lead.
//!
//! While the leader's disk hangs, the other masters are a majority and still commit everything. They would never elect another
//! leader, although clients that read from this one wait.
//!
//! A handover helps only if the other disks work. Masters may share storage, and a stall then reaches them a few entries apart.
//! A handover during such a stall fails, and leaves the cluster without a leader. So the leader first waits for proof: the others
//! must commit new entries several times while its own write hangs. Even an idle leader logs a tick every second.

use std::time::Duration;

/// A leader hands over after one write of its log has taken this long, if it has proof by then. A failed leader is replaced in
/// less time, and a healthy disk needs milliseconds.
pub(super) const STALL_MAX: Duration = Duration::from_secs(1);
/// How often the others must commit new entries. One time is not enough, because it also happens at the end of a shared stall.
const PROOFS: u32 = 3;
/// After this time it is enough that the others have committed everything. The stall may keep the leader from logging more.
const UNPROVEN_STALL_MAX: Duration = Duration::from_secs(5);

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
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    /// What was on this master's disk when the count of proofs began.
    durable: u64,
    /// The last entry when the count began, or at the latest proof. The commit of a later entry is the next proof.
    appended: u64,
    proofs: u32,
}

impl StallDetector {
    /// Returns whether this master's disk has stalled while the others work. Call it at least [`PROOFS`] + 1 times within
    /// [`STALL_MAX`].
    pub(super) fn is_only_this_disk_stalled(&mut self, log: LogProgress) -> bool {
        if log.durable != self.durable || log.writing_for.is_zero() {
            (self.durable, self.appended, self.proofs) = (log.durable, log.appended, 0);
        } else if log.committed > self.appended {
            (self.appended, self.proofs) = (log.appended, self.proofs.saturating_add(1));
        }
        let patience = match self.proofs >= PROOFS {
            true => STALL_MAX,
            false if log.committed == log.appended => UNPROVEN_STALL_MAX,
            false => return false,
        };
        log.writing_for >= patience && log.committed > log.durable
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// A cluster during twenty seconds. All times are in milliseconds.
    #[derive(Clone)]
    struct Scenario {
        /// The time from one entry to the next.
        entry_gap: u64,
        /// When the last entry is appended.
        last_entry: u64,
        /// When the leader's disk hangs.
        own_stall: Range<u64>,
        /// When the disks of the others hang.
        others_stall: Range<u64>,
        /// How long the others otherwise need to commit an entry.
        commit_time: u64,
    }

    const BUSY: Scenario = Scenario {
        entry_gap: 1,
        last_entry: u64::MAX,
        own_stall: 2000..20_000,
        others_stall: 0..0,
        commit_time: 1,
    };
    const IDLE: Scenario = Scenario {
        entry_gap: 1000,
        ..BUSY
    };

    /// Returns when the leader first wants to hand over.
    fn handover(scenario: Scenario) -> Option<u64> {
        let mut detector = StallDetector::default();
        let entries = |until: u64| until.min(scenario.last_entry) / scenario.entry_gap;
        let works_until = |stall: &Range<u64>, now| if stall.contains(&now) { stall.start } else { now };
        (1000..20_000).step_by(250).find(|&now| {
            let own = works_until(&scenario.own_stall, now);
            detector.is_only_this_disk_stalled(LogProgress {
                appended: entries(now),
                committed: entries(works_until(&scenario.others_stall, now) - scenario.commit_time),
                durable: entries(own - 1),
                writing_for: Duration::from_millis(now - own),
            })
        })
    }

    #[test]
    fn a_leader_hands_over_when_only_its_own_disk_hangs() {
        assert_eq!(handover(BUSY), Some(3000));
        assert_eq!(handover(IDLE), Some(5250));
        let (own_stall, commit_time, last_entry) = (2000..2999, 900, 2000);
        assert_eq!(handover(Scenario { own_stall, ..BUSY }), None);
        assert_eq!(handover(Scenario { commit_time, ..BUSY }), Some(5000));
        assert_eq!(handover(Scenario { last_entry, ..BUSY }), Some(7000));
    }

    #[test]
    fn a_leader_stays_while_shared_storage_hangs() {
        for (scenario, start) in [BUSY, IDLE]
            .iter()
            .flat_map(|load| (1750..=2000).map(move |start| (load, start)))
        {
            // The stall reaches the others a little later, and they recover a little earlier.
            let shared = Scenario {
                own_stall: start..6400,
                others_stall: start + 20..6200,
                ..scenario.clone()
            };
            assert_eq!(handover(shared), None, "{start}");
        }
    }

    #[test]
    fn a_leader_hands_over_after_the_others_have_recovered() {
        let others_stall = 2020..4100;
        assert_eq!(handover(Scenario { others_stall, ..BUSY }), Some(4500));
    }
}
