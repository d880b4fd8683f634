//! Creating one replica: its bytes are read from another server through the same requests as clients use, block by block with
//! their CRCs. They are compared with the masters' length and CRC before the replica is sealed.
//!
//! The whole replica comes from one source: if that fails or is wrong, the replica is restarted with the next one. A source that is
//! a proxy stands for the stripe of an erasure-coded chunk, from which this server then decodes the replica itself. If no source
//! is intact, the replica is put together from the intact blocks of all of them.

use gabion_protocol::erasure::PROXY;
use gabion_protocol::limits::CHUNK_BYTES_MAX;
use gabion_protocol::messages::master::{ReplicaSource, ReplicateOrder};

use super::blocks::AnySource;
use super::context::RepairContext;
use super::orders::Latest;
use super::rebuild;
use super::source::{Attempts, Source};
use crate::sources::Failure;
use crate::throttle::Priority;

/// Tries the sources of `order` in turn until one has given the whole replica, and returns its length and CRC.
/// Sources that sent wrong bytes are added to `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    order: &ReplicateOrder,
    latest: &Latest,
    suspects: &mut Vec<Source>,
) -> Result<(u64, u32), Failure> {
    let (chunk, replica, length) = (order.chunk, order.replica, order.length);
    if length == 0 || length > CHUNK_BYTES_MAX {
        return Err(Failure::Wrong(format!(
            "invalid replication instruction: {length} bytes is not a valid chunk length"
        )));
    }
    let known = (length, order.crc);
    if context.store.sealed(chunk, replica).await? == Some(known) {
        // Created before a restart, which may also have lost the report.
        return Ok(known);
    }
    if let Some(damaged) = context.store.begin_block_repair(chunk, replica, known).await? {
        Box::pin(AnySource::new(context, order, latest).repair_in_place(damaged)).await?;
        tracing::info!(%chunk, %replica, "damaged replica repaired in place");
        return Ok(known);
    }
    // A shard has only one source, but also lists its stripe, so copying it is never urgent.
    let priority = match order.sources.len() {
        0 | 1 => Priority::LastReplica,
        _ => Priority::Normal,
    };
    let mut attempts = Attempts::new(&context.peers, latest, known, suspects);
    // The new replica as a damaged source has described it, and the number of such sources.
    let (mut described, mut damaged) = (None, 0);
    for ReplicaSource { access, token } in &order.sources {
        if token.grant.replica == PROXY {
            match Box::pin(rebuild::run(context, order)).await {
                Ok(()) => return Ok(known),
                Err(failure @ (Failure::Own(_) | Failure::Dropped)) => return Err(failure),
                Err(failure) => attempts.note(format!("decoding its stripe: {failure}")),
            }
            continue;
        }
        let Some(mut source) = attempts.connect(access, *token).await else {
            continue;
        };
        let new = match source.describe().await {
            Ok((owner, file_offset, hint)) => context.new_replica(order, owner, file_offset, hint),
            Err(failure) => {
                attempts.failed(source, failure)?;
                continue;
            }
        };
        match context.create(priority, new.clone(), Some(known), &mut source).await {
            Ok(_) => {
                tracing::info!(%chunk, %replica, from = %access.server, length, "replica created");
                return Ok(known);
            }
            Err(failure) => {
                if failure.is_damage() {
                    (described, damaged) = (Some(new), damaged + 1);
                }
                attempts.failed(source, failure)?;
            }
        }
    }
    if let Some(new) = described.filter(|_| damaged > 1) {
        let mut sources = AnySource::new(context, order, latest);
        match Box::pin(context.create(Priority::LastReplica, new, Some(known), &mut sources)).await {
            Ok(_) => {
                tracing::info!(%chunk, %replica, length, "replica created from the intact blocks of damaged replicas");
                return Ok(known);
            }
            Err(failure @ (Failure::Own(_) | Failure::Dropped)) => return Err(failure),
            Err(failure) => attempts.note(failure.to_string()),
        }
    }
    Err(attempts.into_failure(chunk))
}
