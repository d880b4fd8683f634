//! Counts what fills the disks. This reads all chunks and extents, so it runs in the background, and only while somebody asks.

use std::collections::BTreeSet;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Health, SpaceBreakdown};
use gabion_protocol::process::wall_ms;
use tokio_util::sync::CancellationToken;

use crate::server::access::FleetAtTime;
use crate::server::shared::Master;
use gabion_raft::store::state_db::View;
use gabion_state::rows::RowsError;
use gabion_state::space::breakdown::{self, Visit};
use gabion_state::space::quotas;
use gabion_state::{key, read};

impl Master {
    /// Returns the last breakdown of the space in use, and whether a newer one is being counted.
    pub(in crate::server) async fn space_breakdown(&self, is_monitoring: bool) -> (Option<SpaceBreakdown>, bool) {
        let (view, fleet, stopping) = (self.raft.stale_view().await, self.fleet_now(), self.stopping.clone());
        // A leader that has just started must not keep a result that lacks some servers.
        let is_unheard = |(id, server): &(ServerId, key::Server)| {
            let is_lost = fleet.fleet.health(*id, server.incarnation, fleet.now) == Health::Lost;
            !server.retired && !is_lost && fleet.fleet.seen(*id, server.incarnation).is_none()
        };
        if self.epoch().is_some()
            && self
                .server_rows()
                .await
                .is_ok_and(|rows| rows.list.iter().any(is_unheard))
        {
            return (self.memory.breakdowns.postpone(is_monitoring).await, true);
        }
        let count = move || match count(&view, &fleet, &stopping) {
            Err(error) if !stopping.is_cancelled() => {
                tracing::error!(%error, "cannot count what fills the disks");
                None
            }
            counted => counted.ok(),
        };
        self.memory.breakdowns.get(is_monitoring, count).await
    }
}

fn count(view: &View, at: &FleetAtTime, stopping: &CancellationToken) -> Result<SpaceBreakdown, RowsError> {
    let (counted_at_ms, mut servers, mut bytes_used) = (wall_ms(), BTreeSet::new(), 0_u64);
    for (id, server) in read::servers(view)? {
        let (is_retired, info) = (server.retired, at.server_info(id, server));
        if !is_retired && info.health != Health::Lost && info.beat_age_ms.is_some() {
            servers.insert(id);
            bytes_used = bytes_used.saturating_add(info.load.bytes_total.saturating_sub(info.load.bytes_free));
        }
    }
    let for_each = |prefix: &[u8], visit: Visit<'_>| {
        view.for_each_between(prefix, &key::prefix_end(prefix), |key, value| {
            match stopping.is_cancelled() {
                true => Err(RowsError::Read("the master is shutting down".to_owned())),
                false => visit(key, value),
            }
        })
    };
    let (mut parts, is_exact) = breakdown::measure(view, &for_each, &|id| servers.contains(&id), breakdown::SAMPLE)?;
    parts.other = bytes_used.saturating_sub(parts.sum());
    Ok(SpaceBreakdown {
        counted_at_ms,
        is_exact,
        parts,
        quotas: quotas::count(view)?,
    })
}
