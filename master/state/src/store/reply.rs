//! Replies: the outcome of a command, or the rule by which it was refused **[format]**.
//!
//! A reply is stored for retries, so every byte of it must be equal on all masters, also while they run different
//! releases. Therefore a refusal holds facts, not text: [`Refusal::to_wire`] makes the text when the reply leaves the
//! master.

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, Generation, HolderId, Ino, ReplicaNumber, ServerId, StateTime, UploadGeneration};
use gabion_protocol::messages::master::mirrors::MirrorAnswer;
use gabion_protocol::messages::master::{Delegated, Entry, FileVersion, Metadata, Mutated, SnapshotInfo, TreeProgress};
use serde::{Deserialize, Serialize};

pub use super::refusal::Refusal;
pub use super::refusal::mirror::MirrorRefusal;
pub use super::refusal::versions::VersionRefusal;

/// The result of a command: its outcome, or why it was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Reply(pub Result<Outcome, Refusal>);

impl Reply {
    /// Returns whether every master hashes its state after the command.
    #[must_use]
    pub fn marks_hash(&self) -> bool {
        matches!(self.0, Ok(Outcome::Marked { .. }))
    }

    /// Returns the outcome, or the refusal as an error whose message begins with `cannot` ([`crate::apply::command::Command::cannot`]).
    ///
    /// # Errors
    /// The [`WireError`] of the refusal.
    pub fn into_wire(self, cannot: impl FnOnce() -> String) -> Result<Outcome, WireError> {
        self.0.map_err(|refusal| refusal.to_wire(&cannot()))
    }
}

/// Replies are stored only as a part of [`super::key::Answered`]. Golden tests list them by themselves.
impl super::key::Value for Reply {}

/// The result of a successful command. The order of the variants is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command has succeeded and returns nothing.
    Done,
    /// The file, directory or symlink that the command created or changed.
    Entry(Entry),
    /// An upload or a chunk pool has begun.
    Upload {
        /// The inode of the upload or pool, by which later commands name it.
        upload: Ino,
        /// The generation that the client owns. It grows when another client takes the upload over.
        generation: UploadGeneration,
        /// Length of a chunk at most, in bytes.
        chunk_bytes: u64,
        /// Replicas wanted of each chunk.
        replicas: u8,
        /// The first chunks to write.
        chunks: Vec<GrantedChunk>,
    },
    /// The chunks that were granted.
    Chunks(Vec<GrantedChunk>),
    /// What was removed.
    Removed {
        /// Number of files and symlinks.
        files: u64,
        /// Number of directories.
        directories: u64,
        /// Bytes of the files.
        bytes: u64,
    },
    /// A chunkserver is registered.
    Registered {
        /// Its number, which never changes and is never given to another server.
        server: ServerId,
    },
    /// Every master hashes its state at this log entry.
    Marked {
        /// The log index of the entry.
        index: u64,
    },
    /// State time has moved, or space was freed early.
    Ticked {
        /// State time after the command.
        now: StateTime,
        /// Whether more is due than one command does: the leader should send the next one soon.
        more: bool,
    },
    /// What was moved to the trash.
    Trashed {
        /// The inode of the entry in the trash.
        ino: Ino,
        /// Number of files and symlinks.
        files: u64,
        /// Number of directories.
        directories: u64,
        /// Bytes of the files.
        bytes: u64,
        /// How long the entry can be restored, in milliseconds of state time.
        keep_ms: u64,
    },
    /// Replicas were added, made live, dropped or moved, except those of the chunks that are listed.
    Repaired {
        /// The chunks that the command left unchanged, each with the reason.
        refused: Vec<(ChunkId, Refusal)>,
    },
    /// A part of a file was appended to an upload by reference.
    Copied {
        /// The version of the source file, which the next part must have too.
        version: FileVersion,
        /// Where in the source the next part begins, in bytes.
        next: u64,
        /// Whether the source has more to copy.
        more: bool,
        /// Length of the upload so far, in bytes.
        length: u64,
        /// CRC of the upload so far; `None` if it is not known.
        crc: Option<u32>,
    },
    /// A resumable upload has begun, or was taken over.
    Resumed {
        /// The upload.
        upload: Ino,
        /// The generation that the client owns.
        generation: UploadGeneration,
        /// Length of a chunk at most, in bytes.
        chunk_bytes: u64,
        /// Replicas wanted of each chunk.
        replicas: u8,
        /// Bytes that the masters have recorded already; the client goes on after them.
        length: u64,
        /// CRC of the recorded bytes.
        crc: u32,
    },
    /// Bytes were put into a file.
    Spliced {
        /// Offset in the file at which they begin.
        offset: u64,
        /// Length of the file afterwards, in bytes.
        length: u64,
    },
    /// A file has a new length.
    Truncated {
        /// Length of the file afterwards, in bytes. It may still be above the one asked for: then the command must be
        /// repeated.
        length: u64,
    },
    /// A part of a file's chunks has another wanted number of replicas.
    ReplicasSet {
        /// Offset at which the next step begins; `None` at the end of the file.
        next: Option<u64>,
    },
    /// A write lease: the client is the only writer of a file.
    WriteLease {
        /// Number of the lease, which the client sends with each change of the file.
        lease: u64,
        /// State time at which the lease ends unless it is renewed.
        until: StateTime,
    },
    /// The snapshot that was created.
    Snapshot(SnapshotInfo),
    /// Progress of copying a directory by reference.
    TreeCopied(TreeProgress),
    /// What is at the place of an edit afterwards.
    Metadata(Box<Metadata>),
    /// The holder of file locks that was registered.
    Holder(HolderId),
    /// The result of the last of a list of mutations.
    Mutated(Box<Mutated>),
    /// The directory that was delegated.
    Delegated(Box<Delegated>),
    /// Delegations have been returned.
    Returned,
    /// The inode numbers that were reserved.
    Inodes(std::ops::Range<u64>),
    /// The answer to a command for a mirror.
    Mirror(MirrorAnswer),
    /// Quota was reserved for an upload.
    Reserved {
        /// The length up to which the file may grow without another reservation.
        length: u64,
    },
    /// The directory that was delegated, below which another one has snapshots.
    DelegatedAboveSnapshots(Box<Delegated>),
}

/// A chunk that a client may write. The server that answers the client adds the tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantedChunk {
    /// The chunk.
    pub chunk: ChunkId,
    /// Generation of the chunk; its seal must name it.
    pub generation: Generation,
    /// The chunkservers of the chain in order, each with the number of its replica.
    pub replicas: Vec<(ServerId, ReplicaNumber)>,
}
