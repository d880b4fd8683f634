//! Repair from damaged replicas: each block comes from any source in which it is intact.

use std::collections::VecDeque;
use std::ops::Range;

use futures_util::future::BoxFuture;
use gabion_protocol::erasure::PROXY;
use gabion_protocol::messages::master::{ReplicaSource, ReplicateOrder};

use super::context::{PacketSource, RepairContext};
use super::orders::Latest;
use crate::erasure::Purpose;
use crate::sources::{Failure, each_block, read_blocks};
use crate::storage::{BlockRepair, Packet};
use crate::throttle::Priority;

/// Reads a chunk from all the replicas that an order names.
pub(super) struct AnySource<'a> {
    context: &'a RepairContext,
    order: &'a ReplicateOrder,
    latest: &'a Latest,
    /// The sources that still answer. The one that succeeded last comes first.
    sources: VecDeque<&'a ReplicaSource>,
}

impl<'a> AnySource<'a> {
    pub(super) fn new(context: &'a RepairContext, order: &'a ReplicateOrder, latest: &'a Latest) -> Self {
        let is_replica = |source: &&ReplicaSource| source.token.grant.replica != PROXY;
        Self {
            context,
            order,
            latest,
            sources: order.sources.iter().filter(is_replica).collect(),
        }
    }

    /// Rewrites the bad blocks of this server's own replica.
    pub(super) async fn repair_in_place(&mut self, mut replica: BlockRepair) -> Result<(), Failure> {
        for block in each_block(&(0..self.order.length)) {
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

    /// Reads `range`. If no source has all of it intact, it is read block by block.
    async fn next(&mut self, range: Range<u64>) -> Result<Packet, Failure> {
        if let Ok(packet) = self.read(range.clone()).await {
            return Ok(packet);
        }
        let mut blocks = Vec::new();
        for block in each_block(&range) {
            blocks.push(self.read(block).await?);
        }
        Ok(Packet::concat(self.order.chunk, range.start, &blocks)?)
    }

    /// Reads `range` from the first source that has it intact.
    async fn read(&mut self, range: Range<u64>) -> Result<Packet, Failure> {
        for _ in 0..self.sources.len() {
            let Some(source) = self.sources.pop_front() else { break };
            match self.read_from(source, range.clone()).await {
                Ok(packet) => {
                    self.sources.push_front(source);
                    return Ok(packet);
                }
                Err(failure) => self.sources.extend(failure.is_damage().then_some(source)),
            }
        }
        let (chunk, offset) = (self.order.chunk, range.start);
        Err(Failure::Wrong(format!(
            "no reachable replica of chunk {chunk} has an intact block at offset {offset}"
        )))
    }

    async fn read_from(&self, source: &ReplicaSource, range: Range<u64>) -> Result<Packet, Failure> {
        let server = source.access.server;
        let ReplicaSource { access, token } = self.latest.borrow().source_on(server).unwrap_or(source).clone();
        let connection = self.context.peers.connection(server, Some(&access)).await?;
        let known = (self.order.length, self.order.crc);
        read_blocks(&connection, Purpose::Background, (token, known), range).await
    }
}

impl PacketSource for AnySource<'_> {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.next(range))
    }
}
