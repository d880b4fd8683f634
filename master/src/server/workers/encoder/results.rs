//! Records what chunkservers report about the shards that they build and the stripes that they check.

use std::collections::BTreeSet;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::HEALTH_TEXT_BYTES_MAX;
use gabion_protocol::messages::master::OrderResult;
use gabion_protocol::text::cut;

use crate::server::shared::Master;
use gabion_plan::compaction::ReplicaResult;
use gabion_state::key::Phase;
use gabion_state::read;

/// Records those results of `server` that are about uncommitted stripes, and returns the others.
///
/// # Errors
/// If the rows cannot be read.
pub(in crate::server) async fn take(
    master: &Master,
    server: ServerId,
    mut done: Vec<OrderResult>,
) -> Result<Vec<OrderResult>, WireError> {
    let named = done.iter().filter_map(|result| match *result {
        OrderResult::Replicated { chunk, .. } | OrderResult::ReplicationFailed { chunk, .. } => Some(chunk),
        OrderResult::StripeChecked { first_shard, .. } => Some(first_shard),
        OrderResult::Dropped { .. } | OrderResult::SourceDiffers { .. } | OrderResult::Intact { .. } => None,
    });
    let named: Vec<ChunkId> = named.collect();
    let shards = master.read_stale(move |view| {
        let mut shards = BTreeSet::new();
        for &id in &named {
            // A shard is open until its stripe is committed.
            let row = read::chunk(view, id)?.filter(|row| row.is_shard() && row.phase == Phase::Open);
            shards.extend(row.map(|_| id));
        }
        Ok(shards)
    });
    let (shards, all) = (shards.await?, done.len());
    let mut reports = master.memory.encodings.reports.lock();
    done.retain(|result| {
        let (shard, result) = match *result {
            OrderResult::Replicated { chunk, length, crc, .. } if shards.contains(&chunk) => {
                (chunk, ReplicaResult::Made { length, crc })
            }
            OrderResult::ReplicationFailed { chunk, ref why, .. } if shards.contains(&chunk) => {
                tracing::warn!(%server, shard = %chunk, why, "a chunkserver failed to build a shard");
                (chunk, ReplicaResult::Failed)
            }
            OrderResult::StripeChecked {
                first_shard,
                ref failure,
            } if shards.contains(&first_shard) => {
                let failure = failure.as_ref().map(|why| cut(why, HEALTH_TEXT_BYTES_MAX).to_owned());
                reports.checked.entry((first_shard, server)).or_insert(failure);
                return false;
            }
            _ => return true,
        };
        // The first result stands, because the check may already have been ordered with it.
        reports.built.entry((shard, server)).or_insert(result);
        false
    });
    if done.len() < all {
        master.memory.encodings.wake.notify_one();
    }
    Ok(done)
}
