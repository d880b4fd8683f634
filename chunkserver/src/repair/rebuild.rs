//! Creates a shard, or a replica of a whole encoded chunk, by decoding the stripe.
//!
//! The result is sealed only if it has the CRC that the masters recorded. That holds for parity too, so a server that computes
//! wrongly cannot spoil a stripe.

use std::ops::Range;

use futures_util::future::BoxFuture;
use gabion_protocol::messages::master::ReplicateOrder;

use super::context::{PacketSource, RepairContext};
use super::parity::{DataShards, Parity};
use crate::erasure::{Decoder, Purpose};
use crate::sources::Failure;
use crate::storage::{NewChunk, Packet};
use crate::throttle::Priority;

/// Creates the replica of `order`.
pub(super) async fn run(context: &RepairContext, order: &ReplicateOrder) -> Result<(), Failure> {
    let mut decoder = Decoder::new(&context.stripes, order.chunk, Purpose::Background).await?;
    let (record, mut place) = decoder.describe().await?;
    let priority = match decoder.is_at_risk() {
        true => Priority::LastReplica,
        false => Priority::Normal,
    };
    decoder.throttle = Some((context.throttle.clone(), priority));
    let (index, known) = (decoder.index(), Some((order.length, order.crc)));
    let hint = match index {
        Some(index) => {
            place.index = index as u8;
            place.to_hint()
        }
        None => place.written.clone(),
    };
    let new = NewChunk {
        chunk: order.chunk,
        generation: order.generation,
        replica: order.replica,
        owner: record.owner,
        file_offset: record.file_offset,
        bytes_max: order.length,
    };
    let is_parity = index.is_some_and(|index| decoder.layout().is_parity(index));
    let (new, mut source) = (new.with_hint(hint), Decoded { context, decoder });
    if is_parity {
        let mut parity = Parity::new(context, priority, &place, &mut source);
        context.create(priority, new, known, &mut parity).await?;
    } else {
        context.create(priority, new, known, &mut source).await?;
    }
    tracing::info!(chunk = %order.chunk, replica = %order.replica, length = order.length, "replica created by decoding");
    Ok(())
}

/// The data of a stripe.
struct Decoded<'a> {
    context: &'a RepairContext,
    decoder: Decoder<'a>,
}

impl PacketSource for Decoded<'_> {
    fn packet(&mut self, offset: u64) -> BoxFuture<'_, Result<Packet, Failure>> {
        let most = self.context.throttle.piece_bytes() as u64;
        Box::pin(async move { Ok(self.decoder.read(offset, most).await?) })
    }
}

impl DataShards for Decoded<'_> {
    fn read<'a>(&'a mut self, range: &'a Range<u64>) -> BoxFuture<'a, Result<Vec<Packet>, Failure>> {
        Box::pin(async move { Ok(self.decoder.data_shards(range).await?) })
    }
}
