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
use gabion_state::erasure::stripes::Shard;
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
        read_many(view, move |view| {
            let (chunks, next) = page(view, &fleet, trouble, after)?;
            Ok(Response::ChunkPage { chunks, next })
        })
        .await
    }
}

/// Returns the health of `server`; a server that is not registered any more is lost.
fn health(rows: &dyn Rows, at: &FleetAtTime, server: ServerId) -> Result<Health, RowsError> {
    let row = read::server(rows, server)?.filter(|row| !row.retired);
    Ok(row.map_or(Health::Lost, |row| at.fleet.health(server, row.incarnation, at.now)))
}

/// Returns one page, and the chunk after which the next one begins; `None` after the last page.
fn page(
    rows: &dyn Rows,
    fleet: &FleetAtTime,
    trouble: ChunkProblem,
    after: Option<ChunkId>,
) -> Result<(Vec<UnhealthyChunk>, Option<ChunkId>), RowsError> {
    let mut found = Vec::new();
    let read = read::chunks(rows, after, ROWS)?;
    let end = read.last().map(|(id, _)| *id).filter(|_| read.len() == ROWS);
    for (id, chunk) in read {
        if chunk.phase != Phase::Sealed {
            continue;
        }
        let Some(view) = chunk_view(rows, id)? else { continue };
        found.extend(classify(rows, fleet, trouble, &view)?);
        if found.len() == CHUNKS {
            return Ok((found, Some(id)));
        }
    }
    Ok((found, end))
}

/// Returns the chunk `view` with its reachable replicas and damage reports if it has the problem `trouble`, else `None`.
fn classify(
    rows: &dyn Rows,
    fleet: &FleetAtTime,
    trouble: ChunkProblem,
    view: &ChunkView,
) -> Result<Option<UnhealthyChunk>, RowsError> {
    let live = view.chunk.replicas_in(ReplicaState::Live);
    let (mut reachable, mut hoped) = (Vec::new(), 0);
    for replica in live.filter(|replica| !view.damaged.contains(&replica.server)) {
        match health(rows, fleet, replica.server)? {
            Health::Alive => reachable.push(replica.server),
            Health::Suspect => hoped += 1,
            Health::Lost => {}
        }
    }
    let (mut good, mut expected, mut wanted) = (reachable.len(), reachable.len() + hoped, view.chunk.wanted);
    if let Some(stripe) = view.stripe.as_ref().filter(|_| !view.chunk.is_shard()) {
        let mut healths = BTreeMap::new();
        for replica in stripe.shards.iter().flat_map(Shard::intact) {
            healths.insert(replica.server, health(rows, fleet, replica.server)?);
        }
        let is_alive = |server| healths.get(&server) == Some(&Health::Alive);
        reachable.extend(stripe.readable(is_alive));
        good = good.max(stripe.worth(is_alive));
        expected = expected.max(stripe.worth(|server| healths.get(&server) != Some(&Health::Lost)));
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
