//! Clients' commands: the changes that go through the masters' Raft log, as clients send them and as they are logged.

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{
    AttributeChange, CopyFiles, FileChange, FileVersion, LinkChange, QuotaChange, Seal, SizeHint, TrashId, TrashRef,
    TreeCopy, UploadOptions,
};
use crate::ids::{ChunkId, Ino, ReplicaNumber, RequestId, ServerId, UploadGeneration};
use crate::keys::Identity;
use crate::path::FsPath;

/// The parts of a [`ClientCommand`] that the leader fills in before it logs the command.
pub trait Stage: Debug + Clone + PartialEq + Eq {
    /// The chunks that a command allocates.
    type Placements: Debug + Clone + PartialEq + Eq + Serialize + DeserializeOwned;
    /// Who owns an upload that outlives its client.
    type Owner: Debug + Clone + PartialEq + Eq + Serialize + DeserializeOwned;
    /// Whether an operator insists on a change that leaves chunks with too few readable replicas.
    type Force: Debug + Clone + PartialEq + Eq + Serialize + DeserializeOwned;
}

/// The stage of a command that a client sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requested {}

impl Stage for Requested {
    type Placements = PlacementRequest;
    /// The masters know the client's identity from its key.
    type Owner = ();
    type Force = bool;
}

/// The stage of a command in the Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logged {}

impl Stage for Logged {
    /// The chain of chunkservers for each chunk.
    type Placements = Vec<Vec<ServerId>>;
    type Owner = Identity;
    type Force = ();
}

/// A command as a client sends it.
pub type Op = ClientCommand<Requested>;

/// A command with the numbers that make it run exactly once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionCommand {
    /// The client's session, and the number of this command in it.
    pub request: RequestId,
    /// The client has the answers to all commands of its session with a lower sequence number, so the masters may delete them.
    pub answered_below: u64,
    /// The change.
    pub op: Op,
}

/// How many chunks a client asks for, and where not to place them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRequest {
    /// Number of chunks to grant at once, at most [`crate::limits::GRANT_CHUNKS_MAX`].
    pub chunks: u8,
    /// Chunkservers that the writer found slow or dead, which placement avoids; at most
    /// [`crate::limits::BATCH_ROWS_MAX`].
    pub avoid: Vec<ServerId>,
}

