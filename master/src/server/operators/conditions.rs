//! Admin states of chunkservers: before a change is logged, the leader looks up what it would do to the chunks.
//!
//! Only the leader knows which servers answer, so it checks the change; the log then enforces that no needed replica is
//! forgotten (`state::conditions`). A change that is in force already is not checked again: the command may be a repeated one.
//!
//! A request examines a bounded number of replicas. For a larger server, a drain is checked against an estimate, because a wrong
//! estimate can only leave the drain waiting. Maintenance and removal could make chunks unreadable, so they wait for a scan of all
//! replicas, which runs in the background (`server_scans`).

use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::PLAN_EXAMPLES_MAX;
use gabion_protocol::messages::master::{AdminState, AdminStateChange, Op, Response, ServerPlan, ServerState};
use gabion_protocol::process::monotonic;

use super::server_scans::Circumstances;
use crate::server::access::FleetAtTime;
use crate::server::shared::{Master, no_such_server, read_many, read_with};
use gabion_plan::cluster_view::{ClusterView, ServerAvailability};
use gabion_plan::search::chunk_view;
use gabion_raft::store::state_db::View;
use gabion_state::key::{Condition, Phase, Server};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{conditions, read};

/// Rows of a server that are read at once.
const PAGE: usize = 1024;
/// Most replicas that one request examines.
const SAMPLE: usize = 8 * PAGE;
/// Longest wait of one request for a scan in the background. The client then asks again.
const SCAN_WAIT: Duration = Duration::from_secs(2);

/// The result of examining the first replicas of a server, and what is needed to examine all of them.
struct Sample {
    /// The plan, whose counts are extrapolated unless `is_exact`.
    plan: ServerPlan,
    is_exact: bool,
    view: View,
    fleet: ClusterView,
    circumstances: Circumstances,
}

impl Master {
    /// Returns all chunkservers with their admin states.
    pub(in crate::server) async fn server_states(&self, view: View) -> Result<Response, WireError> {
        let fleet = self.fleet_now();
        read_many(view, move |view| {
            let conditions = conditions::all(view)?;
            let servers = read::servers(view)?.into_iter();
            let servers = servers.map(|(id, row)| state(&fleet, id, row, conditions.get(&id).copied()));
            Ok(Response::Servers {
                now: read::now(view)?,
                servers: servers.collect(),
            })
        })
        .await
    }

    /// Returns what a chunkserver holds, and what draining, maintenance or removal would do to its chunks.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is no such server; or as [`Self::complete`].
    pub(in crate::server) async fn server_plan(&self, view: View, server: ServerId) -> Result<Response, WireError> {
        let sample = self.sample(view, server).await?.ok_or_else(|| no_such_server(server))?;
        Ok(Response::ServerPlan(Box::new(self.complete(sample).await?)))
    }

    /// As [`Self::server_plan`], but the counts of a large server are estimated.
    pub(in crate::server) async fn server_estimate(&self, view: View, server: ServerId) -> Result<Response, WireError> {
        let (plan, is_exact) = self.estimate(view, server).await?;
        let plan = Box::new(plan);
        Ok(Response::ServerEstimate { plan, is_exact })
    }

    /// Returns a plan from a bounded number of replicas, and whether it is exact.
    pub(in crate::server) async fn estimate(&self, view: View, id: ServerId) -> Result<(ServerPlan, bool), WireError> {
        let sample = self.sample(view, id).await?.ok_or_else(|| no_such_server(id))?;
        Ok((self.allowing_for_successor(sample.plan), sample.is_exact))
    }

    async fn sample(&self, view: View, server: ServerId) -> Result<Option<Sample>, WireError> {
        // The sessions are read first. If one ends meanwhile, the next request does not share a scan that relies on it.
        let (term, heartbeats) = (self.raft.established_term(), self.fleet_now());
        let (fleet, servers) = (self.repair_fleet().await?, self.server_rows().await?);
        // A scan does not rely on a server that is gone or flapping, so that server's restarts must not interrupt it.
        let others = fleet
            .standings()
            .filter(|(other, _)| *other != server && !fleet.is_unreliable(*other));
        let others = others.map(|(other, standing)| {
            let seen = servers
                .get(other)
                .and_then(|row| heartbeats.fleet.seen(other, row.incarnation));
            let session = seen.filter(|_| fleet.will_answer(other));
            (other, standing, session.map(|seen| seen.steady_since))
        });
        let circumstances = (term, others.collect());
        let sampled = read_with(view, move |view| -> Result<_, RowsError> {
            let Some(row) = read::server(view, server)? else {
                return Ok(None);
            };
            let state = state(&heartbeats, server, row, conditions::of(view, server)?);
            Ok(Some((walk(view, &fleet, state, SAMPLE, || false)?, fleet)))
        });
        let (view, sampled) = sampled.await?;
        Ok(sampled?.map(|((plan, is_exact), fleet)| Sample {
            plan,
            is_exact,
            view,
            fleet,
            circumstances,
        }))
    }

