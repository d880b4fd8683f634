//! Adopts the shards of stripes that were made after the backup.
//!
//! The masters cannot tell whether such a stripe was ever checked and committed. They rely on it alone only if it is complete and no
//! replica of its chunk is left, which shows that the replicas were dropped in its favour. Any other stripe is decoded. Nothing that a
//! chunkserver is known to hold is dropped here.

use gabion_protocol::checksum;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::limits::SALVAGED_STRIPES_MAX;
use gabion_protocol::messages::master::{FoundChunk, FoundStripe, LostStripe, SHARD_GENERATION};

use super::adoption;
use crate::chunks;
use crate::chunks::stripes::breaks_rack_rule;
use crate::store::key::{Chunk, ChunkKey, ChunkRole, ReplicaState, Stripe, StripeState};
use crate::store::reply::Refusal;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Gives known chunks their stripes. A chunk is left as it is if it has been deleted, or if it has this stripe or a later one.
pub(crate) fn attach_all(tx: &mut Tx<'_>, stripes: &[LostStripe]) -> Result<(), ApplyError> {
    at_most(stripes.len(), SALVAGED_STRIPES_MAX)?;
    for lost in stripes {
        let id = lost.chunk;
        let Some(old) = tx.get(&ChunkKey(id))?.filter(Chunk::has_data) else {
            continue;
        };
        if old.crc != lost.crc || old.is_shard() {
            return Err(Refusal::NotSalvageable { chunk: id }.into());
        }
        if let ChunkRole::Striped(known) = &old.role {
            if first_id(&ids(&lost.stripe)) <= first_id(&known.shards) {
                continue;
            }
            // The chunk was decoded and encoded again after the backup.
            known.ids().try_for_each(|shard| chunks::abandon(tx, shard))?;
        }
        let mut new = old.clone();
        attach(tx, id, &mut new, &lost.stripe, lost.has_replicas)?;
        chunks::change(tx, id, &old, Some(&new))?;
    }
    Ok(())
}

fn ids(found: &FoundStripe) -> Vec<Option<ChunkId>> {
    found.shards.iter().map(|shard| Some(shard.as_ref()?.chunk)).collect()
}

/// Returns the id of a stripe's first shard, even if that shard is missing. It orders the stripes of one chunk by their age.
fn first_id(shards: &[Option<ChunkId>]) -> Option<ChunkId> {
    let (index, id) = (0..).zip(shards).find_map(|(index, id)| Some((index, (*id)?)))?;
    let counter = id.counter.saturating_sub(index);
    Some(ChunkId { counter, ..id })
}

/// Adopts the shards of `found`, and makes them the stripe of `row`. The caller stores the row.
pub(super) fn attach(
    tx: &mut Tx<'_>,
    id: ChunkId,
    row: &mut Chunk,
    found: &FoundStripe,
    has_replicas: bool,
) -> Result<(), ApplyError> {
    if !is_consistent(row, found) {
        return Err(Refusal::NotSalvageable { chunk: id }.into());
    }
    let (layout, mut servers) = (found.layout, Vec::new());
    for (index, shard) in (0..).zip(&found.shards) {
        let Some(shard) = shard else { continue };
        if shard.chunk == id {
            return Err(Refusal::NotSalvageable { chunk: id }.into());
        }
        let as_chunk = FoundChunk {
            chunk: shard.chunk,
            generation: SHARD_GENERATION,
            length: layout.shard_length(usize::from(index)),
            crc: shard.crc,
            replicas: shard.replicas.clone(),
            stripe: None,
        };
        let (old, mut new) = adoption::rows(tx, &as_chunk, row.owner, 1)?;
        let holder = new.replicas_in(ReplicaState::Live).next();
        servers.push(holder.ok_or(Refusal::NotSalvageable { chunk: shard.chunk })?.server);
        new.role = ChunkRole::Shard { of: id, index };
        chunks::store(tx, shard.chunk, old.as_ref(), Some(&new))?;
    }
    let mut stripe = Stripe {
        layout,
        state: StripeState::Decoding,
        shards: ids(found),
        // The policy that made the stripe is lost, but the placement shows what it allowed.
        ignores_racks: breaks_rack_rule(tx.rows(), layout.scheme(), &servers, [].into_iter())?,
    };
    if !has_replicas {
        // These rows are forgotten and not ordered dropped. If such a replica turns up after all, it is adopted again. Keeping them
        // would also keep their servers from acting as proxies.
        row.replicas.retain(|replica| replica.state != ReplicaState::Live);
        for unfinished in &mut row.replicas {
            unfinished.state = ReplicaState::Dropping;
        }
        if stripe.is_complete() && row.wanted <= stripe.equivalent_replicas() {
            stripe.state = StripeState::Encoded;
        }
    }
    row.role = ChunkRole::Striped(stripe);
    Ok(())
}

/// Returns whether `found` has enough shards to decode the chunk `row`, and matches the chunk as far as the checksums show.
fn is_consistent(row: &Chunk, found: &FoundStripe) -> bool {
    let (layout, scheme) = (found.layout, found.layout.scheme());
    let data = found.shards.iter().take(scheme.data()).enumerate();
    let parts = data.map(|(index, shard)| (shard.as_ref().map(|shard| shard.crc), layout.shard_length(index)));
    layout.length() == row.length
        && found.shards.len() == scheme.shards()
        && found.shards.iter().flatten().count() >= scheme.data()
        && checksum::joined(parts).is_none_or(|crc| crc == row.crc)
}
