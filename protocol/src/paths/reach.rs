//! Decides when a client or a chunkserver needs a relay to reach the leader. All times are monotonic.
//!
//! Relayed peers can make a leader give way, so the evidence must be firm. Connections must have failed for a while, and a
//! follower must have named the master as the leader during that time. A master that was only down never qualifies.

use std::time::Duration;

/// How long connections must have failed. One lost packet or a long link explains less.
const FAILING_MIN: Duration = Duration::from_millis(450);
/// The same for heartbeats, which must arrive before the leader marks their server as suspect.
const FAILING_MIN_FOR_HEARTBEATS: Duration = Duration::from_millis(200);
/// How long an observation counts.
const VALID: Duration = Duration::from_secs(1);

/// What a process has observed about the direct path to one master since it last connected to it.
#[derive(Debug, Default)]
pub struct Reach {
    /// The first and the last of a series of failures.
    failures: Option<(Duration, Duration)>,
    named: Option<Duration>,
    cut_off: Option<Duration>,
    carries_heartbeats: bool,
    /// Whether a relay has reached the master, or its machine has not answered at all.
    pub is_broken: bool,
}

fn is_valid(observed: Option<Duration>, now: Duration) -> bool {
    observed.is_some_and(|observed| now.saturating_sub(observed) < VALID)
}

impl Reach {
    /// Returns the state for a chunkserver's heartbeats.
    #[must_use]
    pub fn for_heartbeats() -> Self {
        Self {
            carries_heartbeats: true,
            ..Self::default()
        }
    }

    /// Records that an attempt to connect has failed or is still unanswered.
    pub fn failed(&mut self, now: Duration) {
        let first = self
            .failures
            .filter(|_| self.is_failing(now))
            .map_or(now, |(first, _)| first);
        self.failures = Some((first, now));
        let least = if self.carries_heartbeats {
            FAILING_MIN_FOR_HEARTBEATS
        } else {
            FAILING_MIN
        };
        if now.saturating_sub(first) >= least && is_valid(self.named, now) {
            self.cut_off = Some(now);
        }
    }

    /// Records that a follower has named this master as the leader.
    pub fn named(&mut self, now: Duration) {
        self.named = Some(now);
    }

    /// Returns whether an attempt has failed recently.
    #[must_use]
    pub fn is_failing(&self, now: Duration) -> bool {
        is_valid(self.failures.map(|(_, last)| last), now)
    }

    /// Returns whether the master leads, but cannot be reached directly.
    #[must_use]
    pub fn is_cut_off(&self, now: Duration) -> bool {
        is_valid(self.cut_off, now)
    }

    /// Returns whether the master was [cut off](Self::is_cut_off) at any time.
    #[must_use]
    pub fn was_cut_off(&self) -> bool {
        self.cut_off.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `history` takes 125 ms: `f` is a failure, and `n` a redirect to the master.
    fn is_cut_off_after(history: &str) -> bool {
        let (mut reach, mut now) = (Reach::default(), Duration::ZERO);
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
