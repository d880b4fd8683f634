//! The leader's part in repair: it searches for chunks that need repair, proposes what the planner decides, sends replicate
//! orders with the answers to heartbeats, and handles their results.
//!
//! What counts is in the log: the orders are made from its rows, so a new leader goes on where the old one stopped. In memory
//! there is only what may be lost: the position of the search, the source that each replica is read from, the time since when
//! it has been in progress, and the servers that failed to make one. Proposals are bound to the term in which they were
//! planned.

mod fleet;
pub(in crate::server) mod memory;
pub(in crate::server) mod orders;
mod rereads;
pub(in crate::server) mod results;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::LEVEL_MENDING;
use gabion_protocol::process::monotonic;

use self::memory::RepairState;
use self::results::log_refused;
use super::rounds::{next_round, rest_for};
use crate::server::requests::placement::seed;
use crate::server::shared::{Master, batches, read_with};
use gabion_plan::cluster_view::{ClusterView, ServerAvailability};
use gabion_plan::recount::Recount;
use gabion_plan::repair::{self as planner, Plan};
use gabion_plan::search::{Hints, Search};
use gabion_raft::store::state_db::View;
use gabion_state::erasure::ErasureStep;
use gabion_state::repair::REPAIR_BATCH_MAX;
use gabion_state::{Command, read};

/// Interval of the rounds: a chunk in need waits for seconds anyway, so half of one more does not matter.
const LOOK: Duration = Duration::from_millis(500);
/// Interval of the rounds while the replicas of a lost server are scanned.
const WALKING: Duration = Duration::from_millis(100);
/// Interval of the rounds after one in which nothing could be done, as long as no server changes its availability.
const STUCK: Duration = Duration::from_secs(5);

/// The result of one round.
struct Look {
    search: Search,
    plan: Plan,
    /// Whether replicas are in progress.
    copying: bool,
}

/// Repairs chunks for as long as this master leads in `term`.
pub(super) async fn lead(master: &Master, term: u64) {
    *master.memory.repairs.state.lock() = RepairState::default();
    master.memory.repairs.busy.store(true, Ordering::Relaxed);
    let mut search = Search::default();
    let mut standings: (Vec<(ServerId, ServerAvailability)>, bool) = Default::default();
    let (mut pause, mut rested) = (LOOK, Duration::ZERO);
    let (mut rest, mut recount) = (Duration::ZERO, Recount::new(monotonic()));
    loop {
        let Some(woken) = next_round(std::mem::take(&mut rest), pause, &master.memory.repairs.wake).await else {
            continue;
        };
        let view = master.raft.stale_view().await;
        let fleet = match master.repair_fleet().await {
            Ok(fleet) => fleet,
            Err(error) => {
                tracing::debug!(%error, "cannot scan for chunks to repair");
                continue;
            }
        };
        if recount.is_due(&fleet, monotonic()) {
            master.memory.replica_counts.outdate();
        }
        // Also whether replicas may be moved: if not any more, those in progress are abandoned.
        let now = (fleet.standings().collect(), fleet.moves());
        if !woken && now == standings && monotonic() < rested {
            continue;
        }
        standings = now;
        let (began, least_rest) = (monotonic(), rest_for(standings.0.len()));
        let look = match master.plan_repairs(view, std::mem::take(&mut search), fleet).await {
            Ok(look) => look,
            Err(error) => {
                tracing::warn!(%error, "cannot scan for chunks to repair");
                continue;
            }
        };
        search = look.search;
        if search.is_backlogged() {
            // Each finished copy starts a round, so a large repair would otherwise take a whole core from clients.
            rest = monotonic().saturating_sub(began).min(LOOK);
        } else if !search.is_walking() {
            rest = least_rest;
        }
        let busy = !look.plan.adds.is_empty() || look.copying || search.is_walking();
        master.memory.repairs.busy.store(busy, Ordering::Relaxed);
        let idle = look.plan.is_empty() && !look.copying;
        pause = if search.is_walking() { WALKING } else { LOOK };
        rested = if idle && pause == LOOK {
            monotonic() + STUCK
        } else {
            Duration::ZERO
        };
        if let Err(error) = master.carry_out(term, look.plan).await {
            tracing::debug!(%error, "cannot record planned chunk repairs in the metadata");
        }
    }
}

