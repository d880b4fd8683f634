//! Small chunks that wait to be written in one batch with others of their chain.

use bytes::Bytes;
use gabion_protocol::WireError;
use gabion_protocol::batcher::{BatchItem, Batcher};
use gabion_protocol::ids::ServerId;
use gabion_protocol::limits::{PACKET_BYTES, PUT_CHUNKS_MAX};
use gabion_protocol::messages::data::SmallChunk;
use tokio::sync::oneshot;

/// The waiting small chunks of a client, by the chunkservers of their chain.
pub(crate) type ChunkBatches = Batcher<Vec<ServerId>, WaitingChunk>;

/// A small chunk, and the channel to its writer for the length and CRC that the chain has sealed.
#[derive(Debug)]
pub(crate) struct WaitingChunk {
    pub(crate) chunk: SmallChunk,
    pub(crate) bytes: Bytes,
    pub(crate) reply: oneshot::Sender<Result<(u64, u32), WireError>>,
}

impl BatchItem for WaitingChunk {
    const BATCH_BYTES_MAX: u64 = PACKET_BYTES as u64;
    const BATCH_ITEMS_MAX: usize = PUT_CHUNKS_MAX;

    fn bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}
