//! Visits all chunks in one pass over their rows, each with its stripe.
//!
//! The shards of a stripe have consecutive ids, so their rows arrive together. An encoded chunk is visited when they do, which costs
//! one lookup instead of one for each shard.

use std::collections::BTreeSet;

use gabion_protocol::ids::{ChunkId, ServerId};

use gabion_raft::store::state_db::View;
use gabion_state::erasure::stripes::{Shard, StripeRows};
use gabion_state::key::{self, Chunk, ChunkKey, ChunkRole, Key as _, Value as _};
use gabion_state::rows::RowsError;

/// Replicas that their own servers call damaged.
pub(super) type Damaged = BTreeSet<(ChunkId, ServerId)>;

/// Gets a chunk, and its stripe if that is committed.
type Visit<'a> = &'a mut dyn FnMut(ChunkId, &Chunk, Option<&StripeRows>);

/// Calls `visit` once for every chunk, including shards. The rows are not added to the cache.
pub(super) fn for_each_chunk(rows: &View, damaged: &Damaged, visit: Visit<'_>) -> Result<(), RowsError> {
    let mut stripe: Option<(ChunkId, Vec<Shard>)> = None;
    rows.for_each_between(ChunkKey::ALL, &key::prefix_end(ChunkKey::ALL), |key, value| {
        let row = ChunkKey::decode(key).zip(Chunk::decode(value).ok());
        let (ChunkKey(id), chunk) = row.ok_or_else(|| key::corrupt(key, "it is malformed"))?;
        if chunk.stripe().is_none() {
            visit(id, &chunk, None);
        }
        let ChunkRole::Shard { of, index } = chunk.role else {
            return Ok(());
        };
        if let Some((other, shards)) = stripe.take_if(|(other, _)| *other != of) {
            visit_stripe(rows, other, shards, visit)?;
        }
        let servers = chunk.kept().map(|replica| replica.server);
        let damaged: Vec<_> = servers.filter(|server| damaged.contains(&(id, *server))).collect();
        stripe.get_or_insert_with(|| (of, Vec::new())).1.push(Shard {
            index: index.into(),
            id,
            chunk,
            reported: damaged.clone(),
            damaged,
        });
        Ok(())
    })?;
    stripe.map_or(Ok(()), |(id, shards)| visit_stripe(rows, id, shards, visit))
}

/// Visits the chunk `id`, unless its stripe is not committed.
fn visit_stripe(rows: &View, id: ChunkId, shards: Vec<Shard>, visit: Visit<'_>) -> Result<(), RowsError> {
    let chunk = key::require(rows, &ChunkKey(id))?;
    if let Some(stripe) = chunk.stripe().cloned() {
        let found = StripeRows {
            id,
            chunk,
            stripe,
            shards,
        };
        visit(id, &found.chunk, Some(&found));
    }
    Ok(())
}