/// A client's command: a change to the namespace, or another one that goes through the Raft log **[format]**.
///
/// It has two stages: [`Op`], as a client sends it, and [`ClientCommand<Logged>`], as the leader logs it. They differ
/// in the few fields that the leader fills in ([`Stage`]). Both are written as their fields, one after the other, so a
/// command whose fields are the same in both stages has the same bytes. Variants are only ever appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum ClientCommand<S: Stage> {
    /// Creates a directory. Answer: `Response::Entry`.
    Mkdir {
        /// The path of the directory.
        path: FsPath,
        /// Whether missing directories above it are created, and a directory that exists already is no error.
        parents: bool,
        /// Permission bits.
        mode: u32,
    },
    /// Begins an upload: creates an inode without a name and grants its first chunks. Answer: `Response::Upload`.
    OpenUpload {
        /// The path that the file gets with the commit.
        path: FsPath,
        /// How it is stored.
        options: UploadOptions,
        /// The chunks to grant.
        placements: S::Placements,
    },
    /// Grants more chunks to an upload. Answer: `Response::Chunks`.
    GrantChunks {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner; former owners are refused.
        generation: UploadGeneration,
        /// The chunks to grant.
        placements: S::Placements,
        /// Granted chunks that the writer gave up, whose replicas are dropped.
        abandoned: Vec<ChunkId>,
    },
    /// Records sealed chunks of an upload, at most [`crate::limits::BATCH_ROWS_MAX`]. Answer: `Response::Done`.
    SealChunks {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The sealed chunks, in file order, following those recorded before.
        seals: Vec<Seal>,
    },
    /// Records the last sealed chunks of an upload and makes the file visible at its path. Answer: `Response::Entry`.
    Commit {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The sealed chunks that are not recorded yet.
        seals: Vec<Seal>,
        /// Length of the file, bytes; refused unless it equals that of the recorded chunks.
        length: u64,
        /// CRC-32 of the file; refused unless it equals the one combined from the chunks.
        crc: u32,
    },
    /// Aborts an upload, whose chunks are removed. Answer: `Response::Done`, also if it is gone already.
    AbortUpload {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
    },
    /// Renews the leases of uploads, and the session with them. Answer: `Response::Done`.
    Renew {
        /// The inode of each upload, and the generation of its owner; at most [`crate::limits::BATCH_ROWS_MAX`].
        uploads: Vec<(Ino, UploadGeneration)>,
    },
    /// Renames a file, directory or symlink. Answer: `Response::Entry`.
    Rename {
        /// The path it has.
        from: FsPath,
        /// The path it gets.
        to: FsPath,
        /// Whether a file may be replaced, or an empty directory by a directory.
        replace: bool,
    },
    /// Removes a file or directory for good. Answer: `Response::Removed`.
    Remove {
        /// The path of the file or directory.
        path: FsPath,
        /// Whether a directory is removed with all that it holds.
        recursive: bool,
    },
    /// Reports a replica that cannot be trusted. Answer: `Response::Done`. The masters keep the report until the
    /// chunkserver has read its replica again; meanwhile readers are sent to other replicas first.
    ReportDamage {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver that holds the replica.
        server: ServerId,
        /// The number of the replica.
        replica: ReplicaNumber,
        /// A description of the damage, for people.
        what: String,
    },
    /// Creates an empty file, in one log entry and without a chunk. Answer: `Response::Entry`.
    CreateFile {
        /// The path of the file.
        path: FsPath,
        /// How bytes that are appended later are stored, and whether the file may replace another.
        options: UploadOptions,
    },
    /// Grants a chunk pool: chunks for small files that have no name yet, one chunk for each file. Answer:
    /// `Response::Upload` with the inode of the pool, whose lease is renewed and given up like an upload's. The file
    /// that takes the n-th chunk (from 0) will have the inode n + 1 after the pool's, so that chunkservers can store
    /// the file's inode beside the chunk.
    OpenChunkPool {
        /// Replicas of each chunk; the cluster's default if `None`.
        replicas: Option<u8>,
        /// The chunks to grant.
        placements: S::Placements,
    },
    /// Creates a file whose only chunk is one of a chunk pool. Answer: `Response::Entry`.
    PutFile {
        /// The path of the file.
        path: FsPath,
        /// How the file is stored; its number of replicas must be that of the pool.
        options: UploadOptions,
        /// The inode of the chunk pool.
        pool: Ino,
        /// The generation of the pool's owner.
        generation: UploadGeneration,
        /// The sealed chunk, at offset 0: its length and CRC are those of the file.
        seal: Seal,
    },
    /// Moves a file or directory to the trash, or removes it for good if the cluster has no trash. Answer:
    /// `Response::Trashed`, or `Response::Removed`.
    MoveToTrash {
        /// The path of the file or directory.
        path: FsPath,
        /// Whether a directory is moved with all that it holds.
        recursive: bool,
    },
    /// Restores a file or a whole tree from the trash, in one step. Answer: `Response::Entry`.
    Restore {
        /// The entry of the trash.
        what: TrashRef,
        /// The path it gets; the one it was removed from if `None`.
        to: Option<FsPath>,
    },
    /// Removes entries of the trash for good, at most [`crate::limits::BATCH_ROWS_MAX`]. Entries that do not exist are
    /// skipped. Answer: `Response::Removed`.
    EmptyTrash {
        /// The entries to remove.
        entries: Vec<TrashId>,
    },
    /// Changes permission bits or modification time of a file or directory. Answer: `Response::Entry`.
    SetAttributes {
        /// The path of the file or directory.
        path: FsPath,
        /// The new permission bits; unchanged if `None`.
        mode: Option<u32>,
        /// The new modification time, milliseconds since 1970; unchanged if `None`.
        modified_ms: Option<i64>,
    },
    /// Creates a file from the contents of others, one after the other, in one step and without moving a byte: the new
    /// file shares their chunks. Later changes to one of them do not show in the others. Answer: `Response::Entry`.
    Copy(CopyFiles),
    /// Adds a part of a file to the end of an upload by reference: for copies of more extents than one command may
    /// take. All parts are of the file as it was at the first such command. Answer: `Response::Copied`.
    CopyExtents {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The path of the source file.
        source: FsPath,
        /// Offset in the source file at which to continue: `next` of the answer before.
        offset: u64,
        /// The version that the answer before named: refused if the path leads to another file.
        version: Option<FileVersion>,
    },
    /// Begins an upload that outlives its client, or takes over the one that the same identity left unfinished for the
    /// same path. Grants no chunk. Answer: `Response::Resumed`.
    ResumeUpload {
        /// The path that the file gets with the commit.
        path: FsPath,
        /// How the file is stored. An upload that was begun with another number of replicas or chunk size is given up.
        options: UploadOptions,
        /// The identity that owns the upload, and may take it over.
        owner: S::Owner,
        /// Milliseconds that the upload is kept after its lease has ended, at most [`crate::limits::RESUME_MS_MAX`].
        keep_ms: u64,
    },
    /// Changes owner, group or an extended attribute of a file or directory. Answer: `Response::Entry`.
    ChangeAttributes {
        /// The path of the file or directory.
        path: FsPath,
        /// The change.
        change: AttributeChange,
    },
    /// Changes the content, replicas or write lease of an existing file. Answer: see each [`super::Change`].
    ChangeFile(FileChange),
    /// Changes the admin state of a chunkserver. For operators only. Answer: `Response::Done`.
    SetCondition {
        /// The chunkserver.
        server: ServerId,
        /// The change.
        change: super::AdminStateChange,
        /// Whether the change is made although chunks would meanwhile have fewer readable replicas than wanted, or
        /// none. It never lets a needed replica be removed. The leader decides; the log holds only what was decided.
        force: S::Force,
    },
    /// Starts or stops balance, which moves replicas from full chunkservers to empty ones. For operators only. Answer:
    /// `Response::Done`.
    SetBalance {
        /// Whether balance runs.
        runs: bool,
    },
    /// Creates a snapshot of a directory, at once. Answer: `Response::Snapshot`.
    CreateSnapshot {
        /// The path of the directory.
        path: FsPath,
        /// The snapshot's name: one name of a path, without an at sign.
        name: String,
    },
    /// Removes a snapshot. Answer: `Response::Done`.
    RemoveSnapshot {
        /// The path of the directory that it is a snapshot of.
        path: FsPath,
        /// The name of the snapshot.
        name: String,
    },
    /// As [`ClientCommand::OpenUpload`], by a writer who says how much space the upload will take: it is reserved where
    /// quotas ask for it. Answer: `Response::Upload`.
    OpenSized {
        /// The path that the file gets with the commit.
        path: FsPath,
        /// How it is stored.
        options: UploadOptions,
        /// The chunks to grant.
        placements: S::Placements,
        /// What the writer knows of the final size.
        room: SizeHint,
    },
    /// As [`ClientCommand::ResumeUpload`], for a file whose length is known. Answer: `Response::Resumed`.
    ResumeSized {
        /// The path that the file gets with the commit.
        path: FsPath,
        /// How it is stored.
        options: UploadOptions,
        /// The identity that owns the upload, and may take it over.
        owner: S::Owner,
        /// Milliseconds that the upload is kept after its lease has ended, at most [`crate::limits::RESUME_MS_MAX`].
        keep_ms: u64,
        /// Length of the whole file, bytes.
        length: u64,
    },
    /// Changes the quota of a directory. For operators only. Answer: `Response::Done`.
    SetQuota {
        /// The path of the directory.
        path: FsPath,
        /// The change.
        change: QuotaChange,
    },
    /// Copies a directory with all that it holds by reference, in steps. Answer: `Response::TreeCopied`.
    CopyTree(TreeCopy),
    /// Creates a symlink, or changes the attributes of one. Answer: `Response::Entry`.
    Link(LinkChange),
    /// Records sealed chunks of a file with holes: between the chunks, and up to `length`, the file reads as zeros that
    /// no chunk holds. Masters that do not support holes refuse it. With no seals and the length that is recorded
    /// already it changes nothing, and so tells whether they do. Answer: `Response::Done`.
    SealSparse {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The sealed chunks, in file order.
        seals: Vec<Seal>,
        /// Length of the file so far, bytes, with the hole behind the last chunk.
        length: u64,
    },
    /// Changes a place that is named from an inode, under a precondition and with attributes. Needs feature level 2.
    /// Answer: see each [`super::EditAction`].
    Edit(Box<super::Edit>),
    /// Creates files from chunks that the masters have lost, with all steps or none. For operators only. Answer: `Response::Done`.
    Salvage(Vec<super::SalvageStep>),
    /// Registers, joins or ends a holder of file locks. Answer: see each [`super::HolderCommand`].
    Holder(super::HolderCommand),
    /// Makes up to [`crate::limits::MUTATIONS_MAX`] changes in their order, all or none. Answer: `Response::Mutated`.
    Mutate(Vec<super::Mutation>),
    /// Takes or returns a delegation, or stores what a mount has queued. Answer: see [`super::WriteBack`].
    WriteBack(super::WriteBack),
    /// Changes the schedule of a directory, or locks one of its snapshots. Answer: `Response::Done`.
    KeepSnapshots {
        /// The path of the directory.
        path: FsPath,
        /// The change.
        change: super::SnapshotChange,
    },
    /// Changes one end of a mirror. Answer: `Response::Mirror`.
    Mirror(Box<super::mirrors::MirrorCommand>),
    /// Reserves quota for an upload whose final length is unknown. Answer: `Response::Reserved`.
    ReserveQuota {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The length that the file is about to reach.
        length: u64,
    },
    /// Overwrites ranges of an upload's recorded content, or sets its length. The file's CRC is unknown afterwards. Answer:
    /// `Response::Done`.
    PatchUpload {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of the upload's owner.
        generation: UploadGeneration,
        /// The changes. An upload has no write lease.
        changes: Box<super::RangeChanges>,
    },
}

