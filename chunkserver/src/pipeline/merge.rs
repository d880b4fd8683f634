//! The first server of a chain merges the small chunks of all its clients into common batches.
//!
//! A batch costs each server a request and a sync, however many chunks it has. A client can only collect its own chunks, and
//! many clients with few files each make small batches. Here they meet: what arrives while other batches are on their way down
//! the same chain goes together in the next one. Its writers are answered at the same moment, so that their commands reach the
//! masters together, too.
//!
//! Invariants: a chunk that is refused fails alone, though a disk that hangs fails its whole batch; a batch holds up later ones
//! for [`SLOW`] at most, so that on a chain that hangs each writer still learns in time which server is at fault.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::batcher::{BatchItem, Batcher, SendBatch};
use gabion_protocol::limits::{MESSAGE_BYTES_MAX, PACKET_BYTES, PUT_CHUNKS_MAX};
use gabion_protocol::{ServerId, WireError};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::small::{Admitted, Sealed};
use super::{Pipeline, servers, stopping};

/// Later chunks do not wait for a batch that has been on its way for this long. Even rotating disks sync sooner.
const SLOW: Duration = Duration::from_millis(50);
/// How many bytes of a batch each byte of an address counts for. Writers choose the addresses of a chain, and those of a whole
/// batch must leave half of a message for the tokens: one writer's request must not make another's too long.
const ADDRESS_WEIGHT: usize = PACKET_BYTES / (MESSAGE_BYTES_MAX / 2);

/// Small chunks that wait for a batch, by the servers of their chain.
pub(super) type WaitingChunks = Batcher<Vec<ServerId>, WaitingChunk>;

/// A small chunk, with the channel for its result.
#[derive(Debug)]
pub(super) struct WaitingChunk {
    chunk: Admitted,
    reply: oneshot::Sender<Result<Sealed, WireError>>,
}

impl BatchItem for WaitingChunk {
    const BATCH_BYTES_MAX: u64 = PACKET_BYTES as u64;
    const BATCH_ITEMS_MAX: usize = PUT_CHUNKS_MAX;

    fn bytes(&self) -> u64 {
        let addresses: usize = self.chunk.spec.chain.iter().map(|hop| hop.address.len()).sum();
        let weight = self
            .chunk
            .packet
            .bytes()
            .len()
            .max((addresses + self.chunk.spec.hint.0.len()) * ADDRESS_WEIGHT);
        weight.min(PACKET_BYTES) as u64
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}

impl Pipeline {
    /// As [`Self::put_along`], in one batch with the chunks of other writers if there are some.
    pub(super) async fn put_merged(&self, chunks: Vec<Admitted>) -> Vec<Result<Sealed, WireError>> {
        let Some(chain) = chunks.first().map(|chunk| servers(&chunk.spec)) else {
            return Vec::new();
        };
        let wait = |chunk| {
            let (reply, answer) = oneshot::channel();
            (WaitingChunk { chunk, reply }, answer)
        };
        let (waiting, answers): (Vec<_>, Vec<_>) = chunks.into_iter().map(wait).unzip();
        let pipeline = self.clone();
        let carry: SendBatch<WaitingChunk> = Arc::new(move |batch| Box::pin(pipeline.clone().put_batch(batch)));
        self.chunks.submit_all(&chain, waiting, &carry);
        let mut results = Vec::with_capacity(answers.len());
        for answer in answers {
            results.push(answer.await.unwrap_or_else(|_| Err(stopping())));
        }
        results
    }

    /// Stores a batch along its chain, and sends each writer its result. Returns after [`SLOW`] if that takes longer.
    async fn put_batch(self, batch: Vec<WaitingChunk>) {
        let (chunks, replies): (Vec<_>, Vec<_>) = batch.into_iter().map(|one| (one.chunk, one.reply)).unzip();
        let mut storing = Box::pin(async move {
            for (reply, result) in replies.into_iter().zip(self.put_along(&chunks).await) {
                // The writer may have stopped waiting.
                let _ = reply.send(result);
            }
        });
        if timeout(SLOW, &mut storing).await.is_err() {
            tokio::spawn(storing);
        }
    }
}
