//! Raft's time settings. All follow from one, the heartbeat interval. None depends on the disks: heartbeats need no sync, and
//! elections wait for their syncs (module `truce`).
//!
//! **Leases.** A follower that receives a leader's message votes for no other candidate for a while, which is the
//! lease. So a leader to which a majority has just answered knows that there is no other leader, and may answer reads
//! from its own rows without asking the others. Masters may have different settings, while they are restarted one by
//! one or for good, and each follower keeps its own lease, not the leader's. A leader therefore does not rely on its
//! own lease but on the shortest that any master can have: that of [`Timings::SHORTEST`], which is the lowest setting,
//! and which masters use that do not know the setting. It relies on half of that lease, counted from when it sent its
//! question; the other half allows for clocks that run at different speeds. A master that starts has forgotten its
//! promises, so it waits for its own lease, which is no shorter, before it votes. With longer settings more reads have
//! to ask a majority; none trusts a lease for longer.
//!
//! A follower whose leader has closed all its connections votes before its own lease has ended, but never before the leader's
//! trust in it has (module `succession`).
//!
//! Only reads rely on a lease of other masters. Whether this master leads at all is decided by its own lease: commands
//! go through the log, and orders for chunkservers are read after a majority has answered.
//!
//! **Pauses that no clock shows.** While a hypervisor pauses a machine, all of its clocks may stand still. A leader
//! that resumes after such a pause still trusts the rest of its lease. For [`Timings::TRUSTED`] of its own time at
//! most, it may answer reads without what another leader has acknowledged meanwhile. Writes are not affected. If that
//! is not acceptable, the setting `raft.lease_reads` makes every read ask a majority, as reads do anyway after a pause
//! that the clocks do show (module `suspend`).
//!
//! **Elections.** Followers with shorter settings must not start elections against a leader with long heartbeat
//! intervals: the lease and the shortest election timeout together are always longer than [`Timings::LONGEST`].

use std::ops::Range;
use std::time::Duration;

/// All of one master's time settings, derived from its heartbeat interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timings {
    heartbeat: Duration,
}

const SHORTEST_MS: u64 = 75;
/// How long a follower waits, after its lease has ended, before it stands for election: a range, in heartbeat
/// intervals.
const ELECTION: Range<u32> = 3..5;
/// The lease in heartbeat intervals: openraft uses the longest election timeout.
const LEASE: u32 = ELECTION.end;
/// How long a leader to which no majority answers stops sending before it tries again, in leases. A follower that
/// receives its messages votes for no other candidate, so a majority that is connected could not elect a leader. The
/// silence covers the lease that such a follower still keeps, its longest election timeout, and as much again for the
/// votes and their syncs.
const SILENCE: u32 = 3;

impl Timings {
    /// The shortest heartbeat interval, and the default.
    pub const SHORTEST: Duration = Duration::from_millis(SHORTEST_MS);
    /// The longest heartbeat interval.
    pub const LONGEST: Duration = Duration::from_millis(500);
    /// For how long after it asked a majority a leader knows that no other can have been elected, whatever the settings
    /// of the other masters are.
    pub(crate) const TRUSTED: Duration = Duration::from_micros(SHORTEST_MS * 1000 * LEASE as u64 / 2);

    /// Derives the settings from the interval `heartbeat`, which is raised to [`Self::SHORTEST`] or lowered to
    /// [`Self::LONGEST`] if it is outside of them.
    #[must_use]
    pub fn new(heartbeat: Duration) -> Self {
        let heartbeat = heartbeat.clamp(Self::SHORTEST, Self::LONGEST);
        Self { heartbeat }
    }

    /// The heartbeat interval.
    pub(crate) fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// The shortest and the longest election timeout.
    pub(crate) fn election(&self) -> Range<Duration> {
        self.heartbeat * ELECTION.start..self.heartbeat * ELECTION.end
    }

    /// For how long after a leader's message this master votes for no other candidate, and for how long after a
    /// majority's answer it accepts commands as the leader.
    pub(crate) fn lease(&self) -> Duration {
        self.heartbeat * LEASE
    }

    /// For how long after its last message a leader that has closed its connections keeps this master's vote. That is a quarter
    /// more than any leader trusts, and leaves a healthy one the time to connect again with its next heartbeat.
    pub(crate) fn lease_after_departure(&self) -> Duration {
        self.lease() * 5 / 8
    }

    /// How long a leader to which no majority answers stops sending, and also how long it then tries again.
    pub(crate) fn silence(&self) -> Duration {
        self.lease() * SILENCE
    }
}

impl Default for Timings {
    fn default() -> Self {
        Self::new(Self::SHORTEST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_leads_relies_on_what_everybody_keeps() {
        for millis in [0, 75, 100, 333, 500, 9000] {
            let timings = Timings::new(Duration::from_millis(millis));
            assert!(timings.lease() >= 2 * Timings::TRUSTED, "{timings:?}");
            assert!(
                timings.lease_after_departure() >= Timings::TRUSTED * 5 / 4,
                "{timings:?}"
            );
            // The follower with the shortest timeout receives the leader with the longest interval in time.
            assert!(
                timings.lease() + timings.election().start > Timings::LONGEST,
                "{timings:?}"
            );
        }
        assert_eq!(Timings::TRUSTED, Duration::from_micros(187_500));
        assert_eq!(Timings::default().lease(), Duration::from_millis(375));
    }
}
