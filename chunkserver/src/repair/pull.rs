//! Creating one replica: its bytes are read from another server through the same requests as clients use, block by block with
//! their CRCs. They are compared with the masters' length and CRC before the replica is sealed.
//!
//! The whole replica comes from one source: if that fails or is wrong, the replica is begun anew with the next one. A source that is
//! a proxy stands for the stripe of an erasure-coded chunk, from which this server then decodes the replica itself. If no source
//! is intact, the replica is put together from the intact blocks of all of them.

use futures_util::future::BoxFuture;
use gabion_protocol::Feature;
use gabion_protocol::erasure::PROXY;
use gabion_protocol::hint::Hint;
use gabion_protocol::limits::CHUNK_BYTES_MAX;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::{ReplicaSource, ReplicateOrder};
use gabion_protocol::net::Connection;
use gabion_protocol::token::Token;
use tokio::sync::watch;

use super::blocks::AnySource;
use super::context::{PacketSource, RepairContext};
use super::rebuild;
use crate::peers::unexpected;
use crate::sources::{Attempts, Failure, SuspectSource, ask, background_read, check_indexed, read_blocks};
use crate::storage::{HintedChunk, NewChunk, Packet};
use crate::throttle::Priority;

/// Tries the sources of the order in `latest` in turn until one has given the whole replica, and returns its length and CRC.
/// Sources that sent wrong bytes are added to `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    latest: &watch::Receiver<ReplicateOrder>,
    suspects: &mut Vec<SuspectSource>,
) -> Result<(u64, u32), Failure> {
    let order = latest.borrow().clone();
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
        Box::pin(AnySource::new(context, latest).repair_in_place(damaged)).await?;
        tracing::info!(%chunk, %replica, "damaged replica repaired in place");
        return Ok(known);
    }
    let mut attempts = Attempts::new(&context.peers, chunk, known, suspects);
    // The new replica as a damaged source has described it, and the number of such sources.
    let (mut described, mut damaged) = (None, 0);
    for source in &order.sources {
        if source.token.grant.replica == PROXY {
            match Box::pin(rebuild::run(context, &order)).await {
                Ok(()) => return Ok(known),
                Err(failure @ (Failure::Own(_) | Failure::Dropped)) => return Err(failure),
                Err(failure) => attempts.note(format!("decoding its stripe: {failure}")),
            }
            continue;
        }
        let Some(connection) = attempts.connect(&source.access).await else {
            continue;
        };
        let mut reader = Reader {
            context,
            order: &order,
            latest,
            source,
            connection: &connection,
        };
        let new = match reader.describe().await {
            Ok(new) => new,
            Err(failure) => {
                attempts.failed(connection, source.token, failure)?;
                continue;
            }
        };
        match reader.create(new.clone()).await {
            Ok(()) => {
                tracing::info!(%chunk, %replica, from = %source.access.server, length, "replica created");
                return Ok(known);
            }
            Err(failure) => {
                if failure.is_damage() {
                    (described, damaged) = (Some(new), damaged + 1);
                }
                attempts.failed(connection, source.token, failure)?;
            }
        }
    }
    if let Some(new) = described.filter(|_| damaged > 1) {
        let mut sources = AnySource::new(context, latest);
        match Box::pin(context.create(Priority::LastReplica, new, Some(known), &mut sources)).await {
            Ok(_) => {
                tracing::info!(%chunk, %replica, length, "replica created from the intact blocks of damaged replicas");
                return Ok(known);
            }
            Err(failure @ (Failure::Own(_) | Failure::Dropped)) => return Err(failure),
            Err(failure) => attempts.note(failure.to_string()),
        }
    }
    Err(attempts.into_failure())
}

/// Reads the replica from one source.
struct Reader<'a> {
    context: &'a RepairContext,
    order: &'a ReplicateOrder,
    /// The same order with the tokens that the masters sent last.
    latest: &'a watch::Receiver<ReplicateOrder>,
    source: &'a ReplicaSource,
    connection: &'a Connection,
}

impl Reader<'_> {
    /// Creates the replica `new` from this source.
    async fn create(&mut self, new: HintedChunk) -> Result<(), Failure> {
        let known = (self.order.length, self.order.crc);
        // A shard has only one source, but also lists its stripe, so copying it is never urgent.
        let priority = match self.order.sources.len() {
            0 | 1 => Priority::LastReplica,
            _ => Priority::Normal,
        };
        self.context.create(priority, new, Some(known), self).await?;
        Ok(())
    }

    /// Asks the source for the chunk's file, its offset there and its hint, which are stored with the new replica too, and checks length
    /// and CRC.
    async fn describe(&self) -> Result<HintedChunk, Failure> {
        let order = self.order;
        let request = match self.connection.peer().introduction.level >= Feature::Hints.level() {
            true => Request::DescribeReplica { token: self.token() },
            false => Request::Describe { token: self.token() },
        };
        let (owner, file_offset, length, crc, hint) = match ask(self.connection, &request).await?.0 {
            Response::Replica(record) => (record.owner, record.file_offset, record.length, record.crc, record.hint),
            Response::Described {
                owner,
                file_offset,
                length,
                crc,
            } => (owner, file_offset, length, crc, Hint::default()),
            _ => return Err(unexpected(self.source.access.server).into()),
        };
        check_indexed((length, crc), (order.length, order.crc))?;
        let new = NewChunk {
            chunk: order.chunk,
            generation: order.generation,
            replica: order.replica,
            owner,
            file_offset,
            bytes_max: order.length,
        };
        Ok(new.with_hint(hint))
    }

    /// Reads one packet from `offset` on and checks it against the CRCs of its blocks.
    async fn read(&self, offset: u64) -> Result<Packet, Failure> {
        let most = self.context.throttle.piece_bytes() as u64;
        let wanted = (self.order.length - offset).min(most);
        let source = (self.token(), (self.order.length, self.order.crc));
        read_blocks(self.connection, background_read, source, offset..offset + wanted).await
    }

    /// Returns the latest token for reading from this source.
    fn token(&self) -> Token {
        let newest = self.latest.borrow();
        let is_this = |other: &&ReplicaSource| other.access.server == self.source.access.server;
        newest.sources.iter().find(is_this).unwrap_or(self.source).token
    }
}

impl PacketSource for Reader<'_> {
    fn packet(&mut self, offset: u64) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.read(offset))
    }
}
