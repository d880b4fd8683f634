//! Repair from damaged replicas: each block comes from any source in which it is intact.

use std::collections::VecDeque;
use std::ops::Range;

use futures_util::future::BoxFuture;
use gabion_protocol::erasure::PROXY;
use gabion_protocol::messages::master::{ReplicaSource, ReplicateOrder};
use gabion_protocol::{ChunkId, ServerId};
use tokio::sync::watch;

use super::context::{PacketSource, RepairContext};
use crate::sources::{Failure, background_read, each_block, read_blocks};
use crate::storage::{BlockRepair, Packet};
use crate::throttle::Priority;

/// Reads a chunk from all the replicas that an order names.
pub(super) struct AnySource<'a> {
    context: &'a RepairContext,
    /// The order with the tokens that the masters sent last.
    latest: &'a watch::Receiver<ReplicateOrder>,
    chunk: ChunkId,
    /// Length and CRC of the chunk, as the masters have them.
    known: (u64, u32),
    /// The sources that still answer. The one that succeeded last comes first.
    sources: VecDeque<ReplicaSource>,
}

impl<'a> AnySource<'a> {
    pub(super) fn new(context: &'a RepairContext, latest: &'a watch::Receiver<ReplicateOrder>) -> Self {
        let order = latest.borrow().clone();
        let replicas = order
            .sources
            .into_iter()
            .filter(|source| source.token.grant.replica != PROXY);
        Self {
            context,
            latest,
            chunk: order.chunk,
            known: (order.length, order.crc),
            sources: replicas.collect(),
        }
    }

    /// Rewrites the bad blocks of this server's own replica.
    pub(super) async fn repair_in_place(&mut self, mut replica: BlockRepair) -> Result<(), Failure> {
        for block in each_block(&(0..self.known.0)) {
            if replica.is_cancelled() {
                return Err(Failure::Dropped);
            }
            let turn = self.context.throttle.turn(Priority::LastReplica).await;
            let is_intact = replica.keep(block.clone()).await;
            drop(turn);
            if !is_intact {
                replica.replace(self.read(block).await?).await?;
            }
        }
        Ok(replica.finish().await?)
    }

    /// Returns the packet that begins at `offset`. If no source has all of it intact, it is read block by block.
    async fn next(&mut self, offset: u64) -> Result<Packet, Failure> {
        let range = offset..self.known.0.min(offset + self.context.throttle.piece_bytes() as u64);
        if let Ok(packet) = self.read(range.clone()).await {
            return Ok(packet);
        }
        let mut blocks = Vec::new();
        for block in each_block(&range) {
            blocks.push(self.read(block).await?);
        }
        Ok(Packet::concat(self.chunk, offset, &blocks)?)
    }

    /// Reads `range` from the first source that has it intact.
    async fn read(&mut self, range: Range<u64>) -> Result<Packet, Failure> {
        for _ in 0..self.sources.len() {
            let Some(source) = self.sources.pop_front() else { break };
            match self.read_from(&source, range.clone()).await {
                Ok(packet) => {
                    self.sources.push_front(source);
                    return Ok(packet);
                }
                Err(failure) => self.sources.extend(failure.is_damage().then_some(source)),
            }
        }
        let (chunk, offset) = (self.chunk, range.start);
        Err(Failure::Wrong(format!(
            "no reachable replica of chunk {chunk} has an intact block at offset {offset}"
        )))
    }

    async fn read_from(&self, source: &ReplicaSource, range: Range<u64>) -> Result<Packet, Failure> {
        let server = source.access.server;
        let ReplicaSource { access, token } = self.newest(server).unwrap_or_else(|| source.clone());
        let connection = self.context.peers.connection(server, Some(&access)).await?;
        read_blocks(&connection, background_read, (token, self.known), range).await
    }

    fn newest(&self, server: ServerId) -> Option<ReplicaSource> {
        let order = self.latest.borrow();
        order
            .sources
            .iter()
            .find(|source| source.access.server == server)
            .cloned()
    }
}

impl PacketSource for AnySource<'_> {
    fn packet(&mut self, offset: u64) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.next(offset))
    }
}