    /// Returns the exact plan for the server of `sample`.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] while its replicas are being scanned.
    async fn complete(&self, sample: Sample) -> Result<ServerPlan, WireError> {
        let plan = sample.plan;
        if sample.is_exact {
            return Ok(self.allowing_for_successor(plan));
        }
        let (server, state, stopping) = (plan.server.info.server, plan.server.clone(), self.stopping.clone());
        let scans = &self.memory.server_scans;
        let scan = scans.join(server, sample.circumstances, monotonic(), |ended| {
            tokio::task::spawn_blocking(move || {
                let must_stop = || stopping.is_cancelled() || ended.is_closed();
                let result = match walk(&sample.view, &sample.fleet, state, usize::MAX, must_stop) {
                    Ok((_, false)) => return,
                    result => result.map(|(plan, _)| plan).map_err(WireError::from),
                };
                ended.send_replace(Some((monotonic(), result)));
            });
        });
        let ended = async { scan?.wait_for(Option::is_some).await.ok()?.clone() };
        let Ok(Some((_, scanned))) = tokio::time::timeout(SCAN_WAIT, ended).await else {
            let message = format!("the leader is still examining the replicas of chunkserver number {server}");
            return Err(WireError::new(ErrorCode::Busy, message).help(
                "the leader continues in the background; run the command again, or allow more time with `--wait 5m`",
            ));
        };
        // Only the counts are taken from the scan, which may have ended a while ago.
        let mut scanned = scanned?;
        if scanned.last == 0 {
            (scanned.last, scanned.last_ids) = (plan.last, plan.last_ids);
        }
        Ok(self.allowing_for_successor(ServerPlan {
            server: plan.server,
            others: plan.others,
            racks: plan.racks,
            bytes_free: plan.bytes_free,
            now: plan.now,
            ..scanned
        }))
    }

    /// A successor cannot take the missing replicas before its predecessor is removed, so the removal must not wait for them.
    /// The log keeps their rows until they are repaired.
    fn allowing_for_successor(&self, mut plan: ServerPlan) -> ServerPlan {
        let server = plan.server.info.server;
        if self.processes().has_successor(server, monotonic()) {
            (plan.needed, plan.needed_ids) = (plan.last, plan.last_ids.clone());
        }
        plan
    }

    /// Takes the lock for changes of admin states, if it `is_needed`. The caller holds it until its change is logged, so that the check of the
    /// next change sees their result.
    pub(in crate::server) async fn lock_admin_states(
        &self,
        is_needed: bool,
    ) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        match is_needed {
            true => Some(self.memory.servers.admin_states.lock().await),
            false => None,
        }
    }

    /// Refuses a change of a chunkserver's admin state that would cost replicas; all other commands pass.
    ///
    /// # Errors
    /// As [`ServerPlan::allows`] and [`Self::complete`]; or a redirect to the leader.
    pub(in crate::server) async fn may_change(&self, op: &Op) -> Result<(), WireError> {
        let Op::SetCondition { server, change, force } = op else {
            return Ok(());
        };
        if *change == AdminStateChange::Serve {
            return Ok(());
        }
        let view = self.view().await?;
        if *change == AdminStateChange::Remove && self.processes().is_returning(*server, monotonic()) {
            let message = format!("cannot remove chunkserver number {server}: it is running, and is about to rejoin");
            return Err(WireError::new(ErrorCode::Conflict, message)
                .why("a chunkserver has started with the disks of that number")
                .help("wait until `gabion admin server list` shows it as alive, then remove the other entry with its name"));
        }
        // An unknown or removed server is for the log to refuse; or the command ran before, and the log has its answer.
        let Some(sample) = self.sample(view, *server).await? else {
            return Ok(());
        };
        if *change == AdminStateChange::Drain && !force && sample.plan.server.condition != AdminState::Draining {
            self.check_racks_without(&sample.fleet, &sample.plan.server.info)
                .await?;
        }
        let needs_exact_counts = match (change, sample.plan.server.condition) {
            (AdminStateChange::Serve | AdminStateChange::Drain, _)
            | (AdminStateChange::Maintain { .. }, AdminState::Maintenance { .. })
            | (AdminStateChange::Remove, AdminState::Removing) => false,
            (AdminStateChange::Maintain { .. }, _) => !force,
            (AdminStateChange::Remove, _) => true,
        };
        match needs_exact_counts {
            true => self.complete(sample).await?.allows(*change, *force),
            false => sample.plan.allows(*change, *force),
        }
    }
}

