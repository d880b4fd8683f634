//! Checks whether the policies fit the cluster: for the health checks, and before a drain.

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::health::MasterFacts;
use gabion_protocol::limits::ERASURE_POLICIES_MAX;
use gabion_protocol::messages::master::{ErasurePolicy, ServerInfo};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;
use gabion_plan::cluster_view::ClusterView;
use gabion_plan::erasure::placement::Racks;
use gabion_state::policies;
use gabion_state::read;

impl Master {
    /// Adds the facts for the health checks. A master that does not lead has none.
    pub(in crate::server) async fn add_erasure_facts(&self, facts: &mut MasterFacts) -> Result<(), WireError> {
        if self.epoch().is_none() {
            return Ok(());
        }
        facts.erasure_problems = self.memory.encodings.rejections(monotonic());
        let all = self.read_stale(|view| policies::page::<ErasurePolicy>(view, None, ERASURE_POLICIES_MAX));
        let mut unfit = all.await?;
        if !unfit.is_empty() {
            let racks = Racks::registered(&self.repair_fleet().await?);
            unfit.retain(|(_, policy)| !racks.fits(policy.scheme, policy.ignores_racks));
        }
        for (directory, policy) in unfit {
            let path = self.read_stale(move |view| read::path_of(view, directory)).await?;
            // The status page shows findings without a key, so they must not contain the path.
            let scheme = policy.scheme;
            let line =
                format!("a policy with the scheme {scheme} needs more chunkservers or racks; see `gabion ec status`");
            facts.erasure_problems.extend(path.map(|_| line));
        }
        facts.crowded_stripes = self.memory.replica_counts.last().crowded_stripes;
        Ok(())
    }

    /// Refuses to drain `server` if its shards could only go to racks that hold enough of their stripes already.
    pub(in crate::server) async fn check_racks_without(
        &self,
        fleet: &ClusterView,
        server: &ServerInfo,
    ) -> Result<(), WireError> {
        let others = fleet.takers().filter(|other| other.server != server.server);
        let (before, after) = (Racks::registered(fleet), Racks::among(fleet, others));
        let all = self
            .read_stale(|view| policies::page::<ErasurePolicy>(view, None, ERASURE_POLICIES_MAX))
            .await?;
        let lacks_racks = |policy: &ErasurePolicy| {
            let scheme = policy.scheme;
            before.fits(scheme, false) && after.fits(scheme, true) && !after.fits(scheme, policy.ignores_racks)
        };
        let Some((_, policy)) = all.into_iter().find(|(_, policy)| lacks_racks(policy)) else {
            return Ok(());
        };
        let message = format!(
            "cannot drain {}: on the other chunkservers, files with the scheme {} would not survive the loss of a rack",
            server.name, policy.scheme
        );
        let help = "add a chunkserver in the same rack first, or use --force to start the drain anyway; the chunkserver then keeps \
            its shards until they have a safe place";
        Err(WireError::new(ErrorCode::TooFewServers, message)
            .action(Action::GiveUp)
            .help(help))
    }
}
