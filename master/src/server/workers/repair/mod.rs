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

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use gabion_protocol::Feature;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

use self::memory::RepairState;
use self::results::log_refused;
use super::worker::{Pace, Round, Worker};
use crate::server::memory::Memory;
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

/// Interval of the rounds: a chunk waits for several seconds before it is repaired anyway.
const INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the rounds while the replicas of a lost server are scanned.
const WALKING_INTERVAL: Duration = Duration::from_millis(100);
/// Interval of the searches after one in which nothing could be done, as long as no server changes its availability.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The result of one search.
struct Scan {
    search: Search,
    plan: Plan,
    /// Whether replicas are being copied.
    is_copying: bool,
}

/// Repairs chunks.
pub(super) struct Repairer {
    term: u64,
    search: Search,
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
            search: Search::default(),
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
        let Scan {
            search,
            plan,
            is_copying,
        } = scan(master, view, std::mem::take(&mut self.search), fleet).await?;
        let is_walking = search.is_walking();
        if search.is_backlogged() {
            // Each finished copy starts a round, so a large repair would otherwise take a whole core from clients.
            round.rest_at_least(monotonic().saturating_sub(began).min(INTERVAL));
        } else if !is_walking {
            round.rest_for_servers(self.searched_with.0.len());
        }
        if is_walking {
            round.repeat_within(WALKING_INTERVAL);
        }
        self.search = search;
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

/// Searches for chunks and plans their repair, on a thread that may wait for the disk.
async fn scan(master: &Master, view: View, mut search: Search, fleet: ClusterView) -> Result<Scan, WireError> {
    let (now, seed) = (monotonic(), seed());
    let mut state = master.memory.repairs.state.lock().copy_for_round();
    state.asked.retain(|_, until| *until > now);
    let hints = Hints {
        leaving: master.memory.servers.disks.leaving(),
        asked: state.asked.keys().copied().collect(),
        misplaced: Arc::clone(&master.memory.replica_counts.last().misplaced),
    };
    let (leaving, in_place_left) = (hints.leaving.clone(), master.memory.repairs.in_place_left(now));
    let rereading = master.memory.repairs.rereads.for_round(now);
    let scanning = read_with(view, move |view| {
        let scanned = search.round(view, &fleet, &hints, now).and_then(|mut chunks| {
            let mut progress = state.count_in_progress(&fleet, &chunks, now);
            progress.rereading = rereading;
            if read::level(view)? >= Feature::RepairInPlace.level() {
                progress.in_place_left = in_place_left;
            }
            let plan = planner::plan(&fleet, &chunks, &progress, seed);
            plan.last_resorts.iter().for_each(|chunk| state.retries.begin(*chunk));
            let scan = Scan {
                search,
                plan,
                is_copying: progress.cluster > 0,
            };
            // Shards that cannot move would fill the list of leaving replicas. Their servers report them again later.
            chunks.retain(|view| !view.leaving.is_empty() && !fleet.is_stranded_shard(view));
            Ok((scan, chunks))
        });
        (state, scanned)
    });
    let (_, (state, scanned)) = scanning.await?;
    master.memory.repairs.state.lock().put_back(state, now);
    let (scan, chunks) = scanned?;
    master.memory.servers.disks.have_left(&leaving, &chunks);
    Ok(scan)
}

/// Proposes `plan` in the term in which it was made.
async fn propose(master: &Master, term: u64, plan: Plan) -> Result<(), WireError> {
    let Plan {
        adds,
        sources,
        give_ups,
        drops,
        decoded,
        in_place,
        rereads,
        last_resorts,
    } = plan;
    for chunk in last_resorts {
        tracing::warn!(%chunk, "repairing a chunk with the intact blocks of damaged replicas or shards");
    }
    master.memory.repairs.begin_in_place(&in_place, monotonic());
    master.memory.repairs.rereads.begin(rereads, monotonic());
    Arc::make_mut(&mut master.memory.repairs.state.lock().assigned).extend(sources);
    if adds.len() + give_ups.len() + drops.len() > 0 {
        let (added, given_up, dropped) = (adds.len(), give_ups.len(), drops.len());
        tracing::info!(added, given_up, dropped, "repairing chunks");
    }
    for add in &adds {
        tracing::debug!(chunk = %add.chunk, targets = ?add.targets, "adding a replica");
        master.fleet.placed(&add.targets);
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
    let ends = batches(&decoded, REPAIR_BATCH_MAX, |chunks| {
        Command::Erasure(ErasureStep::End { chunks })
    });
    // The commands do not depend on each other, so they can share the syncs of the log.
    let commands = Vec::from_iter(give_ups.chain(adds).chain(drops).chain(ends));
    let outcomes = try_join_all(commands.iter().map(|command| master.propose_in_term(term, command)));
    outcomes.await?.iter().for_each(log_refused);
    Ok(())
}
