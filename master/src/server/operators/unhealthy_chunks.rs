//! Lists unhealthy chunks for operators, page by page: those with too few, damaged or unreachable replicas.
//!
//! This scans chunk rows, because no index covers what depends on which servers answer: each page reads a bounded number of
//! rows, and may find nothing in them.

use std::collections::BTreeMap;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{ChunkProblem, Health, Response, UnhealthyChunk};

use crate::server::access::FleetAtTime;
use crate::server::shared::{Master, read_many};
use gabion_plan::cluster_view::ChunkView;
use gabion_plan::search::chunk_view;
use gabion_raft::store::state_db::View;
use gabion_state::key::{Phase, ReplicaState};
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// Chunk rows that one page reads.
const ROWS: usize = 8192;
/// Most chunks in one page: with their replicas and damage reports they fit a message.
const CHUNKS: usize = 100;

impl Master {
    /// Returns a page of the chunks after `after` that have the problem `trouble`, and where the next page begins.
    pub(in crate::server) async fn troubled(
        &self,
        view: View,
        trouble: ChunkProblem,
        after: Option<ChunkId>,
    ) -> Result<Response, WireError> {
        let fleet = self.fleet_now();
        read_many(view, move |view| Ok(page(view, &fleet, trouble, after)?)).await
    }
}

/// Returns the page that follows the chunk `after`.
fn page(
    rows: &dyn Rows,
    at: &FleetAtTime,
    trouble: ChunkProblem,
    after: Option<ChunkId>,
) -> Result<Response, RowsError> {
    let servers = read::servers(rows)?.into_iter().filter(|(_, row)| !row.retired);
    let healths = BTreeMap::from_iter(servers.map(|(id, row)| (id, at.fleet.health(id, row.incarnation, at.now))));
    let (mut chunks, read) = (Vec::new(), read::chunks(rows, after, ROWS)?);
    let mut next = read.last().map(|(id, _)| *id).filter(|_| read.len() == ROWS);
    for (id, _) in read.into_iter().filter(|(_, chunk)| chunk.phase == Phase::Sealed) {
        let Some(view) = chunk_view(rows, id)? else { continue };
        chunks.extend(classify(rows, &healths, trouble, &view)?);
        if chunks.len() == CHUNKS {
            next = Some(id);
            break;
        }
    }
    Ok(Response::ChunkPage { chunks, next })
}

/// Returns the chunk `view` with its reachable replicas and damage reports if it has the problem `trouble`, else `None`.
fn classify(
    rows: &dyn Rows,
    healths: &BTreeMap<ServerId, Health>,
    trouble: ChunkProblem,
    view: &ChunkView,
) -> Result<Option<UnhealthyChunk>, RowsError> {
    let live = view.chunk.replicas_in(ReplicaState::Live);
    let intact = live.map(|of| of.server).filter(|of| !view.damaged.contains(of));
    let is_alive = |server| healths.get(&server) == Some(&Health::Alive);
    let may_return = |server| healths.get(&server).is_some_and(|health| *health != Health::Lost);
    let mut reachable = Vec::from_iter(intact.clone().filter(|server| is_alive(*server)));
    let mut expected = intact.filter(|server| may_return(*server)).count();
    let (mut good, mut wanted) = (reachable.len(), view.chunk.wanted);
    if let Some(stripe) = view.stripe.as_ref().filter(|_| !view.chunk.is_shard()) {
        reachable.extend(stripe.readable(is_alive));
        good = good.max(stripe.worth(is_alive));
        expected = expected.max(stripe.worth(may_return));
        wanted = wanted.max(stripe.stripe.equivalent_replicas());
    }
    let is_in_trouble = match trouble {
        ChunkProblem::Damaged => !view.reported.is_empty(),
        // An absent shard is reported as a problem of its chunk.
        ChunkProblem::Under | ChunkProblem::Missing if view.chunk.is_shard() => false,
        ChunkProblem::Under => expected < usize::from(wanted),
        ChunkProblem::Missing => good == 0,
    };
    if !is_in_trouble {
        return Ok(None);
    }
    let damaged = read::damaged(rows, view.id)?;
    Ok(Some(UnhealthyChunk {
        info: read::chunk_info(view.id, &view.chunk),
        reachable,
        damaged: damaged
            .into_iter()
            .map(|(server, damage)| (server, damage.what))
            .collect(),
    }))
}
