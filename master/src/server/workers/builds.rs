//! Records what chunkservers report about the chunks and shards that they build for compaction and encoding. These results stay in
//! memory until their worker has all of them.

use std::collections::BTreeMap;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::HEALTH_TEXT_BYTES_MAX;
use gabion_protocol::messages::master::OrderResult;
use gabion_protocol::text::cut;

use crate::server::shared::Master;
use gabion_plan::compaction::ReplicaResult;
use gabion_state::key::Phase;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{compaction, read};

/// The worker that a chunk is being built for.
#[derive(Clone, Copy)]
enum Owner {
    Compaction,
    Encoder,
}

/// Records those results of `server` that belong to compaction or encoding, and returns the others.
///
/// # Errors
/// If the rows cannot be read.
pub(in crate::server) async fn take(
    master: &Master,
    server: ServerId,
    mut done: Vec<OrderResult>,
) -> Result<Vec<OrderResult>, WireError> {
    let chunks = Vec::from_iter(done.iter().filter_map(subject));
    let owners = master.read_stale(move |view| owners(view, &chunks)).await?;
    let (compactions, encodings) = (&master.memory.compactions, &master.memory.encodings);
    done.retain(|result| {
        let Some((&chunk, owner)) = subject(result).and_then(|chunk| owners.get_key_value(&chunk)) else {
            return true;
        };
        let (replica, built) = match *result {
            OrderResult::Replicated {
                replica, length, crc, ..
            } => (replica, ReplicaResult::Made { length, crc }),
            OrderResult::ReplicationFailed { replica, ref why, .. } => {
                let task = match owner {
                    Owner::Compaction => "write a compacted chunk",
                    Owner::Encoder => "build a shard",
                };
                tracing::warn!(%server, %chunk, why, "a chunkserver failed to {task}");
                (replica, ReplicaResult::Failed)
            }
            OrderResult::StripeChecked { ref failure, .. } => {
                let failure = failure.as_ref().map(|why| cut(why, HEALTH_TEXT_BYTES_MAX).to_owned());
                encodings.record_check(chunk, server, failure);
                return false;
            }
            _ => return true,
        };
        match owner {
            Owner::Compaction => compactions.record(chunk, replica, built),
            Owner::Encoder => encodings.record_shard(chunk, server, built),
        }
        false
    });
    Ok(done)
}

/// Returns the chunk that `result` is about, if it may be one that is being built.
fn subject(result: &OrderResult) -> Option<ChunkId> {
    match *result {
        OrderResult::Replicated { chunk, .. } | OrderResult::ReplicationFailed { chunk, .. } => Some(chunk),
        OrderResult::StripeChecked { first_shard, .. } => Some(first_shard),
        OrderResult::Dropped { .. } | OrderResult::SourceDiffers { .. } | OrderResult::Intact { .. } => None,
    }
}

/// Returns those of `chunks` that are being built.
fn owners(rows: &dyn Rows, chunks: &[ChunkId]) -> Result<BTreeMap<ChunkId, Owner>, RowsError> {
    let mut owners = BTreeMap::new();
    for &chunk in chunks {
        // A shard is open until its stripe is committed.
        if read::chunk(rows, chunk)?.is_some_and(|row| row.is_shard() && row.phase == Phase::Open) {
            owners.insert(chunk, Owner::Encoder);
        } else if compaction::of(rows, chunk)?.is_some() {
            owners.insert(chunk, Owner::Compaction);
        }
    }
    Ok(owners)
}
