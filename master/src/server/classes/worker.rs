//! Keeps the leader's view of the classes current, runs the scan, and begins the moves between servers.

use std::time::Duration;

use gabion_protocol::StoragePolicy;
use gabion_protocol::error::WireError;
use gabion_protocol::process::{monotonic, wall_ms};

use super::memory::Classes;
use crate::server::shared::Master;
use crate::server::workers::balance::propose_moves;
use crate::server::workers::worker::{Pace, Round, Worker, scan_with};
use gabion_plan::classes::chunk_set::ChunkSet;
use gabion_plan::classes::moves;
use gabion_plan::classes::sweep::{Outcome, Sweep};
use gabion_state::balance::ReplicaMove;
use gabion_state::policies;

/// The interval of the rounds while there is nothing to scan.
const INTERVAL: Duration = Duration::from_millis(500);

/// Moves replicas into their storage class.
pub(in crate::server) struct ClassMover {
    term: u64,
    sweep: Sweep,
    /// The chunks with a replica that must move to another server.
    queue: ChunkSet,
}

impl ClassMover {
    pub(in crate::server) fn new(master: &Master, term: u64) -> Self {
        *master.memory.classes.lock() = Classes::default();
        Self {
            term,
            sweep: Sweep::default(),
            queue: ChunkSet::default(),
        }
    }

    /// Continues the scan, and returns its outcome if a pass ends.
    async fn scan(&mut self, master: &Master) -> Result<Option<Outcome>, WireError> {
        let has_policies = !master
            .read_stale(|view| policies::page::<StoragePolicy>(view, None, 1))
            .await?
            .is_empty();
        master.memory.classes.lock().has_policies = has_policies;
        if !has_policies && !master.memory.classes.lock().view().space().is_mixed() {
            self.sweep = Sweep::default();
            return Ok(Some(Outcome::default()));
        }
        let (view, fleet) = (master.raft.stale_view().await, master.repair_fleet().await?);
        scan_with(view, &mut self.sweep, move |view, sweep| {
            sweep.round(view, &fleet, monotonic(), wall_ms())
        })
        .await
    }

    /// Replaces the previous outcome, if there is a new one, and updates the planners' view.
    fn publish(&mut self, master: &Master, outcome: Option<Outcome>) {
        let chunk_bytes = master.fleet_now().chunk_bytes;
        let mut classes = master.memory.classes.lock();
        if let Some(mut outcome) = outcome {
            self.queue = std::mem::take(&mut outcome.remote);
            classes.outcome = outcome;
        }
        classes.refresh(chunk_bytes, monotonic());
    }

    async fn plan_moves(&mut self, master: &Master, round: &Round) -> Result<Vec<ReplicaMove>, WireError> {
        if round.is_repair_busy || self.queue.after(None).next().is_none() {
            return Ok(Vec::new());
        }
        let (view, fleet) = (master.raft.stale_view().await, master.repair_fleet().await?);
        if !fleet.moves() {
            return Ok(Vec::new());
        }
        let (budget, avoid) = (master.settings().balance.budget.0, master.memory.repairs.avoided());
        scan_with(view, &mut self.queue, move |view, queue| {
            moves::plan(view, &fleet, queue, budget, &avoid)
        })
        .await
    }
}

impl Worker for ClassMover {
    const NAME: &str = "storage classes";
    const PACE: Pace = Pace::Scanning {
        rest: Duration::ZERO,
        interval: INTERVAL,
    };

    async fn round(&mut self, master: &Master, round: &mut Round) -> Result<(), WireError> {
        let outcome = self.scan(master).await?;
        self.publish(master, outcome);
        let moves = self.plan_moves(master, round).await?;
        round.rest_after_scan();
        if self.sweep.is_scanning() {
            round.repeat_within(Duration::ZERO);
        }
        if moves.is_empty() {
            return Ok(());
        }
        tracing::info!(
            replicas = moves.len(),
            "moving replicas to chunkservers with their storage class"
        );
        propose_moves(master, self.term, &moves).await
    }
}
