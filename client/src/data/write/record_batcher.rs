//! Batches of small records for the end of a file: records that are appended while a batch is in flight go together in
//! the next one, in one chunk and with one command.
//!
//! Writers whose batch was answered are likely to append again at once. So they get a chance to do that before the next
//! batch starts. Batches of several processes are combined once more at a chunkserver ([`super::chunk_pool::append`]).
//!
//! Invariants: a record lies in its batch in one piece, and its writer learns its offset. A batch is appended as a
//! whole or not at all. Each writer waits for its own answer. If the future of a writer is dropped before its batch has
//! started, its record is not appended.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use gabion_protocol::batcher::SendBatch;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::{ErrorCode, WireError};
use tokio::sync::oneshot;

use super::packet::Packet;
use super::target::Target;
use crate::Error;
use crate::connections::masters::outcome_unknown;
use crate::data::state::{BatchKey, Record};

/// How often a finished batch lets other tasks run first, until its writers have appended again. That takes some tens
/// of microseconds, while a batch is in flight for milliseconds.
const YIELDS_MAX: usize = 64;

impl Target {
    /// Appends a record that fits a small chunk, in one batch with others if there are some. Returns its offset.
    pub(crate) async fn append_small(&self, bytes: Bytes) -> Result<u64, Error> {
        debug_assert!((1..=SMALL_CHUNK_BYTES).contains(&(bytes.len() as u64)));
        let (told, answer) = oneshot::channel();
        let target = self.clone();
        let carry: SendBatch<Record> = Arc::new(move |group| Box::pin(target.clone().append_batch(group)));
        self.client
            .record_batches
            .submit(&self.key(), Record { bytes, reply: told }, &carry);
        answer.await.unwrap_or_else(|_| Err(interrupted()))
    }

    fn key(&self) -> BatchKey {
        (self.file, self.lease)
    }

    async fn append_batch(self, group: Vec<Record>) {
        let mut next = self.append_packet(&Packet::new(joined(&group))).await;
        let count = group.len();
        for Record { bytes, reply: told } in group {
            // A writer that has given up does not receive its answer.
            let _ = told.send(next.clone());
            next = next.map(|offset| offset + bytes.len() as u64);
        }
        for _ in 0..YIELDS_MAX {
            if self.client.record_batches.has_refilled(&self.key(), count) {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
}

fn joined(group: &[Record]) -> Bytes {
    if let [alone] = group {
        return alone.bytes.clone();
    }
    let len = group.iter().map(|record| record.bytes.len()).sum();
    let mut all = BytesMut::with_capacity(len);
    group.iter().for_each(|record| all.extend_from_slice(&record.bytes));
    all.freeze()
}

/// Returns the error for a task that was writing when its runtime was stopped.
pub(super) fn interrupted() -> Error {
    outcome_unknown(WireError::new(
        ErrorCode::OutcomeUnknown,
        "the task that was writing the record was cancelled",
    ))
    .into()
}
