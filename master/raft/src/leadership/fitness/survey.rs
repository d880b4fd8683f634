//! What a master knows about the network of each master. All times are monotonic.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use gabion_protocol::machine::MachineTag;
use serde::{Deserialize, Serialize};

use gabion_protocol::paths::{Link, PathMonitor};

/// How long a relayed connection is remembered after its end.
const RELAY_KEPT: Duration = Duration::from_secs(10);
/// Most relayed machines that are remembered for each master. A report must fit into one packet, because large frames may be lost.
const RELAYED_MAX: usize = 6;
/// How long another master's report is used.
const REPORT_KEPT: Duration = Duration::from_secs(2);

/// A machine that reaches a leader only through a follower **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Relay {
    /// The master that the machine cannot reach.
    pub leader: u64,
    /// The machine's address, as the follower sees it.
    pub machine: IpAddr,
    /// The tag that the machine has stated. It is the same for all its addresses.
    pub tag: MachineTag,
    /// Whether the connection is a client's, and not a chunkserver's.
    pub is_client: bool,
    /// Whether the follower cannot connect to the leader's client address either.
    pub has_failed: bool,
}

/// What one master sees of the network **[format]**.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NetworkReport {
    /// Its links to the other masters, as far as their state is known.
    pub(crate) links: BTreeMap<u64, Link>,
    /// The machines whose connections it has recently relayed.
    pub(crate) relayed: Vec<Relay>,
    /// The number of chunkservers whose heartbeats it receives.
    pub(crate) chunkservers: u64,
}

/// The latest report of each master, after the time at which it was requested.
pub(super) type Reports = BTreeMap<u64, (Duration, NetworkReport)>;

/// This master's own measurements, and the reports of the others.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    paths: PathMonitor,
    pub(super) reports: Reports,
    /// When each relay was last in use.
    relayed: BTreeMap<Relay, Duration>,
    /// The last term whose leader has asked this master to take over.
    pub(crate) appointed_in: Option<u64>,
}

impl Survey {
    pub(crate) fn new(paths: PathMonitor) -> Self {
        Self {
            paths,
            ..Self::default()
        }
    }

    /// Records that this master relays a connection.
    pub(super) fn record_relay(&mut self, relay: Relay, now: Duration) {
        self.relayed.retain(|_, at| now < *at + RELAY_KEPT);
        let others = self
            .relayed
            .keys()
            .filter(|other| other.leader == relay.leader && **other != relay);
        if others.count() < RELAYED_MAX {
            self.relayed.insert(relay, now);
        }
    }

    /// Returns the report of this master, which receives the heartbeats of so many `chunkservers`.
    pub(crate) fn report(&self, chunkservers: usize, now: Duration) -> NetworkReport {
        let recent = self.relayed.iter().filter(|(_, at)| now < **at + RELAY_KEPT);
        NetworkReport {
            links: self.paths.links(),
            relayed: recent.map(|(relay, _)| *relay).collect(),
            chunkservers: chunkservers as u64,
        }
    }

    /// Returns the current reports, including that of this master, `id`.
    pub(super) fn all_reports(&mut self, id: u64, chunkservers: usize, now: Duration) -> Reports {
        self.reports.retain(|_, (asked, _)| now < *asked + REPORT_KEPT);
        self.reports.insert(id, (now, self.report(chunkservers, now)));
        self.reports.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_stays_small_and_forgets_old_relays() {
        let (mut survey, at) = (Survey::default(), Duration::from_secs);
        let relay = |number: u16| Relay {
            leader: u64::from(number % 6),
            machine: [number; 8].into(),
            tag: MachineTag([0; 4]),
            is_client: true,
            has_failed: false,
        };
        (0..1000).for_each(|number| survey.record_relay(relay(number), at(1)));
        assert!(gabion_protocol::messages::encode(&survey.report(1000, at(1))).len() < 1000);
        survey.record_relay(relay(1), at(9));
        assert_eq!(survey.report(0, at(11)).relayed, [relay(1)]);
    }
}
