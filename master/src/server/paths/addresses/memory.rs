//! The results of connecting to advertised addresses, and the addresses of masters that configuration files name. All times
//! are monotonic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_plan::paths::Host;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Subjects;
use gabion_protocol::ids::{MasterId, ServerId};

use crate::server::chunkservers::memory::processes::Run;

/// Number of failures in a row after which an address is unreachable.
const FAILURES_MIN: u32 = 3;
/// Number of probes in a row after which the path to an address is broken. A server may start in the middle of a single one.
const CUT_OFF_MIN: u32 = 2;
/// A master that stops closes all its ports within this time.
const STOPPING: Duration = Duration::from_secs(2);
/// Most addresses of masters that are remembered from chunkservers' reports.
const LISTED_MAX: usize = 64;
/// How long such an address is remembered after the last report that named it.
const LISTED_KEPT: Duration = Duration::from_secs(10);

/// The result of one probe.
#[derive(Debug)]
pub(crate) enum Probed {
    Answered(Run),
    Failed(WireError),
    /// Only this master cannot connect, so the path is at fault and not the address.
    CutOff,
}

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
    /// The number of probes in a row that were [`Probed::CutOff`].
    cut_off: u32,
    /// Since when connections to the Raft address of this master have failed.
    raft_closed_since: Option<Duration>,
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

    /// Returns whether to probe again: after `period` if all is well, else immediately.
    pub(crate) fn is_due(&self, period: Duration, now: Duration) -> bool {
        let is_in_doubt = self.failures.is_some() || self.cut_off > 0 || self.raft_closed_since.is_some();
        is_in_doubt || self.probed_at.is_none_or(|at| now >= at + period)
    }

    /// Records whether connections to the Raft address of this master fail.
    pub(crate) fn record_raft(&mut self, is_closed: bool, now: Duration) {
        self.raft_closed_since = is_closed.then(|| self.raft_closed_since.unwrap_or(now));
    }

    /// Returns whether this master keeps answering at its client address, but not at its Raft address.
    pub(crate) fn is_only_raft_closed(&self) -> bool {
        let times = self.raft_closed_since.zip(self.probed_at);
        self.answered_by.is_some() && times.is_some_and(|(since, probed)| probed >= since + STOPPING)
    }

    /// Records the result of a probe. A server that is merely slow causes timeouts too, so they count only after `timeout`.
    pub(crate) fn record(&mut self, probed: Probed, timeout: Duration, now: Duration) {
        let (answered_by, error, cut_off) = match probed {
            Probed::Answered(run) => (Some(run), None, 0),
            Probed::Failed(error) => (None, Some(error), 0),
            Probed::CutOff => (None, None, self.cut_off.saturating_add(1)),
        };
        (self.probed_at, self.answered_by, self.cut_off) = (Some(now), answered_by, cut_off);
        // Any other error comes from the right server, which is starting or has too many connections.
        let is_failure = |error: &WireError| {
            use ErrorCode::{Timeout, Unreachable, WrongCluster, WrongKey};
            matches!(error.code, Unreachable | Timeout | WrongCluster | WrongKey)
        };
        let Some(error) = error.filter(is_failure) else {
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
    /// Returns the chunkservers whose addresses count as unreachable.
    pub(crate) fn unreachable_servers(&self) -> BTreeSet<ServerId> {
        let failed = self.servers.iter().filter(|(_, history)| history.failure.is_some());
        failed.map(|(id, _)| *id).collect()
    }

    /// Returns the servers that the other masters can connect to, although this one cannot.
    pub(crate) fn cut_off(&self) -> Vec<Host> {
        let servers = self
            .servers
            .iter()
            .map(|(id, history)| (Host::Chunkserver(*id), history));
        let masters = self.masters.iter().map(|(id, history)| (Host::Master(*id), history));
        let cut_off = masters
            .chain(servers)
            .filter(|(_, history)| history.cut_off >= CUT_OFF_MIN);
        cut_off.map(|(host, _)| host).collect()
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

    const ANSWERED: Probed = Probed::Answered(Incarnation([1; 16]));

    /// Returns after which of `codes`, one in each second, the address counts as unreachable. `None` is a success.
    fn verdicts(codes: &[Option<ErrorCode>]) -> Vec<usize> {
        let mut history = ProbeHistory::default();
        let is_unreachable = |second: &usize| {
            let result = codes[*second].map_or(ANSWERED, |code| Probed::Failed(WireError::new(code, "x")));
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

    fn refused() -> Probed {
        Probed::Failed(WireError::new(ErrorCode::Unreachable, "refused"))
    }

    #[test]
    fn an_address_that_other_masters_reach_is_a_broken_path_instead() {
        let mut probes = Probes::default();
        let counts = [
            refused(),
            refused(),
            refused(),
            Probed::CutOff,
            Probed::CutOff,
            ANSWERED,
        ]
        .map(|probed| {
            let history = probes.servers.entry(ServerId(1)).or_default();
            history.record(probed, Duration::ZERO, Duration::ZERO);
            (probes.unreachable_servers().len(), probes.cut_off().len())
        });
        assert_eq!(counts, [(0, 0), (0, 0), (1, 0), (0, 0), (0, 1), (0, 0)]);
    }

    #[test]
    fn only_a_later_answer_shows_that_a_master_with_a_closed_raft_port_runs() {
        let (mut history, at) = (ProbeHistory::default(), Duration::from_secs);
        let verdicts = [(0, ANSWERED), (1, ANSWERED), (2, ANSWERED), (3, refused())].map(|(second, probed)| {
            history.record(probed, at(4), at(second));
            history.record_raft(true, at(second));
            assert!(history.is_due(at(10), at(second)));
            history.is_only_raft_closed()
        });
        assert_eq!(verdicts, [false, false, true, false]);
    }
}