impl Master {
    /// Searches for chunks and plans their repair, on a thread that may wait for the disk.
    async fn plan_repairs(&self, view: View, mut search: Search, fleet: ClusterView) -> Result<Look, WireError> {
        let (now, seed) = (monotonic(), seed());
        let mut state = self.memory.repairs.state.lock().copy_for_round();
        state.asked.retain(|_, until| *until > now);
        let hints = Hints {
            leaving: self.memory.servers.disks.leaving(),
            asked: state.asked.keys().copied().collect(),
            misplaced: Arc::clone(&self.memory.replica_counts.last().misplaced),
        };
        let (looked, mends_left) = (hints.leaving.clone(), self.memory.repairs.mends_left(now));
        let rereading = self.memory.repairs.rereads.for_round(now);
        let looking = read_with(view, move |view| {
            let look = search.round(view, &fleet, &hints, now).and_then(|mut chunks| {
                let mut progress = state.count_in_progress(&fleet, &chunks, now);
                progress.rereading = rereading;
                if read::level(view)? >= LEVEL_MENDING {
                    progress.mends_left = mends_left;
                }
                let plan = planner::plan(&fleet, &chunks, &progress, seed);
                plan.last_resorts.iter().for_each(|chunk| state.retries.begin(*chunk));
                let look = Look {
                    search,
                    plan,
                    copying: progress.cluster > 0,
                };
                // Shards that cannot move would fill the list of leaving replicas. Their servers report them again later.
                chunks.retain(|view| !view.leaving.is_empty() && !fleet.is_stranded_shard(view));
                Ok((look, chunks))
            });
            (state, look)
        });
        let (_, (state, look)) = looking.await?;
        self.memory.repairs.state.lock().put_back(state, now);
        let (look, chunks) = look?;
        self.memory.servers.disks.have_left(&looked, &chunks);
        Ok(look)
    }

    /// Proposes `plan` in the term in which it was made.
    async fn carry_out(&self, term: u64, plan: Plan) -> Result<(), WireError> {
        let Plan {
            adds,
            sources,
            give_ups,
            drops,
            decoded,
            mends,
            rereads,
            last_resorts,
        } = plan;
        for chunk in last_resorts {
            tracing::warn!(%chunk, "repairing a chunk with the intact blocks of damaged replicas or shards");
        }
        self.memory.repairs.begin_mends(&mends, monotonic());
        self.memory.repairs.rereads.begin(rereads, monotonic());
        Arc::make_mut(&mut self.memory.repairs.state.lock().assigned).extend(sources);
        if adds.len() + give_ups.len() + drops.len() > 0 {
            let (added, given_up, dropped) = (adds.len(), give_ups.len(), drops.len());
            tracing::info!(added, given_up, dropped, "repairing chunks");
        }
        for add in &adds {
            tracing::debug!(chunk = %add.chunk, targets = ?add.targets, "adding a replica");
            self.fleet.placed(&add.targets);
        }
        for (chunk, server, _) in &give_ups {
            tracing::debug!(%chunk, %server, "abandoning an unfinished replica");
        }
        for drop in &drops {
            tracing::debug!(chunk = %drop.chunk, server = %drop.server, "dropping a replica");
        }
        if !adds.is_empty() {
            self.ensure_ids_unused().await?;
        }
        let give_ups = batches(&give_ups, BATCH_ROWS_MAX, |replicas| Command::ReplicasAbandoned {
            replicas,
        });
        let adds = batches(&adds, REPAIR_BATCH_MAX, |plans| Command::AddReplicas { plans });
        let drops = batches(&drops, REPAIR_BATCH_MAX, |drops| Command::DropReplicas { drops });
        let ends = batches(&decoded, REPAIR_BATCH_MAX, |chunks| {
            Command::Erasure(ErasureStep::End { chunks })
        });
        // The commands do not depend on each other, so they can share the syncs of the log.
        let commands = Vec::from_iter(give_ups.chain(adds).chain(drops).chain(ends));
        let outcomes = try_join_all(commands.iter().map(|command| self.propose_in_term(term, command)));
        outcomes.await?.iter().for_each(log_refused);
        Ok(())
    }
}
