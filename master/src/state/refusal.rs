//! Refusals: the rule that forbade a command, its error code, and advice for the user **[format]**.
//!
//! A refusal is stored as part of a reply. It holds facts; its text is made when the reply leaves the master.

mod advice;
mod code;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, Generation, Ino, ServerId, StateTime, UploadGeneration};
use gabion_protocol::limits;
use gabion_protocol::messages::master::{FileVersion, TrashRef};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

/// Why a command was refused. A refused command changed nothing. The order of the variants is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The cluster has not been initialised yet.
    #[error("the cluster is not initialised yet")]
    NotReady,
    /// The command does not decode.
    #[error("the command does not decode")]
    Malformed,
    /// The cluster's feature level is too low for the command.
    #[error("it needs feature level {needs}, the cluster is at {level}")]
    Level {
        /// The level that the command needs.
        needs: u32,
        /// The cluster's level.
        level: u32,
    },
    /// The session is unknown, and too old to tell whether the command ran.
    #[error("its session has expired, so it is not known whether it ran")]
    SessionExpired,
    /// The client has said that it received the reply to this sequence number, so that the reply is deleted.
    #[error("the client has said that it knows the answer")]
    AnsweredBefore,
    /// The sequence number is beyond the session's window of stored replies.
    #[error("more than {slots} commands are in flight from sequence {answered_below} on", slots = limits::REPLY_SLOTS)]
    WindowExceeded {
        /// The first sequence number whose reply the client may not have received.
        answered_below: u64,
    },
    /// Nothing is at the path.
    #[error("{path} does not exist")]
    NotFound {
        /// The path.
        path: FsPath,
    },
    /// Something is at the path already.
    #[error("{path} exists")]
    Exists {
        /// The path.
        path: FsPath,
    },
    /// A directory is at the path, and the command is for files.
    #[error("{path} is a directory")]
    IsDirectory {
        /// The path.
        path: FsPath,
    },
    /// A file is at the path, where a directory is needed.
    #[error("{path} is not a directory")]
    NotDirectory {
        /// The path.
        path: FsPath,
    },
    /// The directory at the path holds entries.
    #[error("{path} is not empty")]
    NotEmpty {
        /// The path.
        path: FsPath,
    },
    /// The root directory cannot be moved, removed or replaced.
    #[error("the root directory stays where it is")]
    Root,
    /// A directory cannot be moved or copied into itself.
    #[error("a directory cannot be moved or copied into itself")]
    IntoItself,
    /// Paths at the new place would exceed the limits for depth and length.
    #[error(
        "paths below it would have more than {} names or {} bytes",
        limits::DEPTH_MAX,
        limits::PATH_BYTES_MAX
    )]
    PathsTooLong,
    /// The number of replicas is out of range.
    #[error("{asked} replicas asked, 1 to {} are possible", limits::REPLICAS_MAX)]
    Replicas {
        /// The number that was asked for.
        asked: u8,
    },
    /// The length of chunks is out of range.
    #[error(
        "chunks of {asked} bytes asked, multiples of {} from {} to {} are possible",
        limits::BLOCK_BYTES,
        limits::CHUNK_BYTES_MIN,
        limits::CHUNK_BYTES_MAX
    )]
    ChunkBytes {
        /// The length that was asked for, in bytes.
        asked: u64,
    },
    /// A list in the command is too long.
    #[error("it names {asked} items, at most {limit} are possible")]
    TooMany {
        /// Its number of items.
        asked: u64,
        /// The limit.
        limit: u64,
    },
    /// Too few chunkservers can take a replica of a new chunk.
    #[error("{usable} chunkservers can take a replica, {needed} are needed")]
    TooFewServers {
        /// Chunkservers that the leader chose and that can take one.
        usable: u8,
        /// Chunkservers that are needed.
        needed: u8,
    },
    /// The upload has expired, was given up, or never existed.
    #[error("upload {upload} has expired, was given up, or never was")]
    UploadGone {
        /// The upload.
        upload: Ino,
    },
    /// The upload is committed already.
    #[error("upload {upload} is committed")]
    UploadCommitted {
        /// The file that it has become.
        upload: Ino,
    },
    /// Another client owns the upload.
    #[error("upload {upload} belongs to another owner, of generation {generation}")]
    UploadFenced {
        /// The upload.
        upload: Ino,
        /// The generation of that owner.
        generation: UploadGeneration,
    },
    /// The chunk is not open, or was not granted to this upload.
    #[error("chunk {chunk} is not an open chunk of this upload")]
    ChunkNotOpen {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunk has another generation than the command names.
    #[error("chunk {chunk} is at generation {generation}")]
    ChunkFenced {
        /// The chunk.
        chunk: ChunkId,
        /// Its generation.
        generation: Generation,
    },
    /// The sealed chunk would leave a gap in the file, or overlap.
    #[error("chunk {chunk} would begin at {offset}, the file ends at {expected}")]
    SealOutOfOrder {
        /// The chunk.
        chunk: ChunkId,
        /// Offset at which it would begin, in bytes.
        offset: u64,
        /// Offset at which the file ends, in bytes.
        expected: u64,
    },
    /// The length of the sealed chunk is zero, or more than a chunk of the file may have.
    #[error("chunk {chunk} cannot have {length} bytes")]
    SealLength {
        /// The chunk.
        chunk: ChunkId,
        /// The length in bytes.
        length: u64,
    },
    /// The seal names a chunkserver twice, or one that was not granted a replica of the chunk.
    #[error("c{server} is named twice for chunk {chunk}, or was not granted it")]
    SealMember {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver.
        server: ServerId,
    },
    /// Too few chunkservers hold the chunk to acknowledge its write.
    #[error("{members} chunkservers hold chunk {chunk}, {needed} are needed")]
    TooFewMembers {
        /// The chunk.
        chunk: ChunkId,
        /// Chunkservers that hold it.
        members: u8,
        /// Chunkservers that must hold it.
        needed: u8,
    },
    /// The file would exceed the limit for its length.
    #[error("a file has at most {} bytes", limits::FILE_BYTES_MAX)]
    FileTooLong,
    /// The recorded chunks have another length than the client's commit says.
    #[error("its chunks have {recorded} bytes, the writer says {told}")]
    Length {
        /// Length that the client gave, in bytes.
        told: u64,
        /// Length that the masters recorded, in bytes.
        recorded: u64,
    },
    /// The recorded chunks have another CRC than the client's commit says.
    #[error("its chunks have CRC {recorded:08x}, the writer says {told:08x}")]
    Crc {
        /// CRC that the client gave.
        told: u32,
        /// CRC that the masters recorded.
        recorded: u32,
    },
    /// These masters belong to another cluster already.
    #[error("another cluster lives here")]
    Bootstrapped,
    /// A setting of the new cluster is out of range.
    #[error("a setting is out of range")]
    Settings,
    /// The feature level never goes down.
    #[error("the cluster is at feature level {level}, and never goes back")]
    LevelDown {
        /// The cluster's level.
        level: u32,
    },
    /// No such chunkserver was ever registered with these masters.
    #[error("these masters never registered a chunkserver c{server}")]
    ServerUnknown {
        /// The chunkserver.
        server: ServerId,
    },
    /// The directory belongs to another chunkserver, or to another incarnation of this one.
    #[error("c{server} is another chunkserver, or another incarnation of this one")]
    ServerForeign {
        /// The chunkserver.
        server: ServerId,
    },
    /// The directory is an older copy, because its boot counter went back.
    #[error("c{server} has started {boot} times already: this directory is an older copy")]
    ServerStale {
        /// The chunkserver.
        server: ServerId,
        /// The highest boot counter that the masters have seen.
        boot: u64,
    },
    /// A chunkserver with an empty directory has taken the server's name over. Masters do not return this, because a
    /// server that comes back gets its name back; the variant remains for the format.
    #[error("c{by} took the name of c{server} over with an empty directory")]
    ServerRetired {
        /// The chunkserver.
        server: ServerId,
        /// The number of the chunkserver that has the name.
        by: ServerId,
    },
    /// The name, rack or address of a chunkserver is empty or too long.
    #[error("name, rack and address have 1 to {} bytes", limits::NAME_BYTES_MAX)]
    ServerName,
    /// The file wants another number of replicas than its chunk was granted for.
    #[error("the chunk was granted for {granted} replicas, not {asked}")]
    PoolReplicas {
        /// Replicas that the chunk was granted for.
        granted: u8,
        /// Replicas that the file wants.
        asked: u8,
    },
    /// The trash has no such entry: it was never removed, was restored already, or its time is over.
    #[error("it is not in the trash: it was never removed, was restored already, or is gone for good")]
    NotInTrash {
        /// The entry that was asked for.
        what: TrashRef,
    },
    /// The directory into which the entry would be restored does not exist.
    #[error("the directory {directory} does not exist")]
    NoPlaceToRestore {
        /// The directory.
        directory: FsPath,
    },
    /// Something else is at the path to which the entry would be restored.
    #[error("something else is at {path} now")]
    PlaceTaken {
        /// The path.
        path: FsPath,
    },
    /// The chunk is not sealed or does not exist. Only replicas of sealed chunks are added or dropped one by one.
    #[error("chunk {chunk} is not sealed, or gone")]
    ChunkNotSealed {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunk has other replicas than those that the plan was made for.
    #[error("the replicas of chunk {chunk} are others than those the plan was made for")]
    ReplicasChanged {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunkserver cannot get a replica of the chunk.
    #[error(
        "c{server} cannot get a replica of chunk {chunk}: it has one, is named twice, is retired, or is not registered"
    )]
    ReplicaTarget {
        /// The chunk.
        chunk: ChunkId,
        /// The chunkserver.
        server: ServerId,
    },
    /// Without the replica that is to be dropped, too few good ones would remain.
    #[error("{left} good replicas of chunk {chunk} would be left, {needed} are needed")]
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
    #[error("the replica of chunk {chunk} has another length or CRC than the chunk")]
    ReplicaDiffers {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The mode has more bits than there are permissions.
    #[error("{asked:o} are no permission bits: 0 to 7777 are possible")]
    Mode {
        /// The mode that was asked for.
        asked: u32,
    },
    /// The source path leads to another file, or to another version of it, than in the step before.
    #[error("{path} has changed since its copy began")]
    SourceChanged {
        /// The path.
        path: FsPath,
    },
    /// No file to copy from is given.
    #[error("no file is named to copy from")]
    NoSource,
    /// One file cannot be made of files with different numbers of replicas.
    #[error("{path} has {replicas} replicas, the others have {others}")]
    ReplicaCountsDiffer {
        /// The source file that differs.
        path: FsPath,
        /// Replicas that it wants.
        replicas: u8,
        /// Replicas that the first source or the upload wants.
        others: u8,
    },
    /// The name of the owner or group is too long or contains a zero byte.
    #[error("owner and group have at most {} bytes, none of them zero", limits::NAME_BYTES_MAX)]
    OwnerName,
    /// The name of the extended attribute is empty, too long, or contains a zero byte.
    #[error(
        "the name of an attribute has 1 to {} bytes, none of them zero",
        limits::NAME_BYTES_MAX
    )]
    AttributeName,
    /// The extended attributes of the file would exceed their limit.
    #[error(
        "its attributes would have {bytes} bytes, names and values together, at most {} are possible",
        limits::ATTRIBUTES_BYTES_MAX
    )]
    AttributesTooLarge {
        /// Bytes of all names and values.
        bytes: u64,
    },
    /// The file has no extended attribute of that name.
    #[error("{path} has no attribute of that name")]
    NoAttribute {
        /// The path of the file.
        path: FsPath,
    },
    /// The file has no name any more: it was removed or replaced.
    #[error("file {file} was removed or replaced meanwhile")]
    FileGone {
        /// The file.
        file: Ino,
    },
    /// The range has more extents than one command may change.
    #[error("the range holds more than {limit} pieces, too many for one step")]
    TooManyPieces {
        /// How many it may change.
        limit: u64,
    },
    /// Another client holds the write lease of the file, so that no other client may change it.
    #[error("{holder} has the file open as its only writer, until state time {until} unless that is renewed")]
    Leased {
        /// Name of the holder, as it gave it.
        holder: String,
        /// State time at which the lease ends, unless it is renewed.
        until: StateTime,
    },
    /// The client's write lease has ended, because it was not renewed in time.
    #[error("the write lease was lost: it was not renewed in time{}", by(.holder))]
    LeaseLost {
        /// Name of the client that holds the lease instead, if there is one.
        holder: Option<String>,
    },
    /// The duration of the write lease is out of range.
    #[error(
        "a write lease of {asked} ms asked, 1 to {} are possible",
        limits::WRITE_LEASE_MS_MAX
    )]
    LeaseTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has removed the chunkserver for ever.
    #[error("c{server} was removed from the cluster, and its number is never used again")]
    ServerRemoved {
        /// The chunkserver.
        server: ServerId,
    },
    /// The duration of the maintenance is out of range.
    #[error("maintenance lasts from 1 to {} ms, not {asked}", limits::MAINTENANCE_MS_MAX)]
    MaintenanceTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has stopped balance.
    #[error("an operator has stopped balance: no replicas are moved")]
    BalanceStopped,
    /// The path is in a snapshot, which never changes.
    #[error("{path} is in a snapshot, which never changes")]
    InSnapshot {
        /// The path.
        path: FsPath,
    },
    /// The directory has snapshots, or holds one that has: without it they could not be reached.
    #[error("{path} has snapshots or is being copied, or holds a directory that has or is")]
    HasSnapshots {
        /// The path of the directory.
        path: FsPath,
    },
    /// The name of the snapshot breaks a rule.
    #[error(
        "a snapshot's name is one name of a path, without an at sign, and not {}",
        limits::SNAPSHOT_DIRECTORY
    )]
    SnapshotName,
    /// There are as many snapshots, and copies under way, as are possible.
    #[error("there are {} snapshots, more are not possible", limits::SNAPSHOTS_MAX)]
    TooManySnapshots,
    /// The directory would hold more than its quota allows.
    #[error("the quota of {directory} is {limit} {}: {used} are used{}, and {needed} more are needed", what(.is_bytes), under_way(.reserved))]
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
    #[error("a quota limits bytes, entries or both")]
    NoLimit,
    /// The path leads over too many symlinks or names, perhaps in a circle.
    #[error(
        "{path} leads over more than {} symbolic links, or {} names",
        limits::LINKS_MAX,
        limits::WALK_NAMES_MAX
    )]
    TooManyLinks {
        /// The path that was asked for.
        path: FsPath,
    },
    /// The target of the symlink breaks a rule.
    #[error(
        "the target of a symbolic link has 1 to {} bytes, none of them zero, and no name of more than {}",
        limits::PATH_BYTES_MAX,
        limits::NAME_BYTES_MAX
    )]
    LinkTarget,
    /// The file has other extents than those that were to be compacted.
    #[error("file {file} has other extents by now than those that were to be merged")]
    ExtentsChanged {
        /// The file.
        file: Ino,
    },
    /// The sum of all files' lengths would exceed what can be counted.
    #[error(
        "all files together would have more than {} bytes; holes in files count, too",
        u64::MAX
    )]
    TooManyBytes,
    /// The place does not hold what the client has demanded.
    #[error("the precondition does not hold: {} is there", .found.map_or_else(|| "nothing".to_owned(), |found| format!("version {found}")))]
    PreconditionFailed {
        /// What is there.
        found: Option<FileVersion>,
    },
    /// The ranges of a write break a rule.
    #[error("ranges must ascend without overlap, end within the file, and hold the bytes of their chunk")]
    Ranges,
    /// The path leads over a symlink, which the client has forbidden.
    #[error("{path} leads over a symbolic link")]
    Symlink {
        /// The path that was asked for.
        path: FsPath,
    },
    /// A range cannot be copied by reference.
    #[error("the range must lie within one extent, or consist of whole ones that have its checksum")]
    RangeNotShared,
    /// Salvage names a chunk that it may not use.
    #[error("chunk {chunk} was salvaged or removed meanwhile")]
    NotSalvageable {
        /// The chunk.
        chunk: ChunkId,
    },
}

fn what(is_bytes: &bool) -> &'static str {
    if *is_bytes { "bytes" } else { "files and directories" }
}

fn under_way(reserved: &u64) -> String {
    match reserved {
        0 => String::new(),
        reserved => format!(", {reserved} reserved by writes under way"),
    }
}

fn by(holder: &Option<String>) -> String {
    holder
        .as_ref()
        .map_or_else(String::new, |holder| format!(", and {holder} is the writer now"))
}

impl Refusal {
    /// Returns whether the refusal is not stored as the command's reply, so that the same command may be sent again and
    /// succeed. This is so only where the leader's choice, or the missing cluster, was the reason; a late duplicate of
    /// such a command can do no harm.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::TooFewServers { .. } | Self::NotReady)
    }

    /// Returns the error that is sent to the client. Its message begins with `cannot` ([`super::Command::cannot`]).
    #[must_use]
    pub fn to_wire(&self, cannot: &str) -> WireError {
        let error = WireError::new(self.code(), format!("{cannot}: {self}"));
        match self.help() {
            Some(help) => error.help(help),
            None => error,
        }
    }
}
