//! Computes a parity shard from the data shards, piece by piece, and ends it with its footer.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use gabion_protocol::ChunkId;
use gabion_protocol::checksum::combine_blocks;
use gabion_protocol::erasure::{Footer, Layout, ShardHint};

use super::context::{PacketSource, RepairContext};
use crate::erasure::{Purpose, compute_on_thread};
use crate::sources::Failure;
use crate::storage::Packet;
use crate::throttle::Priority;

/// The data shards of a stripe.
pub(super) trait DataShards: Send {
    /// Returns what each data shard holds of `range`.
    fn read<'a>(&'a mut self, range: &'a Range<u64>) -> BoxFuture<'a, Result<Vec<Packet>, Failure>>;
}

/// The CRCs of a chunk's blocks, collected while its data shards are read side by side.
#[derive(Debug)]
pub(super) struct BlockCrcs {
    layout: Layout,
    by_shard: Vec<Vec<u32>>,
}

impl BlockCrcs {
    pub(super) fn new(layout: Layout) -> Self {
        let by_shard = vec![Vec::new(); layout.scheme().data()];
        Self { layout, by_shard }
    }

    /// Adds the next range of each data shard.
    pub(super) fn add(&mut self, data: &[Packet]) {
        for (crcs, packet) in self.by_shard.iter_mut().zip(data) {
            crcs.extend(packet.crcs());
        }
    }

    /// Returns the footer of the parity shard `index`.
    ///
    /// # Errors
    /// [`Failure::Wrong`] if the bytes that were added do not have the CRC `crc` of the chunk.
    pub(super) fn footer(&self, (chunk, crc): (ChunkId, u32), index: u8) -> Result<Bytes, Failure> {
        let (layout, block_crcs) = (self.layout, self.by_shard.concat());
        let found = combine_blocks(&block_crcs, layout.length());
        if found != crc {
            return Err(Failure::Wrong(format!(
                "the data of chunk {chunk} has checksum {found:08x}, but the masters expect {crc:08x}"
            )));
        }
        let footer = Footer {
            chunk,
            layout,
            index,
            block_crcs,
        };
        Ok(footer.encode().into())
    }
}

/// The bytes of a parity shard.
pub(super) struct Parity<'a> {
    context: &'a RepairContext,
    priority: Priority,
    /// The place of the shard in its stripe.
    place: &'a ShardHint,
    data: &'a mut dyn DataShards,
    crcs: BlockCrcs,
}

impl<'a> Parity<'a> {
    pub(super) fn new(
        context: &'a RepairContext,
        priority: Priority,
        place: &'a ShardHint,
        data: &'a mut dyn DataShards,
    ) -> Self {
        let crcs = BlockCrcs::new(place.layout);
        Self {
            context,
            priority,
            place,
            data,
            crcs,
        }
    }

    async fn next(&mut self, wanted: Range<u64>) -> Result<Packet, Failure> {
        let (context, place) = (self.context, self.place);
        // The parity ends at a block boundary, and the footer is a packet of its own.
        let range = wanted.start..wanted.end.min(place.layout.shard_bytes());
        let bytes = if range.is_empty() {
            self.crcs.footer((place.chunk, place.crc), place.index)?
        } else {
            let _memory = context.stripes.reserve(Purpose::Background, place.layout, &range).await;
            let data = self.data.read(&range).await?;
            self.crcs.add(&data);
            let (throttle, sources) = ((context.throttle.clone(), self.priority), data.into_iter().enumerate());
            let target = (place.index.into(), range.end - range.start);
            compute_on_thread(Some(&throttle), place.layout, sources.collect(), target).await?
        };
        Ok(Packet::computed(range.start, bytes))
    }
}

impl PacketSource for Parity<'_> {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.next(range))
    }
}
