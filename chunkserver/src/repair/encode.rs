//! Builds one shard of a new stripe from the replicas of its chunk.
//!
//! Nobody knows the CRC of the shard yet. The masters accept it only after the whole stripe has passed its [check](super::check).

use std::ops::Range;

use futures_util::future::{BoxFuture, try_join_all};
use gabion_protocol::erasure::ShardHint;
use gabion_protocol::messages::data::{ReplicaRecord, Request, Response};
use gabion_protocol::messages::master::{EncodeOrder, ReplicaSource, SHARD_GENERATION};
use gabion_protocol::net::Connection;
use gabion_protocol::token::Token;
use tokio::sync::watch;

use super::context::{PacketSource, RepairContext};
use super::orders::StripeOrder;
use super::parity::{DataShards, Parity};
use crate::erasure::within_shard;
use crate::peers::unexpected;
use crate::sources::{Attempts, Failure, SuspectSource, ask, background_read, check_indexed, read_blocks};
use crate::storage::{NewChunk, Packet};
use crate::throttle::Priority;

/// Tries the sources of `order` in turn until one has given the whole shard, and returns the shard's length and CRC. Sources that
/// sent wrong bytes are added to `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    (order, latest): (&EncodeOrder, &watch::Receiver<StripeOrder>),
    suspects: &mut Vec<SuspectSource>,
) -> Result<(u64, u32), Failure> {
    if usize::from(order.index) >= order.layout.scheme().shards() {
        let message = format!("invalid encoding instruction: the stripe has no shard {}", order.index);
        return Err(Failure::Wrong(message));
    }
    if let Some(sealed) = context.store.sealed(order.shard, order.replica).await? {
        // The order has been repeated.
        return Ok(sealed);
    }
    let mut attempts = Attempts::new(
        &context.peers,
        order.chunk,
        (order.layout.length(), order.crc),
        suspects,
    );
    for source in &order.sources {
        let Some(connection) = attempts.connect(&source.access).await else {
            continue;
        };
        let mut reader = Reader {
            context,
            order,
            latest,
            source,
            connection: &connection,
        };
        match reader.create().await {
            Ok(sealed) => {
                tracing::info!(shard = %order.shard, chunk = %order.chunk, index = order.index, "shard created");
                return Ok(sealed);
            }
            Err(failure) => attempts.failed(connection, source.token, failure)?,
        }
    }
    Err(attempts.into_failure())
}

/// Reads the chunk from one source.
struct Reader<'a> {
    context: &'a RepairContext,
    order: &'a EncodeOrder,
    /// The same order with the tokens that the masters sent last.
    latest: &'a watch::Receiver<StripeOrder>,
    source: &'a ReplicaSource,
    connection: &'a Connection,
}

impl Reader<'_> {
    /// Creates the shard from this source.
    async fn create(&mut self) -> Result<(u64, u32), Failure> {
        let (context, order, record) = (self.context, self.order, self.describe().await?);
        let place = ShardHint {
            chunk: order.chunk,
            generation: order.generation,
            crc: order.crc,
            layout: order.layout,
            index: order.index,
            written: record.hint,
        };
        let new = NewChunk {
            chunk: order.shard,
            generation: SHARD_GENERATION,
            replica: order.replica,
            owner: record.owner,
            file_offset: record.file_offset,
            bytes_max: order.layout.shard_length(order.index.into()),
        };
        let new = new.with_hint(place.to_hint());
        if order.layout.is_parity(order.index.into()) {
            let mut parity = Parity::new(context, Priority::Encoding, &place, self);
            return context.create(Priority::Encoding, new, None, &mut parity).await;
        }
        context.create(Priority::Encoding, new, None, self).await
    }

    /// Asks the source which file the chunk was written for. Salvage needs that in every shard.
    async fn describe(&self) -> Result<ReplicaRecord, Failure> {
        let request = Request::DescribeReplica { token: self.token() };
        let (Response::Replica(record), _) = ask(self.connection, &request).await? else {
            return Err(unexpected(self.source.access.server).into());
        };
        check_indexed(
            (record.length, record.crc),
            (self.order.layout.length(), self.order.crc),
        )?;
        Ok(record)
    }

    /// Reads what the data shard `index` holds of `range`; `None` if that is nothing.
    async fn read_shard(&self, index: usize, range: &Range<u64>) -> Result<Option<Packet>, Failure> {
        let layout = self.order.layout;
        let (start, range) = (layout.range(index).start, within_shard(layout, index, range));
        if range.is_empty() {
            return Ok(None);
        }
        let source = (self.token(), (layout.length(), self.order.crc));
        let reading = read_blocks(
            self.connection,
            background_read,
            source,
            start + range.start..start + range.end,
        );
        reading.await.map(Some)
    }

    /// Returns the latest token for reading from this source.
    fn token(&self) -> Token {
        let is_this = |other: &&ReplicaSource| other.access.server == self.source.access.server;
        match &*self.latest.borrow() {
            StripeOrder::Encode(newest) => newest.sources.iter().find(is_this).unwrap_or(self.source).token,
            StripeOrder::Check(_) => self.source.token,
        }
    }
}

impl PacketSource for Reader<'_> {
    fn packet(&mut self, offset: u64) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(async move {
            let range = offset..offset + self.context.throttle.piece_bytes() as u64;
            let read = self.read_shard(self.order.index.into(), &range).await?;
            let read = read.ok_or_else(|| Failure::Wrong(format!("the shard has no data at offset {offset}")))?;
            Ok(read.moved_to(offset))
        })
    }
}

impl DataShards for Reader<'_> {
    fn read<'a>(&'a mut self, range: &'a Range<u64>) -> BoxFuture<'a, Result<Vec<Packet>, Failure>> {
        Box::pin(async move {
            let reader = &*self;
            let reads = (0..reader.order.layout.scheme().data()).map(|index| reader.read_shard(index, range));
            Ok(try_join_all(reads)
                .await?
                .into_iter()
                .map(Option::unwrap_or_default)
                .collect())
        })
    }
}
