//! The leader's part in balance: it watches how full the chunkservers are, and has replicas moved from full ones to emptier
//! ones while repair has nothing to do.
//!
//! What counts is in the log: a move is rows, and repair carries it on until the replica at the source is dropped. In memory
//! there is only what may be lost: the positions of the scans, whether servers were uneven in the last round, and the
//! transfers that ended a moment ago. Proposals are bound to the term in which they were planned. While all servers are evenly
//! filled, a round reads their rows and the moves in progress, of which there are none, and scans no replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{AdminState, BalancePlan, Response, ServerFill, ServerMoves};
use gabion_protocol::process::monotonic;

use super::repair::results::log_refused;
use super::rounds::{next_round, rest_after};
use crate::config::BalanceSettings;
use crate::server::access::FleetAtTime;
use crate::server::shared::{Master, batches, read_many};
use gabion_plan::balance::flows::{PendingTransfers, RecentTransfers, Sums};
use gabion_plan::balance::sweep::Sweep;
use gabion_plan::balance::{BalanceTrigger, Balancer, ClusterUsage, Policy, ServerUsage, WHOLE_PPM};
use gabion_plan::cluster_view::{ClusterView, ServerAvailability};
use gabion_plan::placement::{Candidate, condition};
use gabion_raft::fleet::ServerHeartbeats;
use gabion_raft::store::state_db::View;
use gabion_state::balance::ReplicaMove;
use gabion_state::key::Server;
use gabion_state::repair::REPAIR_BATCH_MAX;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, balance, read};

/// Interval of the rounds: no disk fills up in less than hours.
const LOOK: Duration = Duration::from_secs(2);
/// Interval of the rounds while replicas are moved or searched for. The end of a move starts one earlier.
const MOVING: Duration = Duration::from_millis(500);
/// Most rounds of scanning for a plan that an operator asks for: a million rows, some seconds.
const PLAN_ROUNDS: usize = 250;
/// Every row is compared with all servers, so a cluster with more than this many gets proportionally fewer rounds.
const PLAN_SERVERS: usize = 16;
/// A plan ends after the round in which it has reached this many pairs of servers, so that it fits a message.
const PLAN_PAIRS: usize = 1024;
/// The budget of a plan for an operator, in bytes: it is not limited, because nothing is moved.
const NO_BUDGET: u64 = u64::MAX / 4;

/// What a leader keeps in memory from one round to the next.
#[derive(Debug, Default)]
struct BalancerState {
    sweep: Sweep,
    drive: BalanceTrigger,
    lately: RecentTransfers,
}

/// The result of one round.
#[derive(Debug, Default)]
struct BalanceScan {
    moves: Vec<ReplicaMove>,
    /// Whether replicas are being moved or searched for.
    busy: bool,
}

/// What a round needs to know of the chunkservers.
#[derive(Debug, Clone)]
struct BalanceInput {
    fleet: ClusterView,
    heartbeats: FleetAtTime,
    servers: BTreeMap<ServerId, Server>,
    /// The chunks and servers for which making a replica failed a while ago.
    avoid: BTreeSet<(ChunkId, ServerId)>,
    policy: Policy,
}

/// Balances the chunkservers for as long as this master leads in `term`.
pub(super) async fn lead(master: &Master, term: u64) {
    let mut memory = BalancerState::default();
    let (mut pause, mut rest) = (LOOK, Duration::ZERO);
    loop {
        let round = next_round(rest, pause, &master.memory.balance).await;
        // Repair goes first.
        if round.is_none() || master.memory.repairs.is_busy() {
            pause = LOOK;
            continue;
        }
        let began = monotonic();
        let look = match master.plan_moves_blocking(&mut memory).await {
            Ok(look) => look,
            Err(error) => {
                tracing::debug!(%error, "cannot plan rebalancing");
                pause = LOOK;
                continue;
            }
        };
        pause = if look.busy { MOVING } else { LOOK };
        rest = rest_after(began);
        if let Err(error) = master.begin_moves(term, look.moves).await {
            tracing::debug!(%error, "cannot start moving replicas for rebalancing");
        }
    }
}

