//! Gathers what the judge needs, and carries out its decision.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use gabion_protocol::net::names_loopback;
use gabion_protocol::paths::{Fault, Link, PathMonitor};
use gabion_protocol::process::monotonic;
use tokio::time::timeout;

use super::judge::{Handicap, Judge, Situation};
use super::stall::{LogProgress, STALL_MAX, StallDetector};
use super::survey::{Relay, Reports};
use super::syncs::SlowSyncs;
use crate::handle::RaftHandle;
use crate::network::connections::Purpose;
use crate::network::second_opinion::{Attempt, CONNECT_TIME};
use crate::network::wire::{Request, Response};
use crate::timer::every;

/// What the masters have found wrong with their network.
#[derive(Debug, Default)]
pub struct NetworkFaults {
    /// The bad links, each from one master to another.
    pub links: Vec<(u64, u64, Fault)>,
    /// The machines that could not reach this leader or an earlier one, each under one of its addresses.
    pub relays: Vec<Relay>,
    /// This master, and those that any master can connect to.
    pub running: BTreeSet<u64>,
}

impl NetworkFaults {
    /// Returns whether the master `to` runs, although the link from the master `from` to it is broken.
    #[must_use]
    pub fn is_only_cut_off(&self, from: u64, to: u64) -> bool {
        self.running.contains(&to) && self.links.contains(&(from, to, Fault::Broken))
    }
}

impl RaftHandle {
    /// Watches this master's disk and network, and gives way whenever another master would lead better. Never returns.
    /// `nearly_full` returns the voters that are short of disk space.
    pub async fn watch_fitness(&self, nearly_full: impl Fn() -> BTreeSet<u64>) {
        let mut timer = every(STALL_MAX / 4);
        let (mut slow_syncs, mut detector, mut judge) =
            (SlowSyncs::default(), StallDetector::default(), Judge::default());
        loop {
            // A healthy follower is only a few entries behind, so it has these by the next tick.
            let current_from = self.log_progress().committed;
            timer.tick().await;
            let (slow, slowest) = self.0.stats.take_slow();
            if let Some(slow) = slow_syncs.record(slow, slowest, monotonic()) {
                slow.warn();
            }
            let is_stalled = detector.is_only_this_disk_stalled(self.log_progress());
            let Some(mut situation) = self.situation(current_from) else {
                continue;
            };
            situation.nearly_full = nearly_full();
            situation.is_disk_stalled = is_stalled && self.is_established_leader();
            if let Some((successor, handicap)) = judge.decide(&situation, monotonic()) {
                self.give_way(successor, handicap).await;
            }
        }
    }

    /// Returns the other voter that would make the best leader; `None` if there is none, or if this master does not lead.
    pub fn best_successor(&self) -> Option<u64> {
        self.situation(self.log_progress().committed)?.best_successor()
    }

    /// Returns the monitor of all network paths of this master.
    #[must_use]
    pub fn paths(&self) -> &PathMonitor {
        &self.0.links.paths
    }

    /// Records that this master relays a connection. Repeat it every few seconds while that lasts.
    pub fn record_relay(&self, relay: Relay) {
        self.0.links.survey.lock().record_relay(relay, monotonic());
    }

    /// Returns what the masters have recently found wrong with their network. Only the leader has the reports of the others.
    #[must_use]
    pub fn network_faults(&self) -> NetworkFaults {
        let mut faults = NetworkFaults::default();
        faults.running.insert(self.id());
        for (from, (_, report)) in self.reports() {
            let reached = report.links.iter().filter(|(_, link)| **link != Link::Cut);
            faults.running.extend(reached.map(|(to, _)| *to));
            let bad = report
                .links
                .into_iter()
                .filter_map(|(to, link)| Some((from, to, link.fault()?)));
            faults.links.extend(bad);
            let failed = report.relayed.iter().filter(|relay| relay.has_failed);
            faults
                .links
                .extend(failed.map(|relay| (from, relay.leader, Fault::Broken)));
            faults.relays.extend(report.relayed);
        }
        let mut machines = BTreeSet::new();
        faults
            .relays
            .retain(|relay| machines.insert((relay.leader, relay.tag, relay.is_client)));
        faults
    }

    /// Returns whether the other masters can connect to `address` although this one cannot.
    pub async fn is_alone_cut_off_from(&self, address: &str) -> bool {
        let (members, links) = (self.watched().membership_config.membership().clone(), &self.0.links);
        let (request, mut asked) = (Request::TryAddress(address.to_owned()), Vec::new());
        for (id, node) in members.nodes() {
            if *id != self.id() && links.last_level(*id).is_some() {
                asked.push(links.ask((*id, node), Purpose::SecondOpinion, &request, 2 * CONNECT_TIME));
            }
        }
        if asked.is_empty() || names_loopback(address) {
            return false;
        }
        let (own, answers) = tokio::join!(Attempt::at(address), join_all(asked));
        let others = answers.into_iter().filter_map(|answer| match answer {
            Ok(Response::TriedAddress(attempt)) => Some(attempt),
            _ => None,
        });
        own.is_only_failure(&Vec::from_iter(others))
    }

    fn reports(&self) -> Reports {
        let now = monotonic();
        let chunkservers = self.0.fleet.read(|fleet| fleet.usable_count(now));
        self.0.links.survey.lock().all_reports(self.id(), chunkservers, now)
    }

    /// Transfers leadership to `successor`. If that fails, the other masters elect one of themselves.
    async fn give_way(&self, successor: u64, handicap: Handicap) {
        tracing::warn!(
            successor,
            "{}; transferring leadership to another master",
            handicap.reason()
        );
        // This master has the longest log, and would win that election.
        self.0.raft.runtime_config().elect(false);
        if let Err(error) = self.transfer_leader(successor).await {
            tracing::warn!(successor, %error, "leadership transfer failed; the masters will elect a new leader");
            let mut leadership = self.leader_watch();
            let replaced = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != self.id()));
            // If the others cannot elect a leader, a bad one is better than none.
            let _ = timeout(self.0.timings.silence(), replaced).await;
        }
        self.0.raft.runtime_config().elect(true);
    }

    /// Returns what this master knows about the voters, if it leads.
    fn situation(&self, current_from: u64) -> Option<Situation> {
        let watched = self.watched();
        let replication = watched.replication.as_ref()?;
        let matched = |id: u64| replication.get(&id).copied().flatten().map_or(0, |last| last.index);
        let voters = watched.membership_config.membership().voter_ids();
        let appointed_in = self.0.links.survey.lock().appointed_in;
        Some(Situation {
            leader: self.id(),
            term: watched.current_term,
            is_appointed: appointed_in.is_some_and(|term| term + 1 == watched.current_term),
            is_disk_stalled: false,
            voters: voters.map(|id| (id, matched(id))).collect(),
            current_from,
            nearly_full: BTreeSet::new(),
            reports: self.reports(),
        })
    }

    fn log_progress(&self) -> LogProgress {
        let watched = self.watched();
        LogProgress {
            appended: watched.last_log_index.unwrap_or(0),
            committed: watched.local_committed.map_or(0, |id| id.index),
            durable: self.0.stats.durable_index.load(Ordering::Relaxed),
            writing_for: self.0.stats.writing_for(),
        }
    }
}
