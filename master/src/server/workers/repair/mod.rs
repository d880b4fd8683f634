//! Searches for chunks that need repair, and proposes what the planner decides.
//!
//! Repairs in progress are rows, and orders are made from those rows, so a new leader continues where the old one stopped. Memory
//! holds only what may be lost: the position of the search, the source and the age of each copy, and the servers that failed to
//! make one.

mod fleet;
pub(in crate::server) mod memory;
pub(in crate::server) mod orders;
mod rereads;
pub(in crate::server) mod results;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ReplicaId, ServerId};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

use self::memory::RepairState;
use self::results::log_refused;
use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::memory::Memory;
use crate::server::requests::placement::seed;
use crate::server::shared::{Master, batches};
use gabion_plan::cluster_view::{ClusterView, ServerAvailability};
use gabion_plan::recount::Recount;
use gabion_plan::repair::{self as planner, Plan};
use gabion_plan::search::{Hints, Search};
use gabion_raft::store::state_db::View;
use gabion_state::Command;
use gabion_state::erasure::ErasureStep;
use gabion_state::repair::REPAIR_BATCH_MAX;

/// Interval of the rounds: a chunk waits for several seconds before it is repaired anyway.
const INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the rounds while the replicas of a lost server are scanned.
const WALKING_INTERVAL: Duration = Duration::from_millis(100);
/// Interval of the searches after one in which nothing could be done, as long as no server changes its availability.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Longest time for making a replica, besides the time that it takes at [`SLOW_BYTES_PER_SECOND`].
const REPLICATION_TIME: Duration = Duration::from_secs(120);
/// The slowest disk or network that is worth a replica, in bytes per second.
const SLOW_BYTES_PER_SECOND: u64 = 1 << 20;

/// What a search takes over from the previous one.
#[derive(Default)]
struct SearchState {
    search: Search,
    /// Since when this leader has known each replica in progress.
    since: BTreeMap<ReplicaId, Duration>,
}

/// Repairs chunks.
pub(super) struct Repairer {
    term: u64,
    state: SearchState,
    recount: Recount,
    /// The availability of each chunkserver at the last search, and whether moves were allowed.
    searched_with: (Vec<(ServerId, ServerAvailability)>, bool),
    /// Until this monotonic time, only a signal or a change of `searched_with` causes another search.
    idle_until: Duration,
}

impl Repairer {
    pub(super) fn new(master: &Master, term: u64) -> Self {
        *master.memory.repairs.state.lock() = RepairState::default();
        // Other workers wait until the first search has shown that there is nothing to repair.
        master.memory.repairs.busy.store(true, Ordering::Relaxed);
        Self {
            term,
            state: SearchState::default(),
            recount: Recount::new(monotonic()),
            searched_with: Default::default(),
            idle_until: Duration::ZERO,
        }
    }
}

impl Worker for Repairer {
    const NAME: &str = "repair";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::ZERO,
        interval: INTERVAL,
    };

    fn wake(memory: &Memory) -> Option<&Notify> {
        Some(&memory.repairs.wake)
    }

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        let view = master.raft.stale_view().await;
        let fleet = master.repair_fleet().await?;
        if self.recount.is_due(&fleet, monotonic()) {
            master.memory.replica_counts.outdate();
        }
        // When rebalancing is stopped, a search abandons the moves in progress.
        let current = (fleet.standings().collect(), fleet.moves());
        if !round.is_woken && current == self.searched_with && monotonic() < self.idle_until {
            return Ok(());
        }
        self.searched_with = current;
        let began = monotonic();
        let (plan, is_copying) = scan(master, view, &mut self.state, fleet).await?;
        let is_walking = self.state.search.is_walking();
        if self.state.search.is_backlogged() {
            // Each finished copy starts a round, so a large repair would otherwise take a whole core from clients.
            round.rest_at_least(monotonic().saturating_sub(began).min(INTERVAL));
        } else if !is_walking {
            round.rest_for_servers(self.searched_with.0.len());
        }
        if is_walking {
            round.repeat_within(WALKING_INTERVAL);
        }
        let is_busy = !plan.adds.is_empty() || is_copying || is_walking;
        master.memory.repairs.busy.store(is_busy, Ordering::Relaxed);
        let is_idle = plan.is_empty() && !is_busy;
        self.idle_until = if is_idle {
            monotonic() + IDLE_INTERVAL
        } else {
            Duration::ZERO
        };
        propose(master, self.term, plan).await
    }
}

