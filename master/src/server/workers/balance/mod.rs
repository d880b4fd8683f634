//! Moves replicas from full chunkservers to emptier ones while repair has nothing to do.
//!
//! A move is rows, and repair carries it on until the replica at the source is dropped. Memory holds only what may be lost: the
//! positions of the scans, whether the servers were uneven in the last round, and the transfers that have just ended.

mod input;
pub(in crate::server) mod preview;

use std::time::Duration;

use gabion_protocol::error::WireError;
use tokio::sync::Notify;

use self::input::BalanceInput;
use super::repair::results::log_refused;
use super::worker::{Pace, Round, Worker, scan_with};
use crate::server::memory::Memory;
use crate::server::shared::{Master, batches};
use gabion_plan::balance::BalanceTrigger;
use gabion_plan::balance::flows::{PendingTransfers, RecentTransfers, Sums};
use gabion_plan::balance::sweep::Sweep;
use gabion_state::balance::ReplicaMove;
use gabion_state::repair::REPAIR_BATCH_MAX;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, balance};

/// Interval of the rounds. It takes hours to fill a disk, so there is no hurry.
const INTERVAL: Duration = Duration::from_secs(2);
/// Interval of the rounds while replicas are moved or searched for. The end of a move starts one earlier.
const MOVING_INTERVAL: Duration = Duration::from_millis(500);

/// What a scan takes over from the previous one.
#[derive(Debug, Default)]
struct BalancerState {
    sweep: Sweep,
    trigger: BalanceTrigger,
    recent: RecentTransfers,
}

/// Evens out the utilisation of the chunkservers.
pub(super) struct Rebalancer {
    term: u64,
    state: BalancerState,
}

impl Rebalancer {
    pub(super) fn new(term: u64) -> Self {
        Self {
            term,
            state: BalancerState::default(),
        }
    }
}

impl Worker for Rebalancer {
    const NAME: &str = "rebalancing";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::ZERO,
        interval: INTERVAL,
    };

    fn wake(memory: &Memory) -> Option<&Notify> {
        Some(&memory.balance)
    }

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        if round.is_repair_busy {
            return Ok(());
        }
        let (view, input) = (master.raft.stale_view().await, BalanceInput::collect(master).await?);
        let scanned = scan_with(view, &mut self.state, move |view, state| state.plan(view, &input)).await;
        round.rest_after_scan();
        let (moves, is_busy) = scanned?;
        if is_busy || !moves.is_empty() {
            round.repeat_within(MOVING_INTERVAL);
        }
        if moves.is_empty() {
            return Ok(());
        }
        tracing::info!(
            replicas = moves.len(),
            "rebalancing: moving replicas to chunkservers with lower utilisation"
        );
        propose_moves(master, self.term, &moves).await
    }
}

/// Proposes `moves` in the term in which they were planned.
pub(in crate::server) async fn propose_moves(
    master: &Master,
    term: u64,
    moves: &[ReplicaMove],
) -> Result<(), WireError> {
    for one in moves {
        tracing::debug!(chunk = %one.chunk, from = %one.from, to = %one.to, "moving a replica");
        // The budget of this source was charged for the move.
        master.memory.repairs.assign(one.chunk, one.to, one.from);
        master.fleet.lock().placed(&[one.to]);
    }
    master.ensure_ids_unused().await?;
    for command in batches(moves, REPAIR_BATCH_MAX, |moves| Command::MoveReplicas { moves }) {
        log_refused(&master.propose_in_term(term, &command).await?);
    }
    Ok(())
}

impl BalancerState {
    /// Returns the moves that should begin, and whether others are in progress or being searched for. It reads hardly any rows while
    /// all servers are evenly filled.
    fn plan(&mut self, rows: &dyn Rows, input: &BalanceInput) -> Result<(Vec<ReplicaMove>, bool), RowsError> {
        let reported = input.levels(&PendingTransfers::default(), &Sums::default());
        let is_even = self.trigger.is_done(&reported, input.settings.threshold_ppm());
        if !input.fleet.moves() || (is_even && balance::moves(rows, 1)?.is_empty()) {
            return Ok((Vec::new(), false));
        }
        let (flows, now) = (PendingTransfers::read(rows, &input.ids())?, input.heartbeats.now);
        let sums = self.recent.update(&flows, |server| Some(input.seen(server)?.last), now);
        let (levels, is_moving) = (input.levels(&flows, &sums), flows.moving > 0);
        let (moves, has_more) = match input.balancer(&mut self.trigger, levels, flows, input.settings.budget.0) {
            Some(mut balancer) => self.sweep.round(rows, &mut balancer, now)?,
            None => (Vec::new(), false),
        };
        Ok((moves, is_moving || has_more))
    }
}
