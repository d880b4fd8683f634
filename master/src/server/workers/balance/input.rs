//! Collects what the planner of moves needs to know about the chunkservers.

use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::AdminState;

use crate::config::BalanceSettings;
use crate::server::access::FleetAtTime;
use crate::server::shared::Master;
use crate::server_rows::ServerRows;
use gabion_plan::balance::flows::{PendingTransfers, Sums};
use gabion_plan::balance::{BalanceTrigger, Balancer, ClusterUsage, ServerUsage};
use gabion_plan::cluster_view::{ClusterView, ServerAvailability};
use gabion_plan::placement::{Candidate, condition};
use gabion_raft::fleet::ServerHeartbeats;

/// The chunkservers and the policy, as the planner needs them.
#[derive(Debug, Clone)]
pub(super) struct BalanceInput {
    pub(super) fleet: ClusterView,
    pub(super) heartbeats: FleetAtTime,
    pub(super) servers: Arc<ServerRows>,
    /// The chunks and servers for which making a replica failed a while ago.
    avoid: BTreeSet<(ChunkId, ServerId)>,
    pub(super) settings: BalanceSettings,
}

impl BalanceInput {
    pub(super) async fn collect(master: &Master) -> Result<Self, WireError> {
        Ok(Self {
            fleet: master.repair_fleet().await?,
            servers: master.server_rows().await?,
            heartbeats: master.fleet_now(),
            avoid: master.memory.repairs.avoided(),
            settings: master.settings().balance.clone(),
        })
    }

    pub(super) fn ids(&self) -> Vec<ServerId> {
        self.servers.list.iter().map(|(id, _)| *id).collect()
    }

    /// Returns what the heartbeats of `server` say; `None` if there are none.
    pub(super) fn seen(&self, server: ServerId) -> Option<&ServerHeartbeats> {
        let row = self.servers.get(server)?;
        self.heartbeats.fleet.seen(server, row.incarnation)
    }

    /// Returns how full each server is, including the transfers in progress.
    pub(super) fn levels(&self, flows: &PendingTransfers, sums: &Sums) -> ClusterUsage {
        let fill = |candidate: &Candidate| {
            let server = candidate.server;
            let load = self.seen(server).map(|seen| seen.load).unwrap_or_default();
            let used = load.bytes_total.saturating_sub(load.bytes_free);
            let aside = if load.disks_failed > 0 {
                Some("one of its disks has failed")
            } else if self.fleet.is_slow(server) {
                Some("its disk is slow")
            } else if load.bytes_total == 0 {
                Some("it has not reported its disk capacity")
            } else if flows.unclear.contains(&server) {
                Some("it is busy removing replicas")
            } else {
                self.exclusion(candidate)
            };
            let mut usage = ServerUsage::new(candidate.clone(), (load.bytes_total, used), sums, aside);
            usage.is_ssd_server = self.fleet.classes.is_ssd_server(server);
            usage
        };
        let serving = self.fleet.candidates().filter(|candidate| !candidate.retired);
        ClusterUsage::new(serving.map(fill).collect())
    }

    /// Returns the planner of moves within `budget`; `None` if `trigger` finds the servers even enough.
    pub(super) fn balancer(
        &self,
        trigger: &mut BalanceTrigger,
        usage: ClusterUsage,
        flows: PendingTransfers,
        budget: u64,
    ) -> Option<Balancer<'_>> {
        if flows.moving > 0 {
            // Another leader may have begun these moves: its aim is kept.
            *trigger = BalanceTrigger::begun();
        }
        let aim = trigger.target_deviation(&usage, self.settings.threshold_ppm())?;
        Some(Balancer::new(
            &self.fleet,
            usage,
            (aim, budget),
            flows.busy,
            &self.avoid,
        ))
    }

    /// Returns why no replicas are moved from a server or to it; `None` if they are.
    fn exclusion(&self, candidate: &Candidate) -> Option<&'static str> {
        if candidate.condition != AdminState::InService {
            return Some(condition(candidate.condition));
        }
        match self.fleet.standing(candidate.server) {
            ServerAvailability::Present if self.fleet.is_steady(candidate.server) => None,
            ServerAvailability::Present if candidate.is_unreachable => {
                Some("the leader or other servers cannot reach its address")
            }
            ServerAvailability::Present => Some("it has only just connected"),
            ServerAvailability::Silent
            | ServerAvailability::Overdue
            | ServerAvailability::Gone
            | ServerAvailability::Leaving => Some("it is unresponsive or keeps disconnecting"),
        }
    }
}
