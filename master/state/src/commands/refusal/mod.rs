//! Refusals: the rule that forbade a command, its error code, and advice for the user **[format]**.
//!
//! A refusal is stored as part of a reply. It holds facts; its text is made when the reply leaves the master.

mod advice;
mod code;
mod message;

use gabion_protocol::access::Right;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, Generation, Ino, ServerId, StateTime, UploadGeneration};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{FileVersion, TrashRef};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

/// Why a command was refused. A refused command changed nothing. The order of the variants is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The cluster has not been initialised yet.
    NotReady,
    /// The command does not decode.
    Malformed,
    /// The cluster's feature level is too low for the command.
    Level {
        /// The level that the command needs.
        needs: u32,
        /// The cluster's level.
        level: u32,
    },
    /// The session is unknown, and too old to tell whether the command ran.
    SessionExpired,
    /// The client has said that it received the reply to this sequence number, so that the reply is deleted.
    AnsweredBefore,
    /// The sequence number is beyond the session's window of stored replies.
    WindowExceeded {
        /// The first sequence number whose reply the client may not have received.
        answered_below: u64,
    },
    /// Nothing is at the path.
    NotFound {
        /// The path.
        path: FsPath,
    },
    /// Something is at the path already.
    Exists {
        /// The path.
        path: FsPath,
    },
    /// A directory is at the path, and the command is for files.
    IsDirectory {
        /// The path.
        path: FsPath,
    },
    /// A file is at the path, where a directory is needed.
    NotDirectory {
        /// The path.
        path: FsPath,
    },
    /// The directory at the path holds entries.
    NotEmpty {
        /// The path.
        path: FsPath,
    },
    /// The root directory cannot be moved, removed or replaced.
    Root,
    /// A directory cannot be moved or copied into itself.
    IntoItself,
    /// Paths at the new place would exceed the limits for depth and length.
    PathsTooLong,
    /// The number of replicas is out of range.
    Replicas {
        /// The number that was asked for.
        asked: u8,
    },
    /// The length of chunks is out of range.
    ChunkBytes {
        /// The length that was asked for, in bytes.
        asked: u64,
    },
    /// A list in the command is too long.
    TooMany {
        /// Its number of items.
        asked: u64,
        /// The limit.
        limit: u64,
    },
    /// Too few chunkservers can take a replica of a new chunk.
    TooFewServers {
        /// Chunkservers that the leader chose and that can take one.
        usable: u8,
        /// Chunkservers that are needed.
        needed: u8,
    },
    /// The upload has expired, was given up, or never existed.
    UploadGone {
        /// The upload.
        upload: Ino,
    },
    /// The upload is committed already.
    UploadCommitted {
        /// The file that it has become.
        upload: Ino,
    },
    /// Another client owns the upload.
    UploadFenced {
        /// The upload.
        upload: Ino,
        /// The generation of that owner.
        generation: UploadGeneration,
    },
    /// The chunk is not open, or was not granted to this upload.
    ChunkNotOpen {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunk has another generation than the command names.
    ChunkFenced {
        /// The chunk.
        chunk: ChunkId,
        /// Its generation.
        generation: Generation,
    },
    /// The sealed chunk would leave a gap in the file, or overlap.
    SealOutOfOrder {
        /// The chunk.
        chunk: ChunkId,
        /// Offset at which it would begin, in bytes.
        offset: u64,
        /// Offset at which the file ends, in bytes.
        expected: u64,
    },
    /// The length of the sealed chunk is zero, or more than a chunk of the file may have.
    SealLength {
        /// The chunk.
        chunk: ChunkId,
        /// The length in bytes.
        length: u64,
    },
    /// The seal names a chunkserver twice, or one that was not granted a replica of the chunk.
    SealMember {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver.
        server: ServerId,
    },
    /// Too few chunkservers hold the chunk to acknowledge its write.
    TooFewMembers {
        /// The chunk.
        chunk: ChunkId,
        /// Chunkservers that hold it.
        members: u8,
        /// Chunkservers that must hold it.
        needed: u8,
    },
    /// The file would exceed the limit for its length.
    FileTooLong,
    /// The recorded chunks have another length than the client's commit says.
    Length {
        /// Length that the client gave, in bytes.
        told: u64,
        /// Length that the masters recorded, in bytes.
        recorded: u64,
    },
    /// The recorded chunks have another CRC than the client's commit says.
    Crc {
        /// CRC that the client gave.
        told: u32,
        /// CRC that the masters recorded.
        recorded: u32,
    },
    /// These masters belong to another cluster already.
    Bootstrapped,
    /// A setting of the new cluster is out of range.
    Settings,
    /// The feature level never goes down.
    LevelDown {
        /// The cluster's level.
        level: u32,
    },
    /// No such chunkserver was ever registered with these masters.
    ServerUnknown {
        /// The chunkserver.
        server: ServerId,
    },
    /// The directory belongs to another chunkserver, or to another incarnation of this one.
    ServerForeign {
        /// The chunkserver.
        server: ServerId,
    },
    /// The directory is an older copy, because its boot counter went back.
    ServerStale {
        /// The chunkserver.
        server: ServerId,
        /// The highest boot counter that the masters have seen.
        boot: u64,
    },
    /// A chunkserver with an empty directory has taken the server's name over. Masters do not return this, because a
    /// server that comes back gets its name back; the variant remains for the format.
    ServerRetired {
        /// The chunkserver.
        server: ServerId,
        /// The number of the chunkserver that has the name.
        by: ServerId,
    },
    /// The name, rack or address of a chunkserver is empty or too long.
    ServerName,
    /// The file wants another number of replicas than its chunk was granted for.
    PoolReplicas {
        /// Replicas that the chunk was granted for.
        granted: u8,
        /// Replicas that the file wants.
        asked: u8,
    },
    /// The trash has no such entry: it was never removed, was restored already, or its time is over.
    NotInTrash {
        /// The entry that was asked for.
        what: TrashRef,
    },
    /// The directory into which the entry would be restored does not exist.
    NoPlaceToRestore {
        /// The directory.
        directory: FsPath,
    },
    /// Something else is at the path to which the entry would be restored.
    PlaceTaken {
        /// The path.
        path: FsPath,
    },
    /// The chunk is not sealed or does not exist. Only replicas of sealed chunks are added or dropped one by one.
    ChunkNotSealed {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunk has other replicas than those that the plan was made for.
    ReplicasChanged {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunkserver cannot get a replica of the chunk.
    ReplicaTarget {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver.
        server: ServerId,
    },
    /// Without the replica that is to be dropped, too few good ones would remain.
    ReplicasNeeded {
        /// The chunk.
        chunk: ChunkId,
        /// Good replicas that would remain: live ones without reports of damage, on servers that are neither drained
        /// nor removed.
        left: u8,
        /// How many must remain.
        needed: u8,
    },
    /// A chunkserver has written something else than the chunk: the length or CRC differs.
    ReplicaDiffers {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The mode has more bits than there are permissions.
    Mode {
        /// The mode that was asked for.
        asked: u32,
    },
    /// The source path leads to another file, or to another version of it, than in the step before.
    SourceChanged {
        /// The path.
        path: FsPath,
    },
    /// No file to copy from is given.
    NoSource,
    /// One file cannot be made of files with different numbers of replicas.
    ReplicaCountsDiffer {
        /// The source file that differs.
        path: FsPath,
        /// Replicas that it wants.
        replicas: u8,
        /// Replicas that the first source or the upload wants.
        others: u8,
    },
    /// The name of the owner or group is too long or contains a zero byte.
    OwnerName,
    /// The name of the extended attribute is empty, too long, or contains a zero byte.
    AttributeName,
    /// The extended attributes of the file would exceed their limit.
    AttributesTooLarge {
        /// Bytes of all names and values.
        bytes: u64,
    },
    /// The file has no extended attribute of that name.
    NoAttribute {
        /// The path of the file.
        path: FsPath,
    },
    /// The file has no name any more: it was removed or replaced.
    FileGone {
        /// The file.
        file: Ino,
    },
    /// The range has more extents than one command may change.
    TooManyPieces {
        /// How many it may change.
        limit: u64,
    },
    /// Another client holds the write lease of the file, so that no other client may change it.
    Leased {
        /// Name of the holder, as it gave it.
        holder: String,
        /// State time at which the lease ends, unless it is renewed.
        until: StateTime,
    },
    /// The client's write lease has ended, because it was not renewed in time.
    LeaseLost {
        /// Name of the client that holds the lease instead, if there is one.
        holder: Option<String>,
    },
    /// The duration of the write lease is out of range.
    LeaseTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has removed the chunkserver for ever.
    ServerRemoved {
        /// The chunkserver.
        server: ServerId,
    },
    /// The duration of the maintenance is out of range.
    MaintenanceTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has stopped balance.
    BalanceStopped,
    /// The path is in a snapshot, which never changes.
    InSnapshot {
        /// The path.
        path: FsPath,
    },
    /// The directory has snapshots, or holds one that has: without it they could not be reached.
    HasSnapshots {
        /// The path of the directory.
        path: FsPath,
    },
    /// The name of the snapshot breaks a rule.
    SnapshotName,
    /// There are as many snapshots, and copies under way, as are possible.
    TooManySnapshots,
    /// The directory would hold more than its quota allows.
    QuotaExceeded {
        /// The directory.
        directory: FsPath,
        /// Whether the limit for bytes is exceeded; otherwise it is the one for files and directories.
        is_bytes: bool,
        /// The limit.
        limit: u64,
        /// What the directory holds.
        used: u64,
        /// What writes under way have reserved.
        reserved: u64,
        /// What the command needs in addition.
        needed: u64,
    },
    /// The quota limits neither bytes nor entries.
    NoLimit,
    /// The path leads over too many symlinks or names, perhaps in a circle.
    TooManyLinks {
        /// The path that was asked for.
        path: FsPath,
    },
    /// The target of the symlink breaks a rule.
    LinkTarget,
    /// The file has other extents than those that were to be compacted.
    ExtentsChanged {
        /// The file.
        file: Ino,
    },
    /// The sum of all files' lengths would exceed what can be counted.
    TooManyBytes,
    /// The place does not hold what the client has demanded.
    PreconditionFailed {
        /// What is there.
        found: Option<FileVersion>,
    },
    /// The ranges of a write break a rule.
    Ranges,
    /// The path leads over a symlink, which the client has forbidden.
    Symlink {
        /// The path that was asked for.
        path: FsPath,
    },
    /// A range cannot be copied by reference.
    RangeNotShared,
    /// Salvage names a chunk that it may not use.
    NotSalvageable {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The key lacks a right. The refusal is the same whether or not anything exists at the path.
    Denied {
        /// The name of the key.
        key: String,
        /// The path that the client asked for, never the target of a symlink.
        path: FsPath,
        /// The right that is needed.
        right: Right,
        /// Whether the right is needed on the directory that contains the path.
        is_parent: bool,
    },
    /// The request needs a right on some directory, and the key has it on none.
    NoGrant {
        /// The name of the key.
        key: String,
        /// The right that is needed.
        right: Right,
    },
    /// An operator has revoked the key.
    KeyRevoked {
        /// The key.
        key: Identity,
    },
    /// The command names a session that another key has opened.
    ForeignSession,
    /// The command was logged without its sender's key, just as the feature level rose. The client sends it again.
    SenderUnknown,
    /// A key would have more grants than the limits allow.
    TooManyGrants {
        /// The name of the key.
        key: String,
    },
    /// The text cannot be the name of a key.
    KeyName,
    /// The key is a master's, or the one that sends the command.
    NotRevocable,
    /// The holder of file locks has ended, or belongs to another key.
    HolderEnded,
    /// Another holder has been granted a conflicting range.
    Locked,
    /// The file has as many names as are possible, or they are spread over too many directories.
    TooManyNames,
    /// The content of a special file cannot change.
    SpecialFile {
        /// The file.
        file: Ino,
    },
    /// A list of mutations contains a change that needs a command of its own.
    NotMutation,
    /// A stripe would protect the chunk less than its replicas, or the chunk or its policy has changed.
    NotEncodable {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The request has to wait until the delegations at or below a directory have ended.
    Delegated {
        /// The directory.
        directory: Ino,
    },
    /// The directory cannot be delegated.
    NotDelegable,
    /// A step of a holder's write-back does not follow from its earlier steps.
    OutOfOrder,
    /// The file already has an extended attribute of that name.
    AttributeExists {
        /// The path of the file.
        path: FsPath,
    },
}

impl Refusal {
    /// Returns whether the refusal is not stored as the command's reply, so that the same command may be sent again and
    /// succeed. This is so only where the leader's choice, the missing cluster or a delegation was the reason; a late
    /// duplicate of such a command can do no harm.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::TooFewServers { .. } | Self::NotReady | Self::SenderUnknown | Self::Delegated { .. }
        )
    }

    /// Returns the error that is sent to the client. Its message begins with `cannot` ([`crate::Command::cannot`]).
    #[must_use]
    pub fn to_wire(&self, cannot: &str) -> WireError {
        let error = WireError::new(self.code(), format!("{cannot}: {self}"));
        match self.help() {
            Some(help) => error.help(help),
            None => error,
        }
    }
}