/// Searches for chunks and plans their repair. Also returns whether replicas are being copied.
async fn scan(
    master: &Master,
    view: View,
    state: &mut SearchState,
    fleet: ClusterView,
) -> Result<(Plan, bool), WireError> {
    let (repairs, now) = (&master.memory.repairs, monotonic());
    let (mut progress, assigned) = repairs.state.lock().begin_round(now);
    let leaving = master.memory.servers.disks.leaving();
    progress.in_place_left = repairs.in_place_left(now, |server| fleet.answers(server));
    let hints = Hints {
        leaving: leaving.clone(),
        asked: progress.asked.iter().copied().chain(repairs.rereads.chunks()).collect(),
        misplaced: Arc::clone(&master.memory.replica_counts.last().misplaced),
    };
    let scanning = scan_with(view, state, move |view, SearchState { search, since }| {
        let (mut chunks, mut assigned) = (search.round(view, &fleet, &hints, now)?, Arc::unwrap_or_clone(assigned));
        let copies = progress.take_stock(&fleet, &chunks, &mut assigned);
        since.retain(|copy, _| copies.contains_key(copy));
        for (copy, length) in copies {
            let allowed = REPLICATION_TIME + Duration::from_secs(length / SLOW_BYTES_PER_SECOND);
            if now > *since.entry(copy).or_insert(now) + allowed {
                progress.overdue.insert(copy);
            }
        }
        let plan = planner::plan(&fleet, &chunks, &progress, seed());
        assigned.extend(&plan.sources);
        // Shards that cannot move would fill the list of leaving replicas. Their servers report them again later.
        chunks.retain(|view| !view.leaving.is_empty() && !fleet.is_stranded_shard(view));
        Ok((plan, progress.cluster > 0, assigned, chunks))
    });
    let (mut plan, is_copying, assigned, still_leaving) = scanning.await?;
    repairs.rereads.hold_back(&mut plan, now);
    repairs.state.lock().put_back(assigned);
    master.memory.servers.disks.have_left(&leaving, &still_leaving);
    Ok((plan, is_copying))
}

/// Proposes `plan` in the term in which it was made.
async fn propose(master: &Master, term: u64, plan: Plan) -> Result<(), WireError> {
    let (adds, give_ups, drops) = (plan.adds, plan.give_ups, plan.drops);
    for chunk in plan.last_resorts {
        master.memory.repairs.state.lock().retries.begin(chunk);
        tracing::warn!(%chunk, "repairing a chunk with the intact blocks of damaged replicas or shards");
    }
    master.memory.repairs.begin_in_place(&plan.in_place, monotonic());
    if adds.len() + give_ups.len() + drops.len() > 0 {
        let (added, given_up, dropped) = (adds.len(), give_ups.len(), drops.len());
        tracing::info!(added, given_up, dropped, "repairing chunks");
    }
    for add in &adds {
        tracing::debug!(chunk = %add.chunk, targets = ?add.targets, "adding a replica");
        master.fleet.lock().placed(&add.targets);
    }
    for (chunk, server, _) in &give_ups {
        tracing::debug!(%chunk, %server, "abandoning an unfinished replica");
    }
    for drop in &drops {
        tracing::debug!(chunk = %drop.chunk, server = %drop.server, "dropping a replica");
    }
    if !adds.is_empty() {
        master.ensure_ids_unused().await?;
    }
    let give_ups = batches(&give_ups, BATCH_ROWS_MAX, |replicas| Command::ReplicasAbandoned {
        replicas,
    });
    let adds = batches(&adds, REPAIR_BATCH_MAX, |plans| Command::AddReplicas { plans });
    let drops = batches(&drops, REPAIR_BATCH_MAX, |drops| Command::DropReplicas { drops });
    let ends = batches(&plan.decoded, REPAIR_BATCH_MAX, |chunks| {
        Command::Erasure(ErasureStep::End { chunks })
    });
    // The commands do not depend on each other, so they can share the syncs of the log.
    let commands = Vec::from_iter(give_ups.chain(adds).chain(drops).chain(ends));
    let outcomes = try_join_all(commands.iter().map(|command| master.propose_in_term(term, command)));
    outcomes.await?.iter().for_each(log_refused);
    Ok(())
}
