//! Describes the chunkservers to the planners of repair, rebalancing, compaction and encoding.

use std::collections::BTreeSet;

use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;

use crate::replica_digests::ServerSession;
use crate::server::requests::placement::candidate;
use crate::server::shared::Master;
use gabion_plan::cluster_view::{ClusterView, Policy, Server};
use gabion_plan::hold_back::SMALL_FLEET_MAX;
use gabion_plan::paths::Host;
use gabion_state::balance;

impl Master {
    /// Returns the chunkservers and the repair policy as the planner takes them. Take the view to plan with before
    /// this: a later one may have replicas that wrongly count as verified here.
    pub(in crate::server) async fn repair_fleet(&self) -> Result<ClusterView, WireError> {
        let moves = self.read_stale(|view| balance::runs(view)).await?;
        let (rows, now) = (self.server_rows().await?, monotonic());
        let (heartbeats, term) = (self.fleet.read(Clone::clone), self.raft.established_term());
        let (mut servers, mut failed_disks) = (Vec::new(), BTreeSet::new());
        for entry @ (id, row) in &rows.list {
            let seen = heartbeats.seen(*id, row.incarnation);
            failed_disks.extend(seen.filter(|seen| seen.load.disks_failed > 0).map(|_| *id));
            let since = seen.map(|seen| seen.steady_since);
            let session = term.zip(since).map(|(term, since)| ServerSession { term, since });
            let verified = session.map(|session| self.memory.replica_digests.verified_replicas(*id, session));
            servers.push(Server {
                candidate: candidate(&heartbeats, entry, &rows, now),
                health: heartbeats.health(*id, row.incarnation, now),
                silent: heartbeats.silence(*id, row.incarnation, now).unwrap_or_default(),
                steady: now.saturating_sub(since.unwrap_or(now)),
                flapping: seen.is_some_and(|seen| seen.is_flapping(now)),
                verified_replicas: verified.unwrap_or_default(),
            });
        }
        let is_large = rows.list.iter().filter(|(_, row)| !row.retired).count() > SMALL_FLEET_MAX;
        let settings = self.settings();
        let repair = &settings.repair;
        let policy = Policy {
            suspect: settings.timing.suspect.0,
            urgent: repair.urgent.0,
            budget: repair.budget(is_large),
            moves,
        };
        let fleet = ClusterView::new(servers, policy).holding_back(repair.hold_back.0);
        let classes = self.memory.classes.lock().view();
        let slow_servers = self.memory.servers.disk_speeds.lock().avoided_servers();
        Ok(fleet
            .with_slow_servers(slow_servers)
            .with_classes(classes)
            .following_disks(repair.follows_disks())
            .with_route(self.memory.paths.route(|| Host::Master(self.id)))
            .with_failed_disks(failed_disks))
    }
}