impl Master {
    /// Collects what a round needs to know of the chunkservers.
    async fn scene(&self) -> Result<BalanceInput, WireError> {
        let fleet = self.repair_fleet().await?;
        let (servers, _) = self.servers().await?;
        Ok(BalanceInput {
            fleet,
            heartbeats: self.fleet_now(),
            servers: servers.into_iter().collect(),
            avoid: self.memory.repairs.avoided(),
            policy: policy(&self.settings().balance),
        })
    }

    /// Runs one round on a thread that may wait for the disk. If it fails, `memory` is forgotten.
    async fn plan_moves_blocking(&self, memory: &mut BalancerState) -> Result<BalanceScan, WireError> {
        let mut taken = std::mem::take(memory);
        let (view, scene) = (self.raft.stale_view().await, self.scene().await?);
        let (look, taken) = read_many(view, move |view| Ok((plan_moves(view, &scene, &mut taken)?, taken))).await?;
        *memory = taken;
        Ok(look)
    }

    /// Proposes `moves` in the term in which they were planned.
    async fn begin_moves(&self, term: u64, moves: Vec<ReplicaMove>) -> Result<(), WireError> {
        if moves.is_empty() {
            return Ok(());
        }
        tracing::info!(
            replicas = moves.len(),
            "rebalancing: moving replicas to chunkservers with lower utilisation"
        );
        for one in &moves {
            tracing::debug!(chunk = %one.chunk, from = %one.from, to = %one.to, "moving a replica");
            // The budget of this source was charged for the move.
            self.memory.repairs.assign(one.chunk, one.to, one.from);
            self.fleet.placed(&[one.to]);
        }
        self.ensure_ids_unused().await?;
        for command in batches(&moves, REPAIR_BATCH_MAX, |moves| Command::MoveReplicas { moves }) {
            log_refused(&self.propose_in_term(term, &command).await?);
        }
        Ok(())
    }

    /// Returns how full the chunkservers are, and which replicas would be moved.
    pub(in crate::server) async fn balance_plan(&self, view: View) -> Result<Response, WireError> {
        let scene = self.scene().await?;
        let plan = read_many(view, move |view| Ok(plan(view, &scene)?)).await?;
        Ok(Response::BalancePlan(Box::new(plan)))
    }
}

impl BalanceInput {
    fn ids(&self) -> Vec<ServerId> {
        self.servers.keys().copied().collect()
    }

    /// Returns what the heartbeats of `server` say; `None` if there are none.
    fn seen(&self, server: ServerId) -> Option<&ServerHeartbeats> {
        let row = self.servers.get(&server)?;
        self.heartbeats.fleet.seen(server, row.incarnation)
    }

    /// Returns how full each server is, with what is on its way to it and about to leave it.
    fn levels(&self, flows: &PendingTransfers, sums: &Sums) -> ClusterUsage {
        let fill = |candidate: &Candidate| {
            let server = candidate.server;
            let load = self.seen(server).map(|seen| seen.load).unwrap_or_default();
            let used = load.bytes_total.saturating_sub(load.bytes_free);
            let aside = if load.disks_failed > 0 {
                Some("one of its disks has failed")
            } else if load.bytes_total == 0 {
                Some("it has not reported its disk capacity")
            } else if flows.unclear.contains(&server) {
                Some("it is busy removing replicas")
            } else {
                self.aside(candidate)
            };
            ServerUsage::new(candidate.clone(), (load.bytes_total, used), sums, aside)
        };
        let serving = self.fleet.candidates().filter(|candidate| !candidate.retired);
        ClusterUsage::new(serving.map(fill).collect())
    }

    /// Returns the planner of moves within `budget`; `None` if `trigger` finds the servers even enough.
    fn balancer(
        &self,
        trigger: &mut BalanceTrigger,
        usage: ClusterUsage,
        flows: PendingTransfers,
        budget: u64,
    ) -> Option<Balancer<'_>> {
        if flows.moving > 0 {
            // Another leader may have begun these moves: its aim is kept.
            *trigger = BalanceTrigger::begun();
        }
        let aim = trigger.target_deviation(&usage, self.policy.threshold_ppm)?;
        Some(Balancer::new(
            &self.fleet,
            usage,
            (aim, budget),
            flows.busy,
            &self.avoid,
        ))
    }

    /// Returns why no replicas are moved from a server or to it; `None` if they are.
    fn aside(&self, candidate: &Candidate) -> Option<&'static str> {
        if candidate.condition != AdminState::InService {
            return Some(condition(candidate.condition));
        }
        match self.fleet.standing(candidate.server) {
            ServerAvailability::Present if self.fleet.is_steady(candidate.server) => None,
            ServerAvailability::Present if candidate.is_unreachable => Some("the leader cannot reach its address"),
            ServerAvailability::Present => Some("it has only just connected"),
            ServerAvailability::Silent
            | ServerAvailability::Overdue
            | ServerAvailability::Gone
            | ServerAvailability::Leaving => Some("it is unresponsive or keeps disconnecting"),
        }
    }
}

