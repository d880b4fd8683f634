//! Backups of the masters' state, and the work that follows a restore.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, MasterId, Timeline};

/// A step of a backup. Any master carries out the first three; `export` is a random number that the operator's tool has chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupRequest {
    /// Begins to make a copy of the state, unless that has begun already, and lists its files. Answer:
    /// [`RecoveryAnswer::Export`].
    Prepare {
        /// Identifies the copy.
        export: u64,
        /// The copy must contain the log up to this index.
        index: u64,
        /// The position of the first file to list.
        first: u32,
    },
    /// Reads a part of a file, at most [`crate::limits::BACKUP_PART_BYTES`]. Answer: [`RecoveryAnswer::Part`].
    Read {
        /// Identifies the copy.
        export: u64,
        /// The position of the file in the list.
        file: u32,
        /// The offset of the part in the file.
        offset: u64,
    },
    /// Removes the copy. Answer: `Response::Done`.
    Release {
        /// Identifies the copy.
        export: u64,
    },
    /// Tells the leader that a backup is complete. Answer: `Response::Done`.
    Record,
}

/// A request about the last restore, for the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreRequest {
    /// Asks how far the work after the restore is. Answer: [`RecoveryAnswer::Status`].
    Status,
    /// Lists files that lack a chunk. Answer: [`RecoveryAnswer::Missing`].
    MissingFiles {
        /// The `next` of the page before; empty for the first page.
        after: Vec<u8>,
    },
    /// Ends the restore, so that unused chunks are deleted again. Answer: `Response::Done`, also if it has ended already.
    Finish,
}

/// The answer to a [`BackupRequest`], a [`RestoreRequest`] or a [`crate::messages::master::RevocationReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryAnswer {
    /// A page of the copy's files; `None` if the copy is not ready yet.
    Export(Option<ExportPage>),
    /// A part of a file.
    Part(Bytes),
    /// The state of the last restore; `None` if the cluster was never restored.
    Status(Option<RestoreStatus>),
    /// A page of the files that lack a chunk. It may be empty although more follow.
    Missing {
        /// The files.
        files: Vec<MissingFile>,
        /// Where the next page begins; `None` after the last one.
        next: Option<Vec<u8>>,
    },
    /// The revoked keys, for a chunkserver to store.
    Revocations(crate::messages::master::RevocationList),
}

/// A page of the files of a copy of the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportPage {
    /// What the copy contains.
    pub source: BackupSource,
    /// The files.
    pub files: Vec<BackupFile>,
    /// Whether more files follow.
    pub more: bool,
}

/// Where and when a backup was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSource {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its timeline.
    pub timeline: Timeline,
    /// The master that made the copy.
    pub master: MasterId,
    /// The cluster's feature level.
    pub level: u32,
    /// The last log index that the backup contains.
    pub index: u64,
    /// That master's wall clock, in milliseconds since 1970.
    pub made_ms: i64,
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFile {
    /// Its name in the database's directory.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// The SHA-256 of its content.
    pub sha256: [u8; 32],
}

/// The state of the last restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreStatus {
    /// The timeline that it began.
    pub timeline: Timeline,
    /// When it was made, in milliseconds since 1970.
    pub restored_ms: i64,
    /// The time of the newest change that it is known to contain; `None` if it began with an empty state.
    pub state_of_ms: Option<i64>,
    /// Whether it has not been finished yet.
    pub is_open: bool,
    /// The names of the chunkservers that do not send heartbeats, at most [`crate::limits::FINDING_DETAILS_MAX`].
    pub silent: Vec<String>,
    /// The names of those whose replicas are still being compared with the restored state, as many at most.
    pub comparing: Vec<String>,
    /// The number of replicas that belong to no file of the restored state, as far as they were compared.
    pub unclaimed: u64,
}

/// A file that lacks a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingFile {
    /// Its path. That of a file in a snapshot leads through `.snapshot`.
    pub path: String,
    /// Whether the file is in the trash; the path is its former one then.
    pub is_in_trash: bool,
    /// The bytes that cannot be read. A path may appear on several pages, each of which counts a part.
    pub missing_bytes: u64,
}
