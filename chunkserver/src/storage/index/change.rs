//! The changes of a disk's index, as they are queued for its writer ([`super::writer`]).

use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::{ChunkId, Epoch};
use tokio::sync::oneshot;

use super::record::{Place, Record};
use crate::storage::error::DiskError;
use crate::storage::log::BlobLocation;

/// One change of the index.
#[derive(Debug, Clone)]
pub(crate) enum Change {
    /// Writes a record, and the chunk's bytes if it is a small one.
    Put {
        chunk: ChunkId,
        record: Arc<Record>,
        blob: Option<Bytes>,
    },
    /// Deletes a record, and the chunk's bytes if it is a small one.
    Delete { chunk: ChunkId, place: Place },
    /// Moves a small chunk's bytes to the end of the log, if they are still at `from`.
    Move {
        chunk: ChunkId,
        from: BlobLocation,
        blob: Bytes,
    },
    /// Stores the highest epoch whose orders were followed.
    Epoch(Epoch),
    /// Stores the encoded scrub cursor.
    Scrub(Vec<u8>),
}

impl Change {
    pub(in crate::storage) fn blob_len(&self) -> usize {
        match self {
            Self::Put { blob: Some(blob), .. } | Self::Move { blob, .. } => blob.len(),
            _ => 0,
        }
    }
}

/// Changes that become durable together, and the channel for the result.
pub(in crate::storage) struct CommitRequest {
    pub(in crate::storage) changes: Vec<Change>,
    pub(in crate::storage) done: oneshot::Sender<Result<(), DiskError>>,
}

impl CommitRequest {
    /// Returns whether the changes depend on stored rows. Such a request is committed alone, because rows of the same entry are
    /// not visible to it.
    pub(super) fn reads_rows(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, Change::Move { .. }))
    }

    /// Returns whether it brings the bytes of a new small chunk.
    pub(super) fn adds_blob(&self) -> bool {
        let adds = |change| matches!(change, &Change::Put { blob: Some(_), .. });
        self.changes.iter().any(adds)
    }

    /// Returns how many bytes of chunks it holds.
    pub(super) fn blob_len(&self) -> usize {
        self.changes.iter().map(Change::blob_len).sum()
    }
}

/// Returns the change that writes `record` for `chunk`.
pub(in crate::storage) fn put(chunk: ChunkId, record: Arc<Record>) -> Change {
    Change::Put {
        chunk,
        record,
        blob: None,
    }
}
