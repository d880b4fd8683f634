//! Records what chunkservers report about the large chunks that they build. A result is logged only when the chunk has all its
//! replicas.

use std::collections::BTreeSet;

use gabion_protocol::error::WireError;
use gabion_protocol::messages::master::OrderResult;

use crate::server::shared::Master;
use gabion_plan::compaction::ReplicaResult;
use gabion_state::compaction;

/// Records the results in `done` that belong to compactions, and returns the others.
///
/// # Errors
/// If the rows cannot be read.
pub(in crate::server) async fn take(
    master: &Master,
    mut done: Vec<OrderResult>,
) -> Result<Vec<OrderResult>, WireError> {
    let named = Vec::from_iter(done.iter().filter_map(|result| match *result {
        OrderResult::Replicated { chunk, .. } | OrderResult::ReplicationFailed { chunk, .. } => Some(chunk),
        _ => None,
    }));
    let compacted = master.read_stale(move |view| {
        let found = named
            .iter()
            .map(|&chunk| Ok(compaction::of(view, chunk)?.map(|_| chunk)));
        found.filter_map(Result::transpose).collect::<Result<BTreeSet<_>, _>>()
    });
    let compacted = compacted.await?;
    done.retain(|result| {
        let (chunk, replica, result) = match *result {
            OrderResult::Replicated {
                chunk,
                replica,
                length,
                crc,
            } if compacted.contains(&chunk) => (chunk, replica, ReplicaResult::Made { length, crc }),
            OrderResult::ReplicationFailed {
                chunk,
                replica,
                ref why,
            } if compacted.contains(&chunk) => {
                tracing::warn!(%chunk, why, "a chunkserver failed to write a compacted chunk");
                (chunk, replica, ReplicaResult::Failed)
            }
            _ => return true,
        };
        master.memory.compactions.record(chunk, replica, result);
        false
    });
    Ok(done)
}
