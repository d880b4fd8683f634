//! Admin states of chunkservers: before a change is logged, the leader looks up what it would do to the chunks.
//!
//! Only the leader knows which servers answer, so it checks the change; the log then enforces that no needed replica is
//! forgotten (`state::conditions`). A change that is in force already is not checked again: the command may be a repeated one.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::PLAN_EXAMPLES_MAX;
use gabion_protocol::messages::master::{AdminStateChange, Op, Response, ServerPlan, ServerState};
use gabion_protocol::process::monotonic;

use crate::plan::cluster_view::{ClusterView, ServerAvailability};
use crate::plan::search::chunk_view;
use crate::server::access::FleetAtTime;
use crate::server::shared::{Master, read_many};
use crate::state::key::{Phase, Server};
use crate::state::rows::{Rows, RowsError};
use crate::state::{conditions, read};
use crate::store::state_db::View;

/// Rows of a server that are read at once.
const PAGE: usize = 1024;

impl Master {
    /// Returns all chunkservers with their admin states.
    pub(in crate::server) async fn server_states(&self, view: View) -> Result<Response, WireError> {
        let fleet = self.fleet_now();
        read_many(view, move |view| {
            let servers = read::servers(view)?.into_iter();
            let servers = servers.map(|(id, row)| state(view, &fleet, id, row));
            Ok(Response::Servers {
                now: read::now(view)?,
                servers: servers.collect::<Result<_, _>>()?,
            })
        })
        .await
    }

    /// Returns what a chunkserver holds, and what draining, maintenance or removal would do to its chunks.
    pub(in crate::server) async fn server_plan(&self, view: View, server: ServerId) -> Result<Response, WireError> {
        let plan = self.plan_of(view, server).await?;
        let unknown = || WireError::new(ErrorCode::NotFound, format!("there is no chunkserver number {server}"));
        let plan = plan.ok_or_else(unknown)?;
        Ok(Response::ServerPlan(Box::new(plan)))
    }

    /// As [`Self::server_plan`]; `None` if there is no such chunkserver.
    pub(in crate::server) async fn plan_of(
        &self,
        view: View,
        server: ServerId,
    ) -> Result<Option<ServerPlan>, WireError> {
        let (fleet, heartbeats) = (self.repair_fleet().await?, self.fleet_now());
        let has_successor = self.memory.processes.lock().has_successor(server, heartbeats.now);
        read_many(view, move |view| {
            let Some(row) = read::server(view, server)? else {
                return Ok(None);
            };
            let mut plan = walk(view, &fleet, state(view, &heartbeats, server, row)?)?;
            // Its successor cannot take the missing replicas before this server is removed, so the removal must not wait for
            // them. The log keeps their rows until they are repaired.
            if has_successor {
                (plan.needed, plan.needed_ids) = (plan.last, plan.last_ids.clone());
            }
            Ok(Some(plan))
        })
        .await
    }

    /// Refuses a change of a chunkserver's admin state that would cost replicas; all other commands pass.
    ///
    /// # Errors
    /// As [`ServerPlan::allows`]; or a redirect to the leader.
    pub(in crate::server) async fn may_change(&self, op: &Op) -> Result<(), WireError> {
        let Op::SetCondition { server, change, force } = op else {
            return Ok(());
        };
        if *change == AdminStateChange::Serve {
            return Ok(());
        }
        let view = self.view().await?;
        if *change == AdminStateChange::Remove && self.memory.processes.lock().is_returning(*server, monotonic()) {
            let message = format!("cannot remove chunkserver number {server}: it is running, and is about to rejoin");
            return Err(WireError::new(ErrorCode::Conflict, message)
                .why("a chunkserver has started with the disks of that number")
                .help("wait until `gabion admin server list` shows it as alive, then remove the other entry with its name"));
        }
        // An unknown or removed server is for the log to refuse; or the command ran before, and the log has its answer.
        let Some(plan) = self.plan_of(view, *server).await? else {
            return Ok(());
        };
        plan.allows(*change, *force)
    }
}

/// Returns the state of the chunkserver `id` from its rows and its heartbeats.
fn state(rows: &dyn Rows, heartbeats: &FleetAtTime, id: ServerId, row: Server) -> Result<ServerState, RowsError> {
    Ok(ServerState {
        condition: conditions::of(rows, id)?.map(Into::into).unwrap_or_default(),
        retired: row.retired,
        info: heartbeats.server_info(id, row),
    })
}

/// Counts the replicas of `server`, and the chunks that need them.
fn walk(rows: &dyn Rows, fleet: &ClusterView, server: ServerState) -> Result<ServerPlan, RowsError> {
    let id = server.info.server;
    let others: Vec<_> = fleet.takers().filter(|other| other.server != id).collect();
    let mut plan = ServerPlan {
        server,
        chunks: 0,
        bytes: 0,
        unsettled: 0,
        needed: 0,
        needed_ids: Vec::new(),
        last: 0,
        last_ids: Vec::new(),
        wanted_max: 0,
        chunk_bytes_max: 0,
        others: others.iter().map(|other| other.server).collect(),
        racks: fleet.count_racks(others.iter().map(|other| other.server)) as u64,
        bytes_free: others.iter().map(|other| other.bytes_free).sum(),
        now: read::now(rows)?,
    };
    let mut after = None;
    loop {
        let page = read::held(rows, id, after, PAGE)?;
        for (chunk, held) in &page {
            count(rows, fleet, &mut plan, *chunk, held.live)?;
        }
        after = page.last().map(|(chunk, _)| *chunk);
        if page.len() < PAGE {
            break;
        }
    }
    plan.unsettled += read::drop_orders(rows, id, usize::MAX)?.len() as u64;
    Ok(plan)
}

/// Adds the chunk `id` to `plan`; `live` is whether the server's replica of it is a live one.
fn count(
    rows: &dyn Rows,
    fleet: &ClusterView,
    plan: &mut ServerPlan,
    id: ChunkId,
    live: bool,
) -> Result<(), RowsError> {
    let server = plan.server.info.server;
    let view = chunk_view(rows, id)?.filter(|view| live && view.chunk.phase == Phase::Sealed);
    let Some(view) = view else {
        plan.unsettled += 1;
        return Ok(());
    };
    let note = |count: &mut u64, examples: &mut Vec<ChunkId>| {
        *count += 1;
        if examples.len() < PLAN_EXAMPLES_MAX {
            examples.push(id);
        }
    };
    plan.chunks += 1;
    plan.bytes += view.chunk.length;
    plan.wanted_max = plan.wanted_max.max(view.chunk.wanted);
    plan.chunk_bytes_max = plan.chunk_bytes_max.max(view.chunk.length);
    let seen = fleet.assess(&view, &std::collections::BTreeSet::new());
    let good = fleet.proved(&view, &seen).filter(|of| *of != server);
    if good.count() < usize::from(view.chunk.wanted) {
        note(&mut plan.needed, &mut plan.needed_ids);
    }
    let readable = |of: ServerId| of != server && fleet.standing(of) != ServerAvailability::Gone;
    if !fleet.sources(&view).iter().any(|replica| readable(replica.server)) {
        note(&mut plan.last, &mut plan.last_ids);
    }
    Ok(())
}
