//! The lock that lets only one operation at a time change a chunk.

use std::collections::HashMap;
use std::sync::Arc;

use gabion_protocol::{ChunkId, ReplicaNumber};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// For each locked chunk, the replica that is being changed and the token that tells the holder to stop.
pub(in crate::storage) type Claims = Mutex<HashMap<ChunkId, (ReplicaNumber, CancellationToken)>>;

/// The exclusive right to change a chunk. It is released when the last `Arc` of it is dropped.
#[derive(Debug)]
pub(crate) struct ChunkLock {
    pub(in crate::storage) chunk: ChunkId,
    pub(in crate::storage) claims: Arc<Claims>,
    /// Cancelled when the holder should stop, because a drop order for the chunk waits.
    pub(crate) cancelled: CancellationToken,
}

impl Drop for ChunkLock {
    fn drop(&mut self) {
        self.claims.lock().remove(&self.chunk);
    }
}
