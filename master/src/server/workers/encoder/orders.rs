//! The orders to build and check the shards of new stripes.

use std::cmp::Reverse;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{EncodeOrder, Order};
use parking_lot::Mutex;

use crate::server::access::{OrderAccess, Signer, with_accesses};
use gabion_plan::erasure::progress::{Reports, checker, target};
use gabion_plan::search::chunk_view;
use gabion_state::erasure::stripes::{Shard, StripeRows};
use gabion_state::key::ReplicaState;
use gabion_state::read;
use gabion_state::rows::{Rows, RowsError};

/// Returns the orders for one chunkserver: the shards that it has still to build, and the stripes that it has to check. Only
/// the stripes of `chunks` are considered.
///
/// # Errors
/// [`RowsError`] if the rows cannot be read.
pub(in crate::server) fn stripe_orders(
    rows: &dyn Rows,
    access: &OrderAccess,
    chunks: &[ChunkId],
    reports: &Mutex<Reports>,
) -> Result<Vec<Order>, RowsError> {
    let mut orders = Vec::new();
    for &id in chunks {
        let row = read::chunk(rows, id)?.filter(|row| row.encoding().is_some());
        let Some(mut stripe) = row.map(|row| StripeRows::read(rows, id, &row)).transpose()?.flatten() else {
            continue;
        };
        let is_own = |shard: &&Shard| target(shard).is_some_and(|replica| replica.server == access.target);
        let Some(own) = stripe.shards.iter().find(is_own) else {
            continue;
        };
        let mut signer = access.signer(rows)?;
        if reports.lock().of(own).is_none() {
            orders.extend(encode_order(rows, access, &mut signer, &stripe, own)?.map(Order::Encode));
            continue;
        }
        let is_due =
            |checker: (ChunkId, ServerId)| checker.1 == access.target && !reports.lock().checked.contains_key(&checker);
        let built = checker(&stripe)
            .is_some_and(is_due)
            .then(|| reports.lock().all_built(&stripe));
        if let Some(built) = built.flatten() {
            // The check compares the shards with what their servers have reported, which is what will be committed.
            for (shard, built) in stripe.shards.iter_mut().zip(built) {
                shard.chunk.crc = built.crc;
                for replica in &mut shard.chunk.replicas {
                    replica.state = ReplicaState::Live;
                }
            }
            orders.push(Order::CheckStripe(signer.stripe(&stripe)?));
        }
    }
    Ok(orders)
}

fn encode_order(
    rows: &dyn Rows,
    access: &OrderAccess,
    signer: &mut Signer<'_>,
    stripe: &StripeRows,
    shard: &Shard,
) -> Result<Option<EncodeOrder>, RowsError> {
    let Some((view, replica)) = chunk_view(rows, stripe.id)?.zip(target(shard)) else {
        return Ok(None);
    };
    let mut sources = access.sources(&view, signer)?;
    // All shards are built from the same replica, so that one disk reads the chunk once. Parity comes last in a stripe and needs the
    // whole chunk, so a replica on its server saves the most traffic.
    let builds_on = |server| move |shard: &Shard| target(shard).is_some_and(|replica| replica.server == server);
    sources.sort_by_key(|source| {
        let own_shard = stripe.shards.iter().rposition(builds_on(source.server));
        (!source.healthy, Reverse(own_shard), source.server)
    });
    Ok(Some(EncodeOrder {
        shard: shard.id,
        replica: replica.number,
        index: shard.index as u8,
        chunk: stripe.id,
        generation: stripe.chunk.generation,
        crc: stripe.chunk.crc,
        layout: stripe.stripe.layout,
        sources: with_accesses(sources, &signer.accesses()),
    }))
}
