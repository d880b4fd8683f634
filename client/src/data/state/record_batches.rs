//! Small records that wait to be appended in one batch with others.

use bytes::Bytes;
use gabion_protocol::batcher::{BatchItem, Batcher};
use gabion_protocol::ids::Ino;
use tokio::sync::oneshot;

use crate::Error;

/// The waiting records of a client, by file and write lease.
pub(crate) type RecordBatches = Batcher<BatchKey, Record>;

/// A file, and the write lease under which records are appended to it, if there is one.
pub(crate) type BatchKey = (Ino, Option<u64>);

/// A record, and the channel to its writer for the offset at which it was appended.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) bytes: Bytes,
    pub(crate) reply: oneshot::Sender<Result<u64, Error>>,
}

impl BatchItem for Record {
    fn bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn has_waiter(&self) -> bool {
        !self.reply.is_closed()
    }
}
