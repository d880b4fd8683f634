//! Builds one shard of a new stripe from the replicas of its chunk.
//!
//! Nobody knows the CRC of the shard yet. The masters accept it only after the whole stripe has passed its [check](super::check).

use std::ops::Range;

use futures_util::future::{BoxFuture, try_join_all};
use gabion_protocol::erasure::{Layout, ShardHint};
use gabion_protocol::messages::master::{EncodeOrder, SHARD_GENERATION};

use super::context::{PacketSource, RepairContext};
use super::orders::Latest;
use super::parity::{DataShards, Parity};
use super::source::{Attempts, Source};
use crate::erasure::within_shard;
use crate::sources::Failure;
use crate::storage::{NewChunk, Packet};
use crate::throttle::Priority;

/// Tries the sources of `order` in turn until one has given the whole shard, and returns the shard's length and CRC. Sources that
/// sent wrong bytes are added to `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    order: &EncodeOrder,
    latest: &Latest,
    suspects: &mut Vec<Source>,
) -> Result<(u64, u32), Failure> {
    if usize::from(order.index) >= order.layout.scheme().shards() {
        let message = format!("invalid encoding instruction: the stripe has no shard {}", order.index);
        return Err(Failure::Wrong(message));
    }
    if let Some(sealed) = context.store.sealed(order.shard, order.replica).await? {
        // The order has been repeated.
        return Ok(sealed);
    }
    let mut attempts = Attempts::new(&context.peers, latest, (order.layout.length(), order.crc), suspects);
    for source in &order.sources {
        let Some(source) = attempts.connect(&source.access, source.token).await else {
            continue;
        };
        match create(context, order, &source).await {
            Ok(sealed) => {
                tracing::info!(shard = %order.shard, chunk = %order.chunk, index = order.index, "shard created");
                return Ok(sealed);
            }
            Err(failure) => attempts.failed(source, failure)?,
        }
    }
    Err(attempts.into_failure(order.chunk))
}

/// Creates the shard of `order` from one source.
async fn create(context: &RepairContext, order: &EncodeOrder, source: &Source) -> Result<(u64, u32), Failure> {
    let (layout, index) = (order.layout, usize::from(order.index));
    let (owner, file_offset, written) = source.describe().await?;
    let place = ShardHint {
        chunk: order.chunk,
        generation: order.generation,
        crc: order.crc,
        layout,
        index: order.index,
        written,
    };
    let new = NewChunk {
        chunk: order.shard,
        generation: SHARD_GENERATION,
        replica: order.replica,
        owner,
        file_offset,
        bytes_max: layout.shard_length(index),
        hint: place.to_hint(),
        class: context.class,
    };
    let mut shards = Shards { source, layout, index };
    if layout.is_parity(index) {
        let mut parity = Parity::new(context, Priority::Encoding, &place, &mut shards);
        return context.create(Priority::Encoding, new, None, &mut parity).await;
    }
    context.create(Priority::Encoding, new, None, &mut shards).await
}

/// The data shards of a stripe, read from a replica of the whole chunk.
struct Shards<'a> {
    source: &'a Source,
    layout: Layout,
    /// The shard that is being built.
    index: usize,
}

impl Shards<'_> {
    /// Reads what the data shard `index` holds of `range`, which may be nothing.
    async fn read_shard(&self, index: usize, range: Range<u64>) -> Result<Packet, Failure> {
        let (start, range) = (self.layout.range(index).start, within_shard(self.layout, index, &range));
        if range.is_empty() {
            return Ok(Packet::default());
        }
        let packet = self.source.read(start + range.start..start + range.end).await?;
        Ok(packet.moved_to(range.start))
    }
}

impl PacketSource for Shards<'_> {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.read_shard(self.index, range))
    }
}

impl DataShards for Shards<'_> {
    fn read<'a>(&'a mut self, range: &'a Range<u64>) -> BoxFuture<'a, Result<Vec<Packet>, Failure>> {
        let reads = (0..self.layout.scheme().data()).map(|index| self.read_shard(index, range.clone()));
        Box::pin(try_join_all(reads))
    }
}
