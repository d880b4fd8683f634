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
use crate::storage::Packet;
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
    let new = context.new_replica(order, record.owner, record.file_offset, hint);
    if index.is_some_and(|index| decoder.layout().is_parity(index)) {
        let mut parity = Parity::new(context, priority, &place, &mut decoder);
        context.create(priority, new, known, &mut parity).await?;
    } else {
        context.create(priority, new, known, &mut decoder).await?;
    }
    tracing::info!(chunk = %order.chunk, replica = %order.replica, length = order.length, "replica created by decoding");
    Ok(())
}

impl PacketSource for Decoder<'_> {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(async move { Ok(Self::read(self, range.start, range.end - range.start).await?) })
    }
}

impl DataShards for Decoder<'_> {
    fn read<'a>(&'a mut self, range: &'a Range<u64>) -> BoxFuture<'a, Result<Vec<Packet>, Failure>> {
        Box::pin(async move { Ok(self.data_shards(range).await?) })
    }
}
