//! Creating the chunk of a compaction from parts of others. They are read one after the other, from this server or another,
//! through the same requests as clients use. Each block is compared with its CRC, the length and CRC of each source chunk with
//! those that the masters have, and each part, once it is in the new chunk, with its own CRC if that is known.
//!
//! No known CRC covers all parts together; the masters compare the results of all servers that create the chunk.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use gabion_protocol::checksum::{self, RunningCrc, block_crcs};
use gabion_protocol::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, COMPACTION_INPUTS_MAX, READ_BYTES_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::{CompactOrder, CompactionInput};
use gabion_protocol::net::Connection;
use gabion_protocol::token::Token;
use tokio::sync::watch;

use super::context::{PacketSource, RepairContext};
use super::orders::ReplicaOrder as _;
use crate::peers::unexpected;
use crate::sources::{Attempts, Failure, SuspectSource, ask, check_indexed};
use crate::storage::{NewChunk, Packet};
use crate::throttle::Priority;

/// Creates the chunk of the order in `latest` and returns its length and CRC. Sources that sent wrong bytes are added to
/// `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    latest: &watch::Receiver<CompactOrder>,
    suspects: &mut Vec<SuspectSource>,
) -> Result<(u64, u32), Failure> {
    let order = latest.borrow().clone();
    check(&order).map_err(Failure::Wrong)?;
    let CompactOrder { chunk, replica, .. } = order;
    let length = order.length();
    if let Some(there) = context.store.sealed(chunk, replica).await?
        && there.0 == length
    {
        // Created before a restart, which may also have lost the report.
        return Ok(there);
    }
    let new = NewChunk {
        chunk,
        generation: order.generation,
        replica,
        owner: order.owner,
        file_offset: order.file_offset,
        bytes_max: length,
    };
    let new = new.with_hint(order.hint.clone());
    let mut pieces = Pieces {
        context,
        order: &order,
        latest,
        at: 0,
        read: RunningCrc::default(),
        suspects,
    };
    // Compactions are never urgent.
    let sealed = context.create(Priority::Normal, new, None, &mut pieces).await?;
    tracing::info!(%chunk, %replica, pieces = order.pieces.len(), length, "replica created by compaction");
    Ok(sealed)
}

/// Checks that an order can be executed at all; an error says why not.
fn check(order: &CompactOrder) -> Result<(), String> {
    let length = order.length();
    if length == 0 || length > CHUNK_BYTES_MAX || order.pieces.len() > COMPACTION_INPUTS_MAX {
        return Err(format!(
            "invalid compaction instruction: cannot build a chunk of {length} bytes from {} parts",
            order.pieces.len()
        ));
    }
    let lies_within = |piece: &CompactionInput| {
        let end = piece.offset.checked_add(piece.length);
        piece.length > 0 && end.is_some_and(|end| end <= piece.chunk_length)
    };
    match order.pieces.iter().find(|piece| !lies_within(piece)) {
        Some(piece) => Err(format!(
            "invalid compaction instruction: a part is empty or extends beyond the end of chunk {}",
            piece.chunk
        )),
        None => Ok(()),
    }
}

/// The parts of an order as one stream of bytes.
struct Pieces<'a> {
    context: &'a RepairContext,
    order: &'a CompactOrder,
    /// The same order with the tokens that the masters sent last.
    latest: &'a watch::Receiver<CompactOrder>,
    /// The index of the part that is being read, and the CRC of what was read of it.
    at: usize,
    read: RunningCrc,
    suspects: &'a mut Vec<SuspectSource>,
}

