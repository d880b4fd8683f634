//! Appended records that a chunkserver passes on to the masters for their writers.
//!
//! Writers of one file meet at a chunkserver, which puts their records into one chunk and has all of them logged in one
//! batch. Each record is a command that its writer has signed. So a chunkserver can neither append in another's name
//! nor change what is appended, and a record that its writer sends again gets the first answer instead of being
//! appended twice.

use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;
use crate::ids::{Ino, RequestId};
use crate::keys::{Identity, Key, MAC_BYTES, Purpose};
use crate::messages::encode;
use crate::messages::master::SharedChunk;

/// A writer's command to append one record to a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendCommand {
    /// The identity of the writer, whose key signs the command.
    pub writer: Identity,
    /// The writer's session, and the number of this command in it.
    pub request: RequestId,
    /// As in a [`SessionCommand`](crate::messages::master::SessionCommand).
    pub answered_below: u64,
    /// The inode of the file.
    pub file: Ino,
    /// The number of the write lease that the writer holds, if any.
    pub lease: Option<u64>,
    /// Length of the record, bytes.
    pub length: u64,
    /// CRC-32 of the record.
    pub crc: u32,
}

impl AppendCommand {
    /// Returns whether a record may be appended by another command after the masters have refused its own with `code`.
    /// They did nothing, and what they refused is the chunk, which may have been another writer's: a chunk of the
    /// writer's own may be accepted.
    #[must_use]
    pub fn may_be_sent_anew(code: ErrorCode) -> bool {
        matches!(
            code,
            ErrorCode::Fenced | ErrorCode::InvalidArgument | ErrorCode::ChecksumMismatch
        )
    }
}

/// An append command and its writer's MAC **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedAppend {
    order: AppendCommand,
    mac: [u8; MAC_BYTES],
}

impl SignedAppend {
    /// Signs `order` with the key of its writer.
    #[must_use]
    pub fn sign(order: AppendCommand, writer_key: &Key) -> Self {
        let mac = writer_key.mac(Purpose::Record, &encode(&order));
        Self { order, mac }
    }

    /// Returns the command without checking the MAC, so any peer may have made it.
    #[must_use]
    pub fn unverified(&self) -> &AppendCommand {
        &self.order
    }

    /// Returns the command if it was signed with `writer_key`, else `None`.
    #[must_use]
    pub fn check(self, writer_key: &Key) -> Option<AppendCommand> {
        let is_signed = writer_key.verify(Purpose::Record, &encode(&self.order), &self.mac);
        is_signed.then_some(self.order)
    }
}

/// A batch of records of one file that lie in one chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendBatch {
    /// The chunk that holds the records.
    pub chunk: SharedChunk,
    /// The signed commands, in the order of their records, which lie in the chunk from its beginning on without gaps;
    /// at most [`crate::limits::BATCH_RECORDS_MAX`].
    pub records: Vec<SignedAppend>,
}

/// The position of an appended record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPosition {
    /// Offset in the file at which the record begins.
    pub offset: u64,
    /// Length of the file with the record, bytes.
    pub length: u64,
}