/// Returns whether `op` changes the admin state of a chunkserver.
pub(in crate::server) fn changes_admin_state(op: &Op) -> bool {
    matches!(op, Op::SetCondition { .. })
}

/// Returns the state of the chunkserver `id` from its rows and its heartbeats.
fn state(heartbeats: &FleetAtTime, id: ServerId, row: Server, condition: Option<Condition>) -> ServerState {
    ServerState {
        condition: condition.map(Into::into).unwrap_or_default(),
        retired: row.retired,
        info: heartbeats.server_info(id, row),
    }
}

/// Counts the replicas of `server`, and the chunks that need them. It examines at most `limit` replicas, and ends early if it
/// `must_stop`. The counts are then extrapolated. Returns the plan, and whether it is exact.
fn walk(
    rows: &dyn Rows,
    fleet: &ClusterView,
    server: ServerState,
    limit: usize,
    must_stop: impl Fn() -> bool,
) -> Result<(ServerPlan, bool), RowsError> {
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
    let (mut after, mut examined) = (None, 0);
    let has_ended = loop {
        let wanted = PAGE.min(limit - examined);
        if wanted == 0 || must_stop() {
            break read::held(rows, id, after, 1)?.is_empty();
        }
        let page = read::held(rows, id, after, wanted)?;
        for (chunk, held) in &page {
            count(rows, fleet, &mut plan, *chunk, held.live)?;
        }
        (after, examined) = (page.last().map(|(chunk, _)| *chunk), examined + page.len());
        if page.len() < wanted {
            break true;
        }
    };
    if !has_ended {
        extrapolate(&mut plan, examined as u64);
    }
    let dropping = read::drop_orders(rows, id, limit)?.len();
    plan.unsettled += dropping as u64;
    Ok((plan, has_ended && dropping < limit))
}

/// Scales the counts of `plan` from the `examined` replicas to the number that the server has reported.
fn extrapolate(plan: &mut ServerPlan, examined: u64) {
    let all = plan.server.info.load.chunks.max(examined);
    for count in [&mut plan.chunks, &mut plan.bytes, &mut plan.needed, &mut plan.last] {
        let scaled = u128::from(*count) * u128::from(all) / u128::from(examined.max(1));
        *count = u64::try_from(scaled).unwrap_or(u64::MAX);
    }
    // The examined chunks are the oldest, and may be much larger than the others.
    let load = plan.server.info.load;
    plan.bytes = plan.bytes.min(load.bytes_total.saturating_sub(load.bytes_free));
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
    let shard_of = view.stripe.as_ref().filter(|_| view.chunk.is_shard());
    // Each shard of a stripe needs a server of its own.
    let servers = shard_of.map_or(view.chunk.wanted, |stripe| stripe.scheme().shards() as u8);
    plan.wanted_max = plan.wanted_max.max(servers);
    plan.chunk_bytes_max = plan.chunk_bytes_max.max(view.chunk.length);
    let seen = fleet.assess(&view, &std::collections::BTreeSet::new());
    let good = match shard_of {
        Some(_) => fleet.verified_holders(&view).filter(|of| *of != server).count(),
        None => fleet.proved(&view, &seen).filter(|of| *of != server).count(),
    };
    if good < usize::from(view.chunk.wanted) {
        note(&mut plan.needed, &mut plan.needed_ids);
    }
    // A restart makes a lost chunk no worse. A server that is leaving or gone would take the chunk's remains with it.
    let is_unaffected = || fleet.standing(server) == ServerAvailability::Present && fleet.is_lost(&view);
    if !fleet.is_readable_without(&view, server) && !is_unaffected() {
        note(&mut plan.last, &mut plan.last_ids);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
