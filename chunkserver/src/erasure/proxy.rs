//! Answers requests for a chunk or shard that this server does not store, by decoding it.
//!
//! The answers look exactly like those about a stored replica, so clients need no knowledge of erasure coding. A proxy never reports
//! damage or absence, because a reader would then stop asking it, although the missing shards may come back.

use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::buffer::Pool;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::erasure::SHARD_ALIGNMENT;
use gabion_protocol::limits::{BLOCK_BYTES, READ_BYTES_MAX};
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{Action, ChunkId, ErrorCode, WireError};

use super::decoder::{Decoder, Stripes};
use super::memory::{Memory, Reservation};
use super::shards::Purpose;
use crate::storage::{Blocks, Data};

/// The memory for answers that one connection may take. A client that stops reading leaves the rest to the others.
const CONNECTION_BYTES: u32 = 8 << 20;
/// How long a read waits for memory before its client is told to ask another proxy.
const MEMORY_WAIT: Duration = Duration::from_secs(2);

/// The proxy for one connection. Clones share its memory.
#[derive(Debug, Clone)]
pub(crate) struct Proxy {
    stripes: Stripes,
    share: Memory,
}

/// Decoded bytes, which keep their memory reserved until they have been sent.
struct Answer {
    bytes: Bytes,
    _memory: [Reservation; 2],
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Proxy {
    pub(crate) fn new(stripes: Stripes) -> Self {
        let share = Memory::new(CONNECTION_BYTES);
        Self { stripes, share }
    }

    /// Returns the whole blocks that cover `length` bytes from `offset` on, as [`crate::storage::Store::read`] does.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if memory is short; otherwise as [`Decoder::read`].
    pub(crate) async fn read(
        &self,
        chunk: ChunkId,
        offset: u64,
        length: u32,
        purpose: Purpose,
    ) -> Result<Blocks, WireError> {
        tracing::debug!(%chunk, offset, "serving a read as a proxy for its stripe");
        let mut decoder = Decoder::new(&self.stripes, chunk, purpose).await?;
        let (chunk_length, chunk_crc) = decoder.length_and_crc();
        if offset >= chunk_length {
            let message = format!("cannot read chunk {chunk} at offset {offset}: it has only {chunk_length} bytes");
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let start = offset - offset % BLOCK_BYTES as u64;
        let end = (offset + u64::from(length.max(1))).next_multiple_of(BLOCK_BYTES as u64);
        let wanted = end.min(start + READ_BYTES_MAX as u64).min(chunk_length) - start;
        let memory = self.reserve(Pool::capacity_for(wanted as usize) as u64).await?;
        let first = decoder.read(start, wanted).await?;
        let (mut bytes, mut crcs) = (first.bytes().clone(), first.crcs().to_vec());
        if (bytes.len() as u64) < wanted {
            let mut joined = Vec::with_capacity(wanted as usize);
            joined.extend_from_slice(&bytes);
            while (joined.len() as u64) < wanted {
                let done = joined.len() as u64;
                let packet = decoder.read(start + done, wanted - done).await?;
                joined.extend_from_slice(packet.bytes());
                crcs.extend_from_slice(packet.crcs());
            }
            bytes = joined.into();
        }
        Ok(Blocks {
            offset: start,
            crcs,
            chunk_length,
            chunk_crc,
            data: Data::Bytes(Bytes::from_owner(Answer { bytes, _memory: memory })),
        })
    }

    /// Decodes a whole chunk or data shard, and returns its length and CRC. A shard is computed from the other shards only.
    ///
    /// # Errors
    /// As [`Decoder::read`].
    pub(crate) async fn verify(&self, chunk: ChunkId) -> Result<ReplicaCheck, WireError> {
        let mut decoder = Decoder::new(&self.stripes, chunk, Purpose::Background).await?;
        decoder.may_copy = false;
        let (length, mut read) = (decoder.length_and_crc().0, RunningCrc::default());
        while read.len() < length {
            // A verifier that waited for the missing shards would take this server for an unresponsive one.
            let packet = decoder.read(read.len(), SHARD_ALIGNMENT).await;
            let packet = packet.map_err(|error| match error.code {
                ErrorCode::Unreachable => error.action(Action::GiveUp),
                _ => error,
            })?;
            read.append_blocks(packet.crcs(), packet.bytes().len() as u64);
        }
        Ok(ReplicaCheck::Good {
            length,
            crc: read.crc(),
        })
    }

    async fn reserve(&self, bytes: u64) -> Result<[Reservation; 2], WireError> {
        let both = async {
            [
                self.share.reserve(bytes).await,
                self.stripes.for_answers.reserve(bytes).await,
            ]
        };
        tokio::time::timeout(MEMORY_WAIT, both).await.map_err(|_| {
            WireError::new(
                ErrorCode::Busy,
                "cannot decode more data at the moment: the memory for decoding is exhausted",
            )
            .help("try again shortly, or use another chunkserver")
        })
    }
}