impl Pieces<'_> {
    /// Returns the next packet of the new chunk, which begins at `offset` and consists of whole blocks, except at the
    /// end of the chunk.
    async fn next(&mut self, offset: u64) -> Result<Packet, Failure> {
        let most = (self.context.throttle.piece_bytes() as u64).max(SMALL_CHUNK_BYTES);
        let wanted = (self.order.length() - offset).min(most) as usize;
        let mut bytes = Vec::with_capacity(wanted);
        while bytes.len() < wanted {
            self.read_on(&mut bytes, wanted).await?;
        }
        let bytes = Bytes::from(bytes);
        Ok(Packet::verify(self.order.chunk, offset, block_crcs(&bytes), bytes)?)
    }

    /// Reads more of the current part into `bytes`, which gets no longer than `wanted` bytes.
    async fn read_on(&mut self, bytes: &mut Vec<u8>, wanted: usize) -> Result<(), Failure> {
        let piece = &self.order.pieces[self.at];
        let offset = piece.offset + self.read.len();
        let most = (READ_BYTES_MAX - BLOCK_BYTES) as u64;
        let length = (piece.length - self.read.len())
            .min((wanted - bytes.len()) as u64)
            .min(most);
        let part = self.fetch(piece, offset, length).await?;
        let from = bytes.len();
        bytes.extend_from_slice(&part);
        // The CRC is computed from the bytes at their new place, so that it covers the copying too.
        self.read.append(checksum::crc(&bytes[from..]), length);
        if self.read.len() == piece.length {
            if piece.crc.is_some_and(|crc| crc != self.read.crc()) {
                return Err(Failure::Wrong(format!(
                    "a part of chunk {} has checksum {:08x}, which does not match the masters' metadata",
                    piece.chunk,
                    self.read.crc()
                )));
            }
            self.at += 1;
            self.read = RunningCrc::default();
        }
        Ok(())
    }

    /// Reads bytes of a part's source chunk, from the first source that has them.
    async fn fetch(&mut self, piece: &CompactionInput, offset: u64, length: u64) -> Result<Bytes, Failure> {
        let sources = self.sources(piece);
        let known = (piece.chunk_length, piece.chunk_crc);
        let mut attempts = Attempts::new(&self.context.peers, piece.chunk, known, self.suspects);
        for source in sources {
            let mut accesses = self.order.accesses.iter();
            let Some(access) = accesses.rfind(|access| access.server == source.grant.server) else {
                continue;
            };
            let Some(connection) = attempts.connect(access).await else {
                continue;
            };
            match read(&connection, &source, piece, offset, length).await {
                Ok(bytes) => return Ok(bytes),
                Err(failure) => attempts.failed(connection, source, failure)?,
            }
        }
        Err(attempts.into_failure())
    }

    /// Returns the latest tokens for reading a part.
    fn sources(&self, piece: &CompactionInput) -> Vec<Token> {
        let newest = self.latest.borrow();
        let same = newest.pieces.get(self.at).filter(|newest| newest.chunk == piece.chunk);
        same.unwrap_or(piece).sources.clone()
    }
}

impl PacketSource for Pieces<'_> {
    fn packet(&mut self, offset: u64) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.next(offset))
    }
}

/// Reads from one source and checks the bytes against their CRCs.
async fn read(
    connection: &Connection,
    source: &Token,
    piece: &CompactionInput,
    offset: u64,
    length: u64,
) -> Result<Bytes, Failure> {
    let request = Request::Read {
        token: *source,
        offset,
        length: length as u32,
    };
    let (answer, payload) = ask(connection, &request).await?;
    let Response::Blocks {
        offset: from,
        crcs,
        chunk_length,
        chunk_crc,
    } = answer
    else {
        return Err(unexpected(source.grant.server).into());
    };
    check_indexed((chunk_length, chunk_crc), (piece.chunk_length, piece.chunk_crc))?;
    let end = from.saturating_add(payload.len() as u64);
    if from > offset || offset + length > end {
        return Err(Failure::Wrong(format!(
            "requested {length} bytes at offset {offset}, but received bytes {from} to {end}"
        )));
    }
    let blocks = Packet::verify(piece.chunk, from, crcs, payload).map_err(|error| Failure::Wrong(error.to_string()))?;
    let begin = (offset - from) as usize;
    Ok(blocks.bytes().slice(begin..begin + length as usize))
}

#[cfg(test)]
mod tests {
    use gabion_protocol::{ChunkId, Generation, Ino, ReplicaNumber};

    use super::*;

    fn order(pieces: &[(u64, u64, u64)]) -> CompactOrder {
        let piece = |(chunk_length, offset, length): &(u64, u64, u64)| CompactionInput {
            chunk: ChunkId::from_bytes([0; 14]),
            chunk_length: *chunk_length,
            chunk_crc: 1,
            offset: *offset,
            length: *length,
            crc: None,
            sources: Vec::new(),
        };
        CompactOrder {
            chunk: ChunkId::from_bytes([0; 14]),
            generation: Generation(1),
            replica: ReplicaNumber(1),
            owner: Ino(5),
            file_offset: 0,
            pieces: pieces.iter().map(piece).collect(),
            accesses: Vec::new(),
            hint: Default::default(),
        }
    }

    #[test]
    fn parts_lie_within_their_chunks_and_make_one() {
        assert!(check(&order(&[(10, 0, 10), (10, 9, 1)])).is_ok());
        for parts in [
            &[][..],
            &[(10, 0, 0)],
            &[(10, 5, 6)],
            &[(10, u64::MAX, 2)],
            &[(CHUNK_BYTES_MAX, 0, CHUNK_BYTES_MAX), (1, 0, 1)],
            &[(1, 0, 1); COMPACTION_INPUTS_MAX + 1],
        ] {
            assert!(check(&order(parts)).is_err(), "{} parts", parts.len());
        }
    }
}
