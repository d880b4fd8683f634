//! The results of connecting to advertised addresses, and the addresses of masters that configuration files name. All times
//! are monotonic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Subjects;
use gabion_protocol::ids::{MasterId, ServerId};

use crate::server::chunkservers::memory::processes::Run;

/// Number of failures in a row after which an address is unreachable.
const FAILURES_MIN: u32 = 3;
/// Most addresses of masters that are remembered from chunkservers' reports.
const LISTED_MAX: usize = 64;
/// How long such an address is remembered after the last report that named it.
const LISTED_KEPT: Duration = Duration::from_secs(10);

/// The recent probes of one address.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProbeHistory {
    pub(crate) address: String,
    /// When the last probe ended.
    pub(crate) probed_at: Option<Duration>,
    /// The process that answered the last probe.
    pub(crate) answered_by: Option<Run>,
    /// The number of failures in a row, and the time of the first one.
    failures: Option<(u32, Duration)>,
    /// The last error, if the address counts as unreachable.
    pub(crate) failure: Option<String>,
}

impl ProbeHistory {
    /// Starts a new history unless this one is about `address`.
    pub(crate) fn follow(&mut self, address: &str) {
        if self.address != address {
            *self = Self {
                address: address.to_owned(),
                ..Self::default()
            };
        }
    }

    /// Returns whether to probe again: after `period` if the last probe succeeded, else immediately.
    pub(crate) fn is_due(&self, period: Duration, now: Duration) -> bool {
        self.failures.is_some() || self.probed_at.is_none_or(|at| now >= at + period)
    }

    /// Records the result of a probe. A server that is merely slow causes timeouts too, so they count only after `timeout`.
    pub(crate) fn record(&mut self, result: Result<Run, WireError>, timeout: Duration, now: Duration) {
        (self.probed_at, self.answered_by) = (Some(now), result.as_ref().ok().copied());
        // Any other error comes from the right server, which is starting or has too many connections.
        let is_failure = |error: &WireError| {
            use ErrorCode::{Timeout, Unreachable, WrongCluster, WrongKey};
            matches!(error.code, Unreachable | Timeout | WrongCluster | WrongKey)
        };
        let Some(error) = result.err().filter(is_failure) else {
            (self.failures, self.failure) = (None, None);
            return;
        };
        let (count, since) = self.failures.get_or_insert((0, now));
        *count = count.saturating_add(1);
        if *count >= FAILURES_MIN && (error.code != ErrorCode::Timeout || now >= *since + timeout) {
            self.failure = Some(error.message);
        }
    }
}

/// What this master has found by probing. A follower probes only its own address.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// When this master began to accept connections.
    pub(crate) listening_since: Duration,
    pub(crate) servers: BTreeMap<ServerId, ProbeHistory>,
    pub(crate) masters: BTreeMap<MasterId, ProbeHistory>,
    /// The addresses of masters in the chunkservers' configurations, and when each was last reported.
    listed: BTreeMap<String, Duration>,
    /// The most masters that one chunkserver's configuration names, and when that was last reported.
    pub(crate) most_listed: (usize, Duration),
    /// The masters at listed addresses that belong to another Raft group.
    pub(crate) split_masters: Subjects,
    /// The masters at listed addresses that belong to no Raft group.
    pub(crate) unused_masters: Subjects,
}

impl Probes {
    /// Creates the empty results of a master that accepts connections from `now` on.
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            listening_since: now,
            ..Self::default()
        }
    }

    /// Returns the chunkservers whose addresses count as unreachable.
    pub(crate) fn unreachable_servers(&self) -> BTreeSet<ServerId> {
        let failed = self.servers.iter().filter(|(_, history)| history.failure.is_some());
        failed.map(|(id, _)| *id).collect()
    }

    /// Returns the process that answered the last probe of `server`.
    pub(crate) fn process_at(&self, server: ServerId) -> Option<Run> {
        self.servers.get(&server)?.answered_by
    }

    /// Records that a chunkserver's configuration names masters at `addresses`.
    pub(crate) fn record_listed(&mut self, addresses: Vec<String>, now: Duration) {
        let (most, reported) = self.most_listed;
        if addresses.len() >= most || now >= reported + LISTED_KEPT {
            self.most_listed = (addresses.len(), now);
        }
        for address in addresses {
            if self.listed.len() < LISTED_MAX || self.listed.contains_key(&address) {
                self.listed.insert(address, now);
            }
        }
    }

    /// Returns the addresses of masters that running chunkservers are configured with.
    pub(crate) fn listed(&mut self, now: Duration) -> Vec<String> {
        self.listed.retain(|_, reported| now < *reported + LISTED_KEPT);
        self.listed.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Incarnation;

    use super::*;

    /// Returns after which of `codes`, one in each second, the address counts as unreachable. `None` is a success.
    fn verdicts(codes: &[Option<ErrorCode>]) -> Vec<usize> {
        let mut history = ProbeHistory::default();
        let is_unreachable = |second: &usize| {
            let result = codes[*second].map_or(Ok(Incarnation([1; 16])), |code| Err(WireError::new(code, "x")));
            history.record(result, Duration::from_secs(4), Duration::from_secs(*second as u64));
            history.failure.is_some()
        };
        (0..codes.len()).filter(is_unreachable).collect()
    }

    #[test]
    fn only_lasting_failures_make_an_address_unreachable() {
        let [refused, slow, busy] = [ErrorCode::Unreachable, ErrorCode::Timeout, ErrorCode::Busy].map(Some);
        assert_eq!(
            verdicts(&[refused, refused, None, refused, refused, refused, slow, None]),
            [5, 6]
        );
        assert_eq!(verdicts(&[slow; 6]), [4, 5]);
        assert_eq!(verdicts(&[refused, refused, refused, busy, busy, busy]), [2]);
    }
}
