//! Records that several writers append to one file at the same time: they go along the chain in one chunk, and to the masters in
//! one message.
//!
//! Each writer sends a chunk that it was granted and an append command that it has signed. Its record waits here while other
//! batches are in flight. A batch goes in the chunk of its first record; the other writers keep their chunks. The masters execute
//! each command for itself, and their reply goes to its writer.
//!
//! Invariants: a record's bytes have the CRCs of its writer until they are in the chunk, whose CRC follows from theirs; only
//! writers that would use the same servers share a chunk, so that a failure concerns the servers of each of them; only writers
//! with the same key share a chunk, because a token lets its holder read the whole chunk; no state is kept here:
//! a writer that gets no reply, or an error, asks the masters for the outcome of its command.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::batcher::{self, BatchItem, SendBatch};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::data::{Response, WriteSpec};
use gabion_protocol::messages::master::{AppendBatch, Seal, SharedChunk, SignedAppend};
use gabion_protocol::{ErrorCode, Ino, ServerId, UploadGeneration, WireError};
use tokio::sync::oneshot;

use super::small::Admitted;
use super::{MemoryShare, Pipeline, Reserved, servers, stopping};
use crate::storage::Packet;

/// The writers of a batch that has finished are likely to append again at once. For this time the batch still counts as in
/// flight: the next one starts when all of them have come, or else when the time is over. A single writer does not wait.
const REFILL_WAIT: Duration = Duration::from_millis(1);

/// Records that wait for a batch, by their file, the servers of their chain and the key of their writer.
pub(super) type Records = batcher::Batcher<(Ino, Vec<ServerId>, Identity), Record>;

/// A writer's request to append a record, without its chunk and its bytes.
#[derive(Debug)]
pub(crate) struct AppendRequest {
    /// The chunk pool that the chunk belongs to.
    pub(crate) stock: Ino,
    pub(crate) stock_generation: UploadGeneration,
    pub(crate) order: SignedAppend,
}

/// A record in a batch, with the channel for its result.
#[derive(Debug)]
pub(super) struct Record {
    brought: AppendRequest,
    chunk: Admitted,
    _memory: Reserved,
    reply: oneshot::Sender<Result<Response, WireError>>,
}

impl BatchItem for Record {
    fn bytes(&self) -> u64 {
        self.chunk.packet.bytes().len() as u64
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}

impl Pipeline {
    /// Stores a record here and on every later hop, in one batch with others if there are some, and has the masters append it.
    /// Returns its position. `writer` is the identity that the connection has proved.
    pub(crate) async fn append(
        &self,
        writer: Identity,
        brought: AppendRequest,
        spec: WriteSpec,
        crcs: Vec<u32>,
        payload: Bytes,
        share: &MemoryShare,
    ) -> Result<Response, WireError> {
        let (chunk, memory) = self.admit_small(spec, crcs, payload, share)?;
        let (reply, answer) = oneshot::channel();
        let key = (chunk.spec.owner, servers(&chunk.spec), writer);
        let record = Record {
            brought,
            chunk,
            _memory: memory,
            reply,
        };
        let pipeline = self.clone();
        let carry: SendBatch<Record> = Arc::new(move |group| Box::pin(pipeline.clone().append_group(group)));
        self.records.submit(&key, record, &carry);
        answer.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Sends a batch, and after one with several records keeps the batch in flight for [`REFILL_WAIT`].
    async fn append_group(self, group: Vec<Record>) {
        let count = group.len();
        self.forward_batch(group).await;
        if count > 1 {
            tracing::debug!(count, "several appends shared one chunk");
            tokio::time::sleep(REFILL_WAIT).await;
        }
    }

    /// Stores a batch along the chain, has the masters append its records, and sends each writer its result.
    async fn forward_batch(&self, group: Vec<Record>) {
        if group.is_empty() {
            return;
        }
        let stored = self.store_group(&group).await;
        let (chunk, appended) = match stored {
            Ok(chunk) => {
                let records = group.iter().map(|record| record.brought.order.clone()).collect();
                let id = chunk.seal.chunk;
                (id, self.masters.append(AppendBatch { chunk, records }).await)
            }
            Err(error) => return fail_records(group, &error),
        };
        let mut places = appended
            .unwrap_or_else(|error| vec![Err(error); group.len()])
            .into_iter();
        for record in group {
            // No server of the chain is at fault. The writer asks the masters itself, and gets the result again.
            let answer = match places.next() {
                Some(Ok(place)) => Ok(Response::Appended { chunk, place }),
                Some(Err(error)) => Err(unsettled(&error.to_string())),
                None => Err(unsettled("the masters' reply has no result for this record")),
            };
            // The writer may have stopped waiting.
            let _ = record.reply.send(answer);
        }
    }

    /// Writes the records of a batch along the chain, into the chunk of the first one.
    async fn store_group(&self, group: &[Record]) -> Result<SharedChunk, WireError> {
        let Record { brought, chunk, .. } = &group[0];
        let spec = &chunk.spec;
        let packet = Packet::joined(spec.chunk, group.iter().map(|record| &record.chunk.packet))?;
        let joined = Admitted {
            spec: spec.clone(),
            grant: chunk.grant,
            packet,
        };
        let (length, crc) = self.put_along(&[joined]).await.swap_remove(0)?;
        Ok(SharedChunk {
            stock: brought.stock,
            generation: brought.stock_generation,
            seal: Seal {
                chunk: spec.chunk,
                generation: spec.generation,
                file_offset: 0,
                length,
                crc,
                members: servers(spec),
            },
        })
    }
}

/// Replies to a batch whose chunk could not be written. The error may concern that chunk only: the other writers still have
/// theirs and can try again. A broken hop concerns all of them, because they use the same chain.
fn fail_records(group: Vec<Record>, error: &WireError) {
    for (position, record) in group.into_iter().enumerate() {
        let answer = match position {
            0 => error.clone(),
            _ if error.code == ErrorCode::Unreachable => error.clone(),
            _ => unsettled(&format!(
                "it was batched with another writer's records, and writing the batch failed: {error}"
            )),
        };
        let _ = record.reply.send(Err(answer));
    }
}

/// Returns an error that blames no server: the outcome is in doubt.
fn unsettled(why: &str) -> WireError {
    WireError::new(
        ErrorCode::Fenced,
        format!("the record may not have been appended: {why}"),
    )
}
