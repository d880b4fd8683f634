//! Limits the memory for shards that are read and decoded.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// An amount of memory that tasks share. Clones share it too.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    free: Arc<Semaphore>,
    bytes: u32,
}

/// Memory that is reserved until this is dropped.
pub(crate) type Reservation = Option<OwnedSemaphorePermit>;

impl Memory {
    pub(super) fn new(bytes: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(bytes as usize)),
            bytes,
        }
    }

    /// Waits until `bytes` are free, and reserves them. Tasks are served in the order in which they came.
    pub(crate) async fn reserve(&self, bytes: u64) -> Reservation {
        let bytes = bytes.min(self.bytes.into()) as u32;
        // The semaphore is never closed.
        Arc::clone(&self.free).acquire_many_owned(bytes).await.ok()
    }
}
