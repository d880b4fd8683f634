//! Decides when a client needs a relay to reach the leader.
//!
//! Relayed clients can make a leader give way, so the evidence must be firm. Connections must have failed for a while, and a
//! follower must have named the master as the leader during that time. A master that was only down never qualifies.

use std::time::{Duration, Instant};

/// How long connections must have failed. One lost packet or a long link explains less.
const FAILING_MIN: Duration = Duration::from_millis(450);
/// How long an observation counts.
const VALID: Duration = Duration::from_secs(1);

/// What a client has observed about the direct path to one master since it last connected to it.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// The first and the last of a series of failures.
    failures: Option<(Instant, Instant)>,
    named: Option<Instant>,
    cut_off: Option<Instant>,
    /// Whether a relay has reached the master, which proves that the direct path is at fault.
    pub(crate) was_relayed: bool,
}

fn is_valid(observed: Option<Instant>, now: Instant) -> bool {
    observed.is_some_and(|observed| now.duration_since(observed) < VALID)
}

impl Reach {
    /// Records that an attempt to connect has failed or is still unanswered.
    pub(crate) fn failed(&mut self, now: Instant) {
        let first = self
            .failures
            .filter(|_| self.is_failing(now))
            .map_or(now, |(first, _)| first);
        self.failures = Some((first, now));
        if now.duration_since(first) >= FAILING_MIN && is_valid(self.named, now) {
            self.cut_off = Some(now);
        }
    }

    /// Records that a follower has named this master as the leader.
    pub(crate) fn named(&mut self, now: Instant) {
        self.named = Some(now);
    }

    pub(crate) fn is_failing(&self, now: Instant) -> bool {
        is_valid(self.failures.map(|(_, last)| last), now)
    }

    /// Returns whether the master leads, but cannot be reached directly.
    pub(crate) fn is_cut_off(&self, now: Instant) -> bool {
        is_valid(self.cut_off, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `history` takes 125 ms: `f` is a failure, and `n` a redirect to the master.
    fn is_cut_off_after(history: &str) -> bool {
        let (mut reach, mut now) = (Reach::default(), Instant::now());
        for event in history.chars() {
            now += Duration::from_millis(125);
            match event {
                'f' => reach.failed(now),
                'n' => reach.named(now),
                _ => {}
            }
        }
        reach.is_cut_off(now)
    }

    #[test]
    fn only_a_leader_that_keeps_failing_is_cut_off() {
        assert!(is_cut_off_after("fnfnfn"));
        assert!(!is_cut_off_after("fnfnnn"), "the link is long, or one packet was lost");
        assert!(!is_cut_off_after("ffffffffn"), "it was elected after a restart");
        assert!(!is_cut_off_after("n........fffff"), "it no longer leads");
        assert!(!is_cut_off_after("f........nfn"), "the failures are unrelated");
        assert!(!is_cut_off_after("fnfnf........n"), "the path may work again");
    }
}
