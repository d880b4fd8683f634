//! What to do when a chain of chunkservers makes no progress.

use std::time::Duration;

use gabion_protocol::limits::PEER_DIAL_MS;

/// A chunkserver that answers, but has stored less than another for so long, is left out.
const LAGGARD: Duration = Duration::from_secs(5);
/// If all chunkservers of a chain answer and none stores anything for so long, another chain is used.
const STANDSTILL: Duration = Duration::from_secs(10);
/// The shortest timeout of a chunkserver for the next one in its chain.
const HOP_TIMEOUT_MIN: Duration = Duration::from_millis(PEER_DIAL_MS);

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// It answered.
    Alive,
    /// It answered another chunkserver, but not this client.
    Indirect,
    /// No answer in time: it is hung, cut off, or just very busy.
    Silent,
    /// It refused or closed the connection: it is no longer there.
    Gone,
}

/// Returns the positions of the chunkservers that have failed by the strongest evidence there is. On an overloaded
/// machine, busy ones stop answering when another one is killed, and must not be left out with it.
pub(crate) fn failed_hops(pulses: impl Iterator<Item = ProbeResult> + Clone) -> Vec<usize> {
    let are = |wanted| {
        let found = pulses.clone().enumerate().filter(move |(_, pulse)| *pulse == wanted);
        found.map(|(position, _)| position).collect::<Vec<_>>()
    };
    let gone = are(ProbeResult::Gone);
    if gone.is_empty() {
        are(ProbeResult::Silent)
    } else {
        gone
    }
}

/// A chunkserver of a chain, as the writer sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HopView {
    /// The result of a probe a moment ago.
    pub(crate) pulse: ProbeResult,
    /// Number of bytes that it has stored, as it says.
    pub(crate) stored: u64,
}

/// What to do with a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChainDecision {
    /// Wait: all chunkservers are alive, just slow.
    Wait,
    /// Write the chunk again on another chain, without the chunkservers at these positions.
    Leave(Vec<usize>),
}

/// Decides about a chain that has made no progress for `silent`. A chunkserver that answers gets at least
/// `stall_timeout`, which a silent one has had during its probe.
pub(crate) fn decide(hops: &[HopView], silent: Duration, stall_timeout: Duration) -> ChainDecision {
    let dead = failed_hops(hops.iter().map(|hop| hop.pulse));
    if !dead.is_empty() {
        return ChainDecision::Leave(dead);
    }
    if silent < stall_timeout {
        return ChainDecision::Wait;
    }
    let least = hops.iter().map(|hop| hop.stored).min().unwrap_or(0);
    let most = hops.iter().map(|hop| hop.stored).max().unwrap_or(0);
    if silent >= LAGGARD && least < most {
        let laggards = hops.iter().enumerate().filter(|(_, hop)| hop.stored == least);
        return ChainDecision::Leave(laggards.map(|(position, _)| position).collect());
    }
    if silent >= STANDSTILL {
        return ChainDecision::Leave(Vec::new());
    }
    ChainDecision::Wait
}

/// Decides whether a writer keeps a chunkserver that answers probes, although the one before it in the chain timed out
/// on it. `delayed` is the time since the chunk's first such failure. Chunkservers do not know the client's `stall_timeout`,
/// so they may give up earlier than it wants.
pub(crate) fn tolerates_delay(delayed: Duration, stall_timeout: Duration) -> bool {
    HOP_TIMEOUT_MIN + delayed < stall_timeout
}

/// Returns the timeout of a request that the first chunkserver answers for its whole chain. A short `wait` must not end the
/// request before the chain has reported whose disk hangs, or else the first chunkserver would get the blame.
pub(crate) fn request_timeout(wait: Duration) -> Duration {
    wait.max(STANDSTILL)
}

#[cfg(test)]
mod tests {
    use super::*;

    use ProbeResult::{Alive, Gone, Silent};

    fn hops(views: &[(ProbeResult, u64)]) -> Vec<HopView> {
        let hop = |(pulse, stored): &(ProbeResult, u64)| HopView {
            pulse: *pulse,
            stored: *stored,
        };
        views.iter().map(hop).collect()
    }

    const SHORT: Duration = Duration::from_millis(700);

    #[test]
    fn the_dead_are_left_at_once_the_slow_are_not() {
        let leave = |hops: &[(ProbeResult, u64)]| decide(&self::hops(hops), SHORT, SHORT);
        assert_eq!(
            leave(&[(Alive, 5), (Silent, 3), (Alive, 3)]),
            ChainDecision::Leave(vec![1])
        );
        assert_eq!(leave(&[(Alive, 5), (Alive, 3), (Alive, 3)]), ChainDecision::Wait);
        assert_eq!(
            leave(&[(Silent, 5), (Alive, 3), (Gone, 3)]),
            ChainDecision::Leave(vec![2]),
            "the surer one"
        );
    }

    #[test]
    fn a_laggard_is_left_in_the_end_but_equals_wait_longer() {
        let after = |silent, hops: &[(ProbeResult, u64)]| decide(&self::hops(hops), silent, SHORT);
        assert_eq!(
            after(LAGGARD, &[(Alive, 5), (Alive, 3), (Alive, 5)]),
            ChainDecision::Leave(vec![1])
        );
        assert_eq!(after(LAGGARD, &[(Alive, 5), (Alive, 5)]), ChainDecision::Wait);
        assert_eq!(
            after(STANDSTILL, &[(Alive, 5), (Alive, 5)]),
            ChainDecision::Leave(vec![])
        );
    }

    #[test]
    fn a_timeout_between_chunkservers_is_tolerated_only_within_the_stall_timeout() {
        assert!(!tolerates_delay(Duration::ZERO, SHORT));
        assert!(tolerates_delay(LAGGARD, STANDSTILL));
        assert!(!tolerates_delay(STANDSTILL, STANDSTILL));
    }

    #[test]
    fn a_long_stall_timeout_also_applies_to_chunkservers_that_answer() {
        let (lagging, timeout) = (hops(&[(Alive, 5), (Alive, 3)]), 2 * STANDSTILL);
        assert_eq!(decide(&lagging, STANDSTILL, timeout), ChainDecision::Wait);
        assert_eq!(decide(&lagging, timeout, timeout), ChainDecision::Leave(vec![1]));
        let broken = hops(&[(Gone, 5), (Alive, 3)]);
        assert_eq!(decide(&broken, SHORT, timeout), ChainDecision::Leave(vec![0]));
    }
}
