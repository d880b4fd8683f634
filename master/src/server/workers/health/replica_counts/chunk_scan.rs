//! Visits chunks, each with its stripe: all of them in one pass over their rows, or single ones.
//!
//! The shards of a stripe have consecutive ids, so their rows arrive together. In a pass, an encoded chunk is visited when they do,
//! which costs one lookup instead of one for each shard.

use gabion_protocol::ids::ChunkId;

use super::standing::Damaged;
use gabion_raft::store::state_db::View;
use gabion_state::erasure::stripes::{Shard, StripeRows};
use gabion_state::key::{self, Chunk, ChunkKey, ChunkRole, Key as _, Value as _};
use gabion_state::rows::RowsError;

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
        let shards = &mut stripe.get_or_insert_with(|| (of, Vec::new())).1;
        shards.push(shard(index.into(), id, chunk, damaged));
        Ok(())
    })?;
    stripe.map_or(Ok(()), |(id, shards)| visit_stripe(rows, id, shards, visit))
}

/// Calls `visit` for the chunk `id` if [`for_each_chunk`] would.
pub(super) fn visit_chunk(rows: &View, damaged: &Damaged, id: ChunkId, visit: Visit<'_>) -> Result<(), RowsError> {
    let Some(chunk) = key::get(rows, &ChunkKey(id))? else {
        return Ok(());
    };
    let Some(stripe) = chunk.stripe() else {
        visit(id, &chunk, None);
        return Ok(());
    };
    let mut shards = Vec::new();
    for (index, id) in stripe.shards.iter().enumerate() {
        let Some(id) = *id else { continue };
        shards.push(shard(index, id, key::require(rows, &ChunkKey(id))?, damaged));
    }
    match shards.is_empty() {
        true => Ok(()),
        false => visit_stripe(rows, id, shards, visit),
    }
}

fn shard(index: usize, id: ChunkId, chunk: Chunk, damaged: &Damaged) -> Shard {
    let servers = chunk.kept().map(|replica| replica.server);
    let damaged: Vec<_> = servers.filter(|server| damaged.contains(&(id, *server))).collect();
    Shard {
        index,
        id,
        chunk,
        reported: damaged.clone(),
        damaged,
    }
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
