//! Counts what fills the disks. This reads all chunks and extents, so it runs in the background, and only while somebody asks.

use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{Health, SpaceAnswer, SpaceBreakdown, TreeSpace};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{ErrorCode, FsPath, WireError};
use tokio_util::sync::CancellationToken;

use super::memory::Breakdowns;
use crate::server::access::FleetAtTime;
use crate::server::requests::query::refused;
use crate::server::shared::{Master, read_many};
use gabion_raft::store::state_db::View;
use gabion_state::rows::RowsError;
use gabion_state::space::breakdown::{self, ForEach, Visit};
use gabion_state::space::{quotas, tree};
use gabion_state::{key, read};

impl Master {
    /// Returns the last breakdown of the space in use, and whether a newer one is being counted.
    pub(in crate::server) async fn space_breakdown(&self, is_monitoring: bool) -> (Option<SpaceBreakdown>, bool) {
        let measure = |view: &View, for_each: ForEach<'_>, servers: &Servers| {
            let (counted_at_ms, counts) = (wall_ms(), |id| servers.ids.contains(&id));
            let (mut parts, is_exact) = breakdown::measure(view, for_each, &counts, breakdown::SAMPLE)?;
            parts.other = servers.bytes_used.saturating_sub(parts.sum());
            Ok(SpaceBreakdown {
                counted_at_ms,
                is_exact,
                parts,
                quotas: quotas::count(view)?,
            })
        };
        self.counted(&self.memory.breakdowns, is_monitoring, measure).await
    }

    /// Does the same for the tree at `path`. A removed directory is accepted as long as it takes any space.
    pub(super) async fn tree_space(&self, path: FsPath) -> Result<SpaceAnswer, WireError> {
        let what = format!("cannot find {path}");
        let (path, missing) = read_many(self.view().await?, move |view| {
            Ok(match read::follow(view, &path) {
                Ok((resolved, _)) => (resolved, None),
                Err(error) => (path, Some(refused(&what, error))),
            })
        })
        .await?;
        if path.is_in_snapshot() {
            let error = WireError::new(ErrorCode::InvalidArgument, format!("{path} is in a snapshot"));
            return Err(error.help("`gabion snapshot rm --dry-run` shows what removing a snapshot would free"));
        }
        let breakdowns = self.memory.tree_breakdowns.of(&path);
        let measure = move |view: &View, for_each: ForEach<'_>, servers: &Servers| {
            let (counted_at_ms, counts) = (wall_ms(), |id| servers.ids.contains(&id));
            let space = tree::measure(view, for_each, &counts, (&path, breakdown::SAMPLE))?;
            Ok(TreeSpace { counted_at_ms, ..space })
        };
        let (last, is_counting) = self.counted(&breakdowns, false, measure).await;
        match missing {
            Some(error) if !is_counting && last.as_ref().is_some_and(|last| last.total.sum() == 0) => Err(error),
            _ => Ok(SpaceAnswer::Tree { last, is_counting }),
        }
    }

    /// Returns the last of the `breakdowns`, and whether `measure` is counting a newer one.
    async fn counted<T: Clone + Send + Sync + 'static>(
        &self,
        breakdowns: &Arc<Breakdowns<T>>,
        is_monitoring: bool,
        measure: impl FnOnce(&View, ForEach<'_>, &Servers) -> Result<T, RowsError> + Send + 'static,
    ) -> (Option<T>, bool) {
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
            return (breakdowns.postpone(is_monitoring).await, true);
        }
        let count = move || match count(&view, &fleet, &stopping, measure) {
            Err(error) if !stopping.is_cancelled() => {
                tracing::error!(%error, "cannot count what fills the disks");
                None
            }
            counted => counted.ok(),
        };
        breakdowns.get(is_monitoring, count).await
    }
}

/// The chunkservers that are not lost, and the bytes in use on them.
struct Servers {
    ids: BTreeSet<ServerId>,
    bytes_used: u64,
}

fn count<T>(
    view: &View,
    at: &FleetAtTime,
    stopping: &CancellationToken,
    measure: impl FnOnce(&View, ForEach<'_>, &Servers) -> Result<T, RowsError>,
) -> Result<T, RowsError> {
    let (mut ids, mut bytes_used) = (BTreeSet::new(), 0_u64);
    for (id, server) in read::servers(view)? {
        let (is_retired, info) = (server.retired, at.server_info(id, server));
        if !is_retired && info.health != Health::Lost && info.beat_age_ms.is_some() {
            ids.insert(id);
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
    measure(view, &for_each, &Servers { ids, bytes_used })
}
