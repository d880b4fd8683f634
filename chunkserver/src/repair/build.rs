//! Creating the chunk of a compaction from parts of others. They are read one after the other, from this server or another,
//! through the same requests as clients use. Each block is compared with its CRC, the length and CRC of each source chunk with
//! those that the masters have, and each part, once it is in the new chunk, with its own CRC if that is known.
//!
//! No known CRC covers all parts together; the masters compare the results of all servers that create the chunk.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, COMPACTION_INPUTS_MAX, READ_BYTES_MAX};
use gabion_protocol::messages::master::{CompactOrder, CompactionInput};
use gabion_protocol::token::Token;

use super::context::{PacketSource, RepairContext};
use super::orders::{Latest, RepairOrder, compacted_length};
use super::source::{Attempts, Source};
use crate::sources::Failure;
use crate::storage::{NewChunk, Packet};
use crate::throttle::Priority;

/// Creates the chunk of `order` and returns its length and CRC. Sources that sent wrong bytes are added to
/// `suspects`.
pub(super) async fn run(
    context: &RepairContext,
    order: &CompactOrder,
    latest: &Latest,
    suspects: &mut Vec<Source>,
) -> Result<(u64, u32), Failure> {
    check(order).map_err(Failure::Wrong)?;
    let CompactOrder { chunk, replica, .. } = *order;
    let length = compacted_length(order);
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
        hint: order.hint.clone(),
        class: context.class,
    };
    let mut pieces = Pieces {
        context,
        order,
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
    let length = compacted_length(order);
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
    latest: &'a Latest,
    /// The index of the part that is being read, and the CRC of what was read of it.
    at: usize,
    read: RunningCrc,
    suspects: &'a mut Vec<Source>,
}

impl Pieces<'_> {
    /// Returns the next `range` of the new chunk.
    async fn next(&mut self, range: Range<u64>) -> Result<Packet, Failure> {
        let wanted = (range.end - range.start) as usize;
        let mut bytes = Vec::with_capacity(wanted);
        while bytes.len() < wanted {
            self.read_on(&mut bytes, wanted).await?;
        }
        Ok(Packet::computed(range.start, bytes.into()))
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
        let start = offset - offset % BLOCK_BYTES as u64;
        let end = (offset + length).next_multiple_of(BLOCK_BYTES as u64);
        let wanted = (offset - start) as usize..(offset + length - start) as usize;
        let mut attempts = Attempts::new(&self.context.peers, self.latest, known, self.suspects);
        for token in sources {
            let mut accesses = self.order.accesses.iter();
            if let Some(access) = accesses.rfind(|access| access.server == token.grant.server)
                && let Some(source) = attempts.connect(access, token).await
            {
                match source.read(start..end.min(piece.chunk_length)).await {
                    Ok(blocks) => return Ok(blocks.bytes().slice(wanted)),
                    Err(failure) => attempts.failed(source, failure)?,
                }
            }
        }
        Err(attempts.into_failure(piece.chunk))
    }

    /// Returns the latest tokens for reading a part.
    fn sources(&self, piece: &CompactionInput) -> Vec<Token> {
        let RepairOrder::Compact(newest) = &*self.latest.borrow() else {
            return piece.sources.clone();
        };
        let same = newest.pieces.get(self.at).filter(|newest| newest.chunk == piece.chunk);
        same.unwrap_or(piece).sources.clone()
    }
}

impl PacketSource for Pieces<'_> {
    fn packet(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Packet, Failure>> {
        Box::pin(self.next(range))
    }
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
