//! From a stripe to replicas.
//!
//! [`begin`] only marks the stripe. Repair then creates the replicas, and checks each against the chunk's CRC as it always does. The
//! stripe is still read and repaired until [`end`] deletes it.

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::BATCH_ROWS_MAX;

use super::encoding;
use super::step::DecodedChunk;
use crate::chunks;
use crate::features::replication::{conditions, repair};
use crate::store::key::ChunkKey;
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Marks the stripes of the chunks `ids` for decoding, and gives up those that are not committed yet.
pub(super) fn begin(tx: &mut Tx<'_>, ids: &[ChunkId]) -> Result<(), ApplyError> {
    at_most(ids.len(), BATCH_ROWS_MAX)?;
    for &id in ids {
        encoding::abort(tx, id)?;
        if let Some(old) = tx.get(&ChunkKey(id))?.filter(|row| row.stripe().is_some()) {
            let mut new = old.clone();
            new.start_decoding();
            chunks::change(tx, id, &old, Some(&new))?;
        }
    }
    Ok(())
}

/// Deletes the stripes of those chunks that have enough good replicas. The outcome names the other chunks.
pub(super) fn end(tx: &mut Tx<'_>, decoded: &[DecodedChunk]) -> Result<Outcome, ApplyError> {
    at_most(decoded.len(), repair::REPAIR_BATCH_MAX)?;
    repair::each_chunk(tx, decoded.iter().map(|one| (one.chunk, one)), |tx, one| {
        let chunk = one.chunk;
        let row = repair::as_planned(tx, chunk, &one.planned)?;
        let needed = row.replicas_to_end_decoding();
        let needed = needed.ok_or(Refusal::ReplicasChanged { chunk })?;
        // No server has the number 0, so no replica is left out.
        let good = conditions::other_good_replicas(tx.rows(), chunk, &row, ServerId(0))?;
        let left = u8::try_from(conditions::count_unretired(tx.rows(), &good)?).unwrap_or(u8::MAX);
        if left < needed {
            return Err(Refusal::ReplicasNeeded { chunk, left, needed }.into());
        }
        Ok(chunks::remove_stripe(tx, chunk, &row)?)
    })
}
