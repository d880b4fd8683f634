//! Decides when a follower may stop waiting for a leader whose process has ended.
//!
//! A follower normally promises its leader not to vote for the length of its own lease. The leader relies on that for only
//! [`Timings::TRUSTED`], counted from before the follower received its last message. So a follower may vote again after
//! [`Timings::lease_after_departure`], whether or not the leader is really dead. Closed connections merely tell it that voting early is worthwhile: a
//! leader that is only slow keeps its connections, and is given the usual time.

use std::collections::HashMap;
use std::time::Duration;

use gabion_protocol::ids::Incarnation;

use crate::leadership::timings::Timings;
use crate::types::Vote;

/// How long a master that has promised its vote to a candidate does not stand itself.
const DEFERENCE: Duration = Duration::from_millis(100);

/// A message from a leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Contact {
    pub(super) vote: Vote,
    pub(super) process: Incarnation,
    /// The monotonic time of its arrival.
    pub(super) at: Duration,
}

/// What a follower knows about the presence of its leader.
#[derive(Debug, Default)]
pub(super) struct Departure {
    timings: Timings,
    /// The number of open connections from each process.
    connections: HashMap<Incarnation, usize>,
    last: Option<Contact>,
    defers_until: Duration,
}

impl Departure {
    pub(super) fn new(timings: Timings) -> Self {
        Self {
            timings,
            ..Self::default()
        }
    }

    pub(super) fn connected(&mut self, process: Incarnation) {
        *self.connections.entry(process).or_default() += 1;
    }

    pub(super) fn disconnected(&mut self, process: Incarnation) {
        self.connections.entry(process).and_modify(|open| *open -= 1);
        self.connections.retain(|_, open| *open > 0);
    }

    pub(super) fn heard(&mut self, contact: Contact) {
        self.last = Some(contact);
    }

    /// Returns the last message of the leader that this master follows with `vote`, if that leader has closed all its connections.
    pub(super) fn departed(&self, vote: Option<Vote>) -> Option<Contact> {
        self.last
            .filter(|last| Some(last.vote) == vote && !self.connections.contains_key(&last.process))
    }

    /// Returns whether this master may vote although its promise to the leader has not run out.
    pub(super) fn may_vote(&self, vote: Option<Vote>, now: Duration) -> bool {
        self.departed(vote)
            .is_some_and(|last| now >= last.at + self.timings.lease_after_departure())
    }

    /// Returns whether this master may stand for election.
    pub(super) fn may_stand(&self, vote: Option<Vote>, now: Duration) -> bool {
        self.may_vote(vote, now) && now >= self.defers_until
    }

    /// Records that this master has told a candidate that it would vote for it. Two candidates could depose each other.
    pub(super) fn defer(&mut self, now: Duration) {
        self.defers_until = now + DEFERENCE;
    }

    /// Records that this master has voted, so that only Raft's own rules apply from now on.
    pub(super) fn voted(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Incarnation = Incarnation([1; 16]);
    const RESTARTED: Incarnation = Incarnation([2; 16]);
    const WAIT: Duration = Duration::from_millis(235);
    const HEARD: Duration = Duration::from_secs(100);

    fn vote(term: u64) -> Vote {
        Vote::new_committed(term, 1)
    }

    /// Returns a follower to which the leader of term 5 has two connections.
    fn follower() -> Departure {
        let mut follower = Departure::default();
        follower.connected(LEADER);
        follower.connected(LEADER);
        follower.heard(Contact {
            vote: vote(5),
            process: LEADER,
            at: HEARD,
        });
        follower
    }

    #[test]
    fn a_leader_with_any_open_connection_gets_the_usual_time() {
        let (mut follower, late) = (follower(), HEARD + 100 * WAIT);
        assert!(!follower.may_vote(Some(vote(5)), late));
        follower.disconnected(LEADER);
        assert!(!follower.may_vote(Some(vote(5)), late));
        follower.disconnected(LEADER);
        follower.connected(RESTARTED);
        assert!(follower.may_vote(Some(vote(5)), late));
        follower.connected(LEADER);
        assert!(!follower.may_vote(Some(vote(5)), late));
    }

    #[test]
    fn nobody_votes_within_a_read_lease_or_against_a_later_leader() {
        let mut follower = follower();
        follower.disconnected(LEADER);
        follower.disconnected(LEADER);
        assert!(!follower.may_vote(Some(vote(5)), HEARD + Timings::TRUSTED.mul_f64(1.2)));
        assert!(!follower.may_vote(Some(vote(6)), HEARD + WAIT));
        assert!(follower.may_stand(Some(vote(5)), HEARD + WAIT));

        follower.defer(HEARD + WAIT);
        assert!(follower.may_vote(Some(vote(5)), HEARD + WAIT));
        assert!(!follower.may_stand(Some(vote(5)), HEARD + WAIT));
        follower.voted();
        assert!(!follower.may_vote(Some(vote(5)), HEARD + 100 * WAIT));
    }
}
