//! Shows an operator which replicas rebalancing would move.

use gabion_protocol::error::WireError;
use gabion_protocol::messages::master::{BalancePlan, Response, ServerFill, ServerMoves};
use indexmap::IndexMap;

use super::input::BalanceInput;
use crate::server::shared::{Master, read_many};
use gabion_plan::balance::flows::PendingTransfers;
use gabion_plan::balance::sweep::Sweep;
use gabion_plan::balance::{BalanceTrigger, ServerUsage};
use gabion_raft::store::state_db::View;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{balance, read};

/// Most rounds of scanning for a plan that an operator asks for: a million rows, some seconds.
const PLAN_ROUNDS: usize = 250;
/// Every row is compared with all servers, so a cluster with more than this many gets proportionally fewer rounds.
const PLAN_SERVERS: usize = 16;
/// A plan ends after the round in which it has reached this many pairs of servers, so that it fits a message.
const PLAN_PAIRS: usize = 1024;
/// The budget of a plan for an operator, in bytes: it is not limited, because nothing is moved.
const NO_BUDGET: u64 = u64::MAX / 4;

/// Returns how full the chunkservers are, and which replicas would be moved.
pub(in crate::server) async fn answer(master: &Master, view: View) -> Result<Response, WireError> {
    let input = BalanceInput::collect(master).await?;
    let plan = read_many(view, move |view| Ok(plan(view, &input)?)).await?;
    Ok(Response::BalancePlan(Box::new(plan)))
}

/// Returns all moves that would be made if nothing changed meanwhile.
fn plan(rows: &dyn Rows, input: &BalanceInput) -> Result<BalancePlan, RowsError> {
    let flows = PendingTransfers::read(rows, &input.ids())?;
    let levels = input.levels(&flows, &flows.sums());
    let fill = |fill: &ServerUsage| {
        let id = fill.candidate.server;
        let row = input.servers.get(id)?;
        // A plan has only one mean, and an SSD server must not be compared with it.
        let separate = fill
            .is_ssd_server
            .then_some("servers with only SSDs are balanced separately");
        Some(ServerFill {
            info: input.heartbeats.server_info(id, row.clone()),
            bytes_used: fill.bytes_used,
            used_ppm: fill.ppm(),
            excluded_reason: fill.aside.or(separate).map(str::to_owned),
        })
    };
    let mut plan = BalancePlan {
        runs: balance::runs(rows)?,
        threshold_ppm: input.settings.threshold_ppm(),
        mean_ppm: levels.mean_ppm(),
        servers: levels.fills().filter_map(fill).collect(),
        moves: Vec::new(),
        more: false,
        moving: flows.moving,
        moving_bytes: flows.moving_bytes,
    };
    // The preview plans as a new leader does. If moves are in progress, it continues until servers are within half the threshold.
    let Some(mut balancer) = input.balancer(&mut BalanceTrigger::default(), levels, flows, NO_BUDGET) else {
        return Ok(plan);
    };
    let (mut sweep, mut pairs) = (Sweep::default(), IndexMap::new());
    for _ in 0..(PLAN_ROUNDS * PLAN_SERVERS).div_ceil(PLAN_SERVERS.max(input.servers.list.len())) {
        let (moves, more) = sweep.round(rows, &mut balancer, input.heartbeats.now)?;
        for one in &moves {
            let length = read::chunk(rows, one.chunk)?.map_or(0, |chunk| chunk.length);
            let pair = pairs.entry((one.from, one.to)).or_insert(ServerMoves {
                from: one.from,
                to: one.to,
                copies: 0,
                bytes: 0,
            });
            pair.copies += 1;
            pair.bytes += length;
        }
        plan.more = more;
        if !more || pairs.len() >= PLAN_PAIRS {
            break;
        }
    }
    plan.moves = pairs.into_values().collect();
    Ok(plan)
}
