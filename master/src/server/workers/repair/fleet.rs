//! Describes the chunkservers to the planners of repair, rebalancing, compaction and encoding.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::process::monotonic;

use crate::replica_digests::ServerSession;
use crate::server::shared::Master;
use gabion_plan::cluster_view::{Budget, ClusterView, Policy, Server};
use gabion_plan::hold_back::SMALL_FLEET_MAX;
use gabion_state::{balance, key};

impl Master {
    /// Returns the chunkservers and the repair policy as the planner takes them. Take the view to plan with before
    /// this: a later one may have replicas that wrongly count as verified here.
    pub(in crate::server) async fn repair_fleet(&self) -> Result<ClusterView, WireError> {
        let moves = self.read_stale(|view| balance::runs(view)).await?;
        let (rows, now) = (self.server_rows().await?, monotonic());
        let (servers, candidates) = (&rows.list, self.candidates(&rows.list, &rows.conditions, now));
        let term = self.raft.established_term();
        let vouched = |server: ServerId, since: Duration| {
            let stay = term.map(|term| ServerSession { term, since });
            stay.map(|stay| self.replica_digests.verified_replicas(server, stay))
                .unwrap_or_default()
        };
        let is_large = candidates.iter().filter(|of| !of.retired).count() > SMALL_FLEET_MAX;
        let failed_disks = self.fleet.read(|fleet| {
            let has_failed_disk = |(id, row): &&(ServerId, key::Server)| {
                fleet
                    .seen(*id, row.incarnation)
                    .is_some_and(|seen| seen.load.disks_failed > 0)
            };
            servers.iter().filter(has_failed_disk).map(|(id, _)| *id).collect()
        });
        let servers = self.fleet.read(|fleet| {
            let both = servers.iter().zip(candidates);
            let server = |((id, row), candidate): (&(ServerId, _), _)| {
                let row: &key::Server = row;
                let seen = fleet.seen(*id, row.incarnation);
                Server {
                    candidate,
                    health: fleet.health(*id, row.incarnation, now),
                    silent: fleet.silence(*id, row.incarnation, now).unwrap_or_default(),
                    steady: seen.map_or(Duration::ZERO, |seen| now.saturating_sub(seen.steady_since)),
                    flapping: seen.is_some_and(|seen| seen.is_flapping(now)),
                    verified_replicas: seen.map(|seen| vouched(*id, seen.steady_since)).unwrap_or_default(),
                }
            };
            both.map(server).collect()
        });
        let settings = self.settings();
        let repair = &settings.repair;
        let policy = Policy {
            suspect: settings.timing.suspect.0,
            urgent: repair.urgent.0,
            budget: Budget {
                source: repair.source_budget(),
                target: repair.target_budget(),
                cluster: repair.cluster_budget(is_large),
            },
            moves,
        };
        let fleet = ClusterView::new(servers, policy).holding_back(repair.hold_back.0);
        Ok(fleet
            .following_disks(repair.follows_disks())
            .with_failed_disks(failed_disks))
    }
}