/// Returns the moves that should begin. It reads hardly any rows while all servers are evenly filled.
fn plan_moves(rows: &dyn Rows, scene: &BalanceInput, memory: &mut BalancerState) -> Result<BalanceScan, RowsError> {
    if !scene.fleet.moves() {
        return Ok(BalanceScan::default());
    }
    let as_told = scene.levels(&PendingTransfers::default(), &Sums::default());
    if memory.drive.is_done(&as_told, scene.policy.threshold_ppm) && balance::moves(rows, 1)?.is_empty() {
        return Ok(BalanceScan::default());
    }
    let flows = PendingTransfers::read(rows, &scene.ids())?;
    let sums = memory.lately.update(
        &flows,
        |server| scene.seen(server).map(|seen| seen.last),
        scene.heartbeats.now,
    );
    let mut look = BalanceScan {
        moves: Vec::new(),
        busy: flows.moving > 0,
    };
    let levels = scene.levels(&flows, &sums);
    let Some(mut balancer) = scene.balancer(&mut memory.drive, levels, flows, scene.policy.budget) else {
        return Ok(look);
    };
    let (moves, more) = memory.sweep.round(rows, &mut balancer, scene.heartbeats.now)?;
    look.busy |= more || !moves.is_empty();
    look.moves = moves;
    Ok(look)
}

/// Returns all moves that would be made if nothing changed meanwhile.
fn plan(rows: &dyn Rows, scene: &BalanceInput) -> Result<BalancePlan, RowsError> {
    let flows = PendingTransfers::read(rows, &scene.ids())?;
    let levels = scene.levels(&flows, &flows.sums());
    let fill = |fill: &ServerUsage| {
        let id = fill.candidate.server;
        let row = scene.servers.get(&id)?;
        Some(ServerFill {
            info: scene.heartbeats.server_info(id, row.clone()),
            bytes_used: fill.bytes_used,
            used_ppm: fill.ppm(),
            excluded_reason: fill.aside.map(str::to_owned),
        })
    };
    let mut plan = BalancePlan {
        runs: balance::runs(rows)?,
        threshold_ppm: scene.policy.threshold_ppm,
        mean_ppm: levels.mean_ppm(),
        servers: levels.fills().filter_map(fill).collect(),
        moves: Vec::new(),
        more: false,
        moving: flows.moving,
        moving_bytes: flows.moving_bytes,
    };
    // Like a leader that has just begun: while moves are in progress, it goes on until servers are within half the threshold.
    let Some(mut balancer) = scene.balancer(&mut BalanceTrigger::default(), levels, flows, NO_BUDGET) else {
        return Ok(plan);
    };
    let (mut sweep, mut pairs) = (Sweep::default(), BTreeMap::new());
    for _ in 0..(PLAN_ROUNDS * PLAN_SERVERS).div_ceil(PLAN_SERVERS.max(scene.servers.len())) {
        let (moves, more) = sweep.round(rows, &mut balancer, scene.heartbeats.now)?;
        for one in &moves {
            let length = read::chunk(rows, one.chunk)?.map_or(0, |chunk| chunk.length);
            let at = *pairs.entry((one.from, one.to)).or_insert_with(|| {
                plan.moves.push(ServerMoves {
                    from: one.from,
                    to: one.to,
                    copies: 0,
                    bytes: 0,
                });
                plan.moves.len() - 1
            });
            plan.moves[at].copies += 1;
            plan.moves[at].bytes += length;
        }
        plan.more = more;
        if !more || pairs.len() >= PLAN_PAIRS {
            break;
        }
    }
    Ok(plan)
}

/// Returns the configured policy in the planner's units.
fn policy(config: &BalanceSettings) -> Policy {
    Policy {
        threshold_ppm: u32::from(config.threshold) * (WHOLE_PPM / 100),
        budget: config.budget.0,
    }
}