/// Moves a command into its next stage: by its fields where they are the same, and by the rules behind them where they
/// are not.
macro_rules! into_stage {
    ($command:expr, same { $($variant:ident { $($field:ident),* })* $(($($tuple:ident),*))? }, $($different:tt)*) => {
        match $command {
            $(ClientCommand::$variant { $($field),* } => ClientCommand::$variant { $($field),* },)*
            $($(ClientCommand::$tuple(inner) => ClientCommand::$tuple(inner),)*)?
            $($different)*
        }
    };
}

impl Op {
    /// Returns what the command asks of placement; `None` if it allocates no chunks.
    #[must_use]
    pub fn placement_request(&self) -> Option<&PlacementRequest> {
        match self {
            Self::OpenUpload { placements, .. }
            | Self::OpenSized { placements, .. }
            | Self::OpenChunkPool { placements, .. }
            | Self::GrantChunks { placements, .. } => Some(placements),
            _ => None,
        }
    }

    /// Returns whether the command only renews a lease, so that its client loses something if it is late.
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        matches!(
            self,
            Self::Renew { .. }
                | Self::ChangeFile(FileChange {
                    lease: Some(_),
                    what: super::Change::TakeLease { .. },
                    ..
                })
        )
    }

    /// Returns the command as it is logged for the client `owner`, with the chain of chunkservers for each of its
    /// chunks.
    #[must_use]
    pub fn into_logged(self, owner: &Identity, placements: Vec<Vec<ServerId>>) -> ClientCommand<Logged> {
        into_stage!(
            self,
            same {
                Mkdir { path, parents, mode }
                SealChunks { upload, generation, seals }
                Commit { upload, generation, seals, length, crc }
                AbortUpload { upload, generation }
                Renew { uploads }
                Rename { from, to, replace }
                Remove { path, recursive }
                ReportDamage { chunk, server, replica, what }
                CreateFile { path, options }
                PutFile { path, options, pool, generation, seal }
                MoveToTrash { path, recursive }
                Restore { what, to }
                EmptyTrash { entries }
                SetAttributes { path, mode, modified_ms }
                CopyExtents { upload, generation, source, offset, version }
                ChangeAttributes { path, change }
                SetBalance { runs }
                CreateSnapshot { path, name }
                RemoveSnapshot { path, name }
                KeepSnapshots { path, change }
                SetQuota { path, change }
                SealSparse { upload, generation, seals, length }
                ReserveQuota { upload, generation, length }
                PatchUpload { upload, generation, changes }
                (Copy, ChangeFile, CopyTree, Link, Edit, Salvage, Holder, Mirror, Mutate, WriteBack)
            },
            Self::OpenUpload { path, options, .. } => ClientCommand::OpenUpload { path, options, placements },
            Self::OpenSized { path, options, room, .. } => ClientCommand::OpenSized { path, options, placements, room },
            Self::OpenChunkPool { replicas, .. } => ClientCommand::OpenChunkPool { replicas, placements },
            Self::GrantChunks { upload, generation, mut abandoned, .. } => {
                abandoned.sort_unstable();
                abandoned.dedup();
                ClientCommand::GrantChunks { upload, generation, placements, abandoned }
            }
            Self::ResumeUpload { path, options, owner: (), keep_ms } => {
                ClientCommand::ResumeUpload { path, options, owner: owner.holder(), keep_ms }
            }
            Self::ResumeSized { path, options, owner: (), keep_ms, length } => {
                ClientCommand::ResumeSized { path, options, owner: owner.holder(), keep_ms, length }
            }
            Self::SetCondition { server, change, .. } => ClientCommand::SetCondition { server, change, force: () },
        )
    }
}
