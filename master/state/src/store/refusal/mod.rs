//! Refusals: the rules that can forbid a command **[format]**.
//!
//! A refusal is stored as part of a reply. It holds facts; its text is made when the reply leaves the master.

mod advice;
mod code;
pub(super) mod mirror;
mod phrases;
mod shared_tables;
mod snapshots;
pub(super) mod versions;

use gabion_protocol::access::Right;
use gabion_protocol::ids::{ChunkId, Generation, Ino, ServerId, StateTime, UploadGeneration};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{
    ATTRIBUTES_BYTES_MAX, BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, DEPTH_MAX, FILE_BYTES_MAX,
    GRANT_PATH_BYTES_MAX, GRANTS_MAX, HARD_LINKS_MAX, KEY_NAME_BYTES_MAX, LINKED_TOTALS_MAX, LINKS_MAX,
    LISTED_SNAPSHOTS_MAX, MAINTENANCE_MS_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX, REPLICAS_MAX, REPLY_SLOTS,
    SNAPSHOT_DIRECTORY, WALK_NAMES_MAX, WRITE_LEASE_MS_MAX,
};
use gabion_protocol::messages::master::{FileVersion, TrashRef};
use gabion_protocol::path::FsPath;
use serde::{Deserialize, Serialize};

pub use shared_tables::SharedTable;
pub use snapshots::SnapshotRefusal;

/// Why a command was refused. A refused command changed nothing. The order of the variants is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The cluster has not been initialised yet.
    #[error("the cluster is not initialised yet")]
    NotReady,
    /// The command does not decode.
    #[error("the command cannot be decoded")]
    Malformed,
    /// The cluster's feature level is too low for the command.
    #[error("this requires feature level {needs}, but the cluster is at level {level}")]
    Level {
        /// The level that the command needs.
        needs: u32,
        /// The cluster's level.
        level: u32,
    },
    /// The session is unknown, and too old to tell whether the command ran.
    #[error("the client's session has expired, so it is not known whether the command ran")]
    SessionExpired,
    /// The client has said that it received the reply to this sequence number, so that the reply is deleted.
    #[error("the client has already acknowledged the response to this request, so the response is no longer stored")]
    AnsweredBefore,
    /// The sequence number is beyond the session's window of stored replies.
    #[error("more than {REPLY_SLOTS} commands are in flight, starting at sequence number {answered_below}")]
    WindowExceeded {
        /// The first sequence number whose reply the client may not have received.
        answered_below: u64,
    },
    /// Nothing is at the path.
    #[error("{path} does not exist")]
    NotFound { path: FsPath },
    /// Something is at the path already.
    #[error("{path} already exists")]
    Exists { path: FsPath },
    /// A directory is at the path, and the command is for files.
    #[error("{path} is a directory")]
    IsDirectory { path: FsPath },
    /// A file is at the path, where a directory is needed.
    #[error("{path} is not a directory")]
    NotDirectory { path: FsPath },
    /// The directory at the path holds entries.
    #[error("{path} is not empty")]
    NotEmpty { path: FsPath },
    /// The root directory cannot be moved, removed or replaced.
    #[error("the root directory cannot be moved, removed or replaced")]
    Root,
    /// A directory cannot be moved or copied into itself.
    #[error("a directory cannot be moved or copied into itself")]
    IntoItself,
    /// Paths at the new place would exceed the limits for depth and length.
    #[error("a path below the destination would exceed the limit of {DEPTH_MAX} components or {PATH_BYTES_MAX} bytes")]
    PathsTooLong,
    /// The number of replicas is out of range.
    #[error("the number of replicas must be from 1 to {REPLICAS_MAX}, not {asked}")]
    Replicas {
        /// The number that was asked for.
        asked: u8,
    },
    /// The length of chunks is out of range.
    #[error(
        "the chunk size must be a multiple of {BLOCK_BYTES} from {CHUNK_BYTES_MIN} to {CHUNK_BYTES_MAX} bytes, not \
         {asked}"
    )]
    ChunkBytes {
        /// The length that was asked for, in bytes.
        asked: u64,
    },
    /// A list in the command is too long.
    #[error("the request has {asked} items, but the limit is {limit}")]
    TooMany {
        /// Its number of items.
        asked: u64,
        limit: u64,
    },
    /// Too few chunkservers can take a replica of a new chunk.
    #[error("not enough chunkservers can store a replica ({usable} available, {needed} required)")]
    TooFewServers {
        /// Chunkservers that the leader chose and that can take one.
        usable: u8,
        /// Chunkservers that are needed.
        needed: u8,
    },
    /// The upload has expired, was given up, or never existed.
    #[error("upload {upload} has expired, was aborted, or does not exist")]
    UploadGone { upload: Ino },
    /// The upload is committed already.
    #[error("upload {upload} is already committed")]
    UploadCommitted {
        /// The file that it has become.
        upload: Ino,
    },
    /// Another client owns the upload.
    #[error("upload {upload} was taken over by another client (generation {generation})")]
    UploadFenced {
        upload: Ino,
        /// The generation of that owner.
        generation: UploadGeneration,
    },
    /// The chunk is not open, or was not granted to this upload.
    #[error("chunk {chunk} is not open for writing, or does not belong to this upload")]
    ChunkNotOpen { chunk: ChunkId },
    /// The chunk has another generation than the command names.
    #[error("the request is outdated, because chunk {chunk} is now at generation {generation}")]
    ChunkFenced {
        chunk: ChunkId,
        /// Its generation.
        generation: Generation,
    },
    /// The sealed chunk would leave a gap in the file, or overlap.
    #[error("chunk {chunk} would start at offset {offset}, but the file ends at offset {expected}")]
    SealOutOfOrder {
        chunk: ChunkId,
        /// Offset at which it would begin, in bytes.
        offset: u64,
        /// Offset at which the file ends, in bytes.
        expected: u64,
    },
    /// The length of the sealed chunk is zero, or more than a chunk of the file may have.
    #[error("{length} bytes is not a valid length for chunk {chunk}")]
    SealLength {
        chunk: ChunkId,
        /// The length in bytes.
        length: u64,
    },
    /// The seal names a chunkserver twice, or one that was not granted a replica of the chunk.
    #[error("chunkserver number {server} is listed twice for chunk {chunk}, or was not assigned a replica of it")]
    SealMember { chunk: ChunkId, server: ServerId },
    /// Too few chunkservers hold the chunk to acknowledge its write.
    #[error("chunk {chunk} is stored on too few chunkservers (only {members} of the required {needed})")]
    TooFewMembers {
        chunk: ChunkId,
        /// Chunkservers that hold it.
        members: u8,
        /// Chunkservers that must hold it.
        needed: u8,
    },
    /// The file would exceed the limit for its length.
    #[error("the file would exceed the maximum size of {FILE_BYTES_MAX} bytes")]
    FileTooLong,
    /// The recorded chunks have another length than the client's commit says.
    #[error("the stored chunks contain {recorded} bytes, but the client reported {told}")]
    Length {
        /// Length that the client gave, in bytes.
        told: u64,
        /// Length that the masters recorded, in bytes.
        recorded: u64,
    },
    /// The recorded chunks have another CRC than the client's commit says.
    #[error("the stored chunks have CRC {recorded:08x}, but the client reported {told:08x}")]
    Crc {
        /// CRC that the client gave.
        told: u32,
        /// CRC that the masters recorded.
        recorded: u32,
    },
    /// These masters belong to another cluster already.
    #[error("these masters already belong to another cluster")]
    Bootstrapped,
    /// A setting of the new cluster is out of range.
    #[error("a setting is out of range")]
    Settings,
    /// The feature level never goes down.
    #[error("the cluster is at feature level {level}, and the level cannot be lowered")]
    LevelDown {
        /// The cluster's level.
        level: u32,
    },
    /// No such chunkserver was ever registered with these masters.
    #[error("chunkserver number {server} has never been registered with these masters")]
    ServerUnknown { server: ServerId },
    /// The directory belongs to another chunkserver, or to another incarnation of this one.
    #[error(
        "this directory belongs to another chunkserver, or is not the one that chunkserver number {server} registered \
         with"
    )]
    ServerForeign { server: ServerId },
    /// The directory is an older copy, because its boot counter went back.
    #[error(
        "this directory is an outdated copy: chunkserver number {server} has been started {boot} times, but the \
         directory records fewer starts"
    )]
    ServerStale {
        server: ServerId,
        /// The highest boot counter that the masters have seen.
        boot: u64,
    },
    /// A chunkserver with an empty directory has taken the server's name over. Masters do not return this, because a
    /// server that comes back gets its name back; the variant remains for the format.
    #[error(
        "chunkserver number {server} was replaced by number {by}, which has the same name and started with empty \
         directories"
    )]
    ServerRetired {
        server: ServerId,
        /// The number of the chunkserver that has the name.
        by: ServerId,
    },
    /// The name, rack or address of a chunkserver is empty or too long.
    #[error(
        "the name and address must not be empty, and the name, address and rack may each be at most {NAME_BYTES_MAX} \
         bytes long"
    )]
    ServerName,
    /// The file wants another number of replicas than its chunk was granted for.
    #[error("the chunk was allocated for {granted} replicas, but the file needs {asked}")]
    PoolReplicas {
        /// Replicas that the chunk was granted for.
        granted: u8,
        /// Replicas that the file wants.
        asked: u8,
    },
    /// The trash has no such entry: it was never removed, was restored already, or its time is over.
    #[error(
        "it is not in the trash; either it was never deleted, or it has already been restored or permanently deleted"
    )]
    NotInTrash {
        /// The entry that was asked for.
        what: TrashRef,
    },
    /// The directory into which the entry would be restored does not exist.
    #[error("the directory {directory} does not exist")]
    NoPlaceToRestore { directory: FsPath },
    /// Something else is at the path to which the entry would be restored.
    #[error("another file or directory now exists at {path}")]
    PlaceTaken { path: FsPath },
    /// The chunk is not sealed or does not exist. Only replicas of sealed chunks are added or dropped one by one.
    #[error("chunk {chunk} is not sealed or does not exist")]
    ChunkNotSealed { chunk: ChunkId },
    /// The chunk has other replicas than those that the plan was made for.
    #[error("the replicas of chunk {chunk} have changed since the operation was planned")]
    ReplicasChanged { chunk: ChunkId },
    /// The chunkserver cannot get a replica of the chunk.
    #[error(
        "chunkserver number {server} cannot store a replica of chunk {chunk}, because it already has one, is listed \
         twice, was replaced, or is not registered"
    )]
    ReplicaTarget { chunk: ChunkId, server: ServerId },
    /// Without the replica that is to be dropped, too few good ones would remain.
    #[error("too few healthy replicas of chunk {chunk} would remain ({left} left, {needed} required)")]
    ReplicasNeeded {
        chunk: ChunkId,
        /// Good replicas that would remain: live ones without reports of damage, on servers that are neither drained
        /// nor removed.
        left: u8,
        /// How many must remain.
        needed: u8,
    },
    /// A chunkserver has written something else than the chunk: the length or CRC differs.
    #[error("the length or CRC of the new replica does not match chunk {chunk}")]
    ReplicaDiffers { chunk: ChunkId },
    /// The mode has more bits than there are permissions.
    #[error("{asked:o} is not a valid mode; it must be from 0 to 7777 in octal")]
    Mode {
        /// The mode that was asked for.
        asked: u32,
    },
    /// The source path leads to another file, or to another version of it, than in the step before.
    #[error("{path} has changed since the copy started")]
    SourceChanged { path: FsPath },
    /// No file to copy from is given.
    #[error("no source file was specified")]
    NoSource,
    /// One file cannot be made of files with different numbers of replicas.
    #[error("{path} has {replicas} replicas, but the other files have {others}")]
    ReplicaCountsDiffer {
        /// The source file that differs.
        path: FsPath,
        /// Replicas that it wants.
        replicas: u8,
        /// Replicas that the first source or the upload wants.
        others: u8,
    },
    /// The name of the owner or group is too long or contains a zero byte.
    #[error("owner and group names must be at most {NAME_BYTES_MAX} bytes long and must not contain NUL bytes")]
    OwnerName,
    /// The name of the extended attribute is empty, too long, or contains a zero byte.
    #[error("an attribute name must be 1 to {NAME_BYTES_MAX} bytes long and must not contain NUL bytes")]
    AttributeName,
    /// The extended attributes of the file would exceed their limit.
    #[error("the attribute names and values would total {bytes} bytes, but the limit is {ATTRIBUTES_BYTES_MAX}")]
    AttributesTooLarge {
        /// Bytes of all names and values.
        bytes: u64,
    },
    /// The file has no extended attribute of that name.
    #[error("{path} has no attribute with that name")]
    NoAttribute {
        /// The path of the file.
        path: FsPath,
    },
    /// The file has no name any more: it was removed or replaced.
    #[error("the file (inode {file}) was deleted or replaced after it was opened")]
    FileGone { file: Ino },
    /// The range has more extents than one command may change.
    #[error("the range is too fragmented for one operation: it is stored in more than {limit} pieces")]
    TooManyPieces {
        /// How many it may change.
        limit: u64,
    },
    /// Another client holds the write lease of the file, so that no other client may change it.
    #[error("{holder} holds an exclusive write lease on the file")]
    Leased {
        /// Name of the holder, as it gave it.
        holder: String,
        /// State time at which the lease ends, unless it is renewed.
        until: StateTime,
    },
    /// The client's write lease has ended, because it was not renewed in time.
    #[error("the write lease expired because it was not renewed in time{}", phrases::new_holder(.holder.as_deref()))]
    LeaseLost {
        /// Name of the client that holds the lease instead, if there is one.
        holder: Option<String>,
    },
    /// The duration of the write lease is out of range.
    #[error("a write lease must last from 1 to {WRITE_LEASE_MS_MAX} ms, not {asked}")]
    LeaseTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has removed the chunkserver for ever.
    #[error("chunkserver number {server} was removed from the cluster permanently")]
    ServerRemoved { server: ServerId },
    /// The duration of the maintenance is out of range.
    #[error("maintenance must last from 1 to {MAINTENANCE_MS_MAX} ms, not {asked}")]
    MaintenanceTime {
        /// The duration that was asked for, in milliseconds.
        asked: u64,
    },
    /// An operator has stopped balance.
    #[error("an operator has stopped rebalancing")]
    BalanceStopped,
    /// The path is in a snapshot, which never changes.
    #[error("{path} is in a snapshot, and snapshots are read-only")]
    InSnapshot { path: FsPath },
    /// The directory has snapshots, or holds one that has: without it they could not be reached.
    #[error("{path} or a directory below it has snapshots or is being copied")]
    HasSnapshots {
        /// The path of the directory.
        path: FsPath,
    },
    /// The name of the snapshot breaks a rule.
    #[error("a snapshot name must be a valid file name other than `{SNAPSHOT_DIRECTORY}`, and must not contain `@`")]
    SnapshotName,
    /// There are as many snapshots, and copies in progress, as are possible.
    #[error("the cluster has reached the limit of {LISTED_SNAPSHOTS_MAX} snapshots")]
    TooManySnapshots,
    /// The directory would hold more than its quota allows.
    #[error("the quota of {directory} is {}", phrases::quota(*.is_bytes, *.limit, *.used, *.reserved, *.needed))]
    QuotaExceeded {
        directory: FsPath,
        /// Whether the limit for bytes is exceeded; otherwise it is the one for files and directories.
        is_bytes: bool,
        limit: u64,
        /// What the directory holds.
        used: u64,
        /// What writes in progress have reserved.
        reserved: u64,
        /// What the command needs in addition.
        needed: u64,
    },
    /// The quota limits neither bytes nor entries.
    #[error("a quota must limit the number of bytes, the number of entries, or both")]
    NoLimit,
    /// The path leads over too many symlinks or names, perhaps in a circle.
    #[error("resolving {path} exceeds the limit of {LINKS_MAX} symlinks or {WALK_NAMES_MAX} path components")]
    TooManyLinks {
        /// The path that was asked for.
        path: FsPath,
    },
    /// The target of the symlink breaks a rule.
    #[error(
        "a symlink target must be 1 to {PATH_BYTES_MAX} bytes long, with no NUL bytes and no component longer than \
         {NAME_BYTES_MAX} bytes"
    )]
    LinkTarget,
    /// The file has other extents than those that were to be compacted.
    #[error("the file (inode {file}) changed after the compaction was planned")]
    ExtentsChanged { file: Ino },
    /// The sum of all files' lengths would exceed what can be counted.
    #[error("the total size of all files, including holes, would exceed {} bytes", u64::MAX)]
    TooManyBytes,
    /// The place does not hold what the client has demanded.
    #[error("the precondition failed: found {} at that path", phrases::version(.found.as_ref()))]
    PreconditionFailed {
        /// What is there.
        found: Option<FileVersion>,
    },
    /// The ranges of a write break a rule.
    #[error(
        "the ranges must be in ascending order, must not overlap, must not extend past the end of the file, and must \
         add up to the length of their chunk"
    )]
    Ranges,
    /// The path leads over a symlink, which the client has forbidden.
    #[error("{path} passes through a symlink, which this request does not allow")]
    Symlink {
        /// The path that was asked for.
        path: FsPath,
    },
    /// A range cannot be copied by reference.
    #[error(
        "the range cannot be copied by reference: the file is stored in pieces, and the range must either lie within \
         one piece, or consist of whole pieces and have a matching checksum"
    )]
    RangeNotShared,
    /// Salvage names a chunk that it may not use.
    #[error("chunk {chunk} has already been salvaged or removed")]
    NotSalvageable { chunk: ChunkId },
    /// The key lacks a right. The refusal is the same whether or not anything exists at the path.
    #[error(
        "the key {key} does not have {right} access to {}{path}",
        if *.is_parent { "the parent directory of " } else { "" }
    )]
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
    #[error("the key {key} does not have {right} access to any directory")]
    NoGrant {
        /// The name of the key.
        key: String,
        /// The right that is needed.
        right: Right,
    },
    /// An operator has revoked the key.
    #[error("the key for {key} has been revoked")]
    KeyRevoked { key: Identity },
    /// The command names a session that another key has opened.
    #[error("the session belongs to another key")]
    ForeignSession,
    /// The command was logged without its sender's key, just as the feature level rose. The client sends it again.
    #[error("the feature level of the cluster has just been raised")]
    SenderUnknown,
    /// A key would have more grants than the limits allow.
    #[error(
        "the key {key} would have more than {GRANTS_MAX} grants, or their paths would total more than \
         {GRANT_PATH_BYTES_MAX} bytes"
    )]
    TooManyGrants {
        /// The name of the key.
        key: String,
    },
    /// The text cannot be the name of a key.
    #[error("a key's name must consist of 1 to {KEY_NAME_BYTES_MAX} letters, digits, dots, dashes or underscores")]
    KeyName,
    /// The key is a master's, or the one that sends the command.
    #[error("a key cannot revoke itself, and the key of a master cannot be revoked")]
    NotRevocable,
    /// The holder of file locks has ended, or belongs to another key.
    #[error("this mount's registration as a holder has ended")]
    HolderEnded,
    /// Another holder has been granted a conflicting range.
    #[error("another mount has locked the file")]
    Locked,
    /// The file has as many names as are possible, or they are spread over too many directories.
    #[error(
        "a file can have at most {HARD_LINKS_MAX} hard links, and its length can change only if they are below at \
         most {LINKED_TOTALS_MAX} directories"
    )]
    TooManyNames,
    /// The content of a special file cannot change.
    #[error("inode {file} is a FIFO, socket or device, which has no content")]
    SpecialFile { file: Ino },
    /// A list of mutations contains a change that needs a command of its own.
    #[error("this change cannot be part of a list of mutations")]
    NotMutation,
    /// A stripe would protect the chunk less than its replicas, or the chunk or its policy has changed.
    #[error("chunk {chunk} cannot be encoded as planned")]
    NotEncodable { chunk: ChunkId },
    /// The request has to wait until the delegations at or below a directory have ended.
    #[error("a mount with --write-back has not yet stored its changes to this part of the tree")]
    Delegated { directory: Ino },
    /// The directory cannot be delegated.
    #[error("it is the root, contains snapshots, or is needed by another client")]
    NotDelegable,
    /// A step of a holder's write-back does not follow from its earlier steps.
    #[error("the step is out of order")]
    OutOfOrder,
    /// The file already has an extended attribute of that name.
    #[error("{path} already has an attribute with that name")]
    AttributeExists {
        /// The path of the file.
        path: FsPath,
    },
    /// A rule of versioning or Object Lock forbids the command.
    #[error("{0}")]
    Versions(versions::VersionRefusal),
    /// A rule about schedules or locked snapshots forbids the command.
    #[error(transparent)]
    Snapshot(SnapshotRefusal),
    /// A rule of mirrors forbids the request.
    #[error("{0}")]
    Mirror(mirror::MirrorRefusal),
    /// The path has no entry of its own in the trash.
    #[error("it was removed together with the directory {directory}, which is in the trash")]
    InTrashedDirectory { directory: FsPath },
    /// A confined key has filled its part of a table.
    #[error("this key has {held} {table}, and must leave the remaining room to other keys")]
    KeyHasTooMany { table: SharedTable, held: u64 },
    /// An ACL cannot be set.
    #[error("the ACL is not valid: {0}")]
    Acl(gabion_protocol::permissions::AclError),
    /// The key may not delete anything permanently at the moment: see [`crate::store::key::TrashGuard`].
    #[error("this key has recently moved files out of a directory that it does not manage, so it must use the trash")]
    MustUseTrash,
    /// A file cannot lose its content, because one command cannot copy that for the trash.
    #[error("the file has too many extents for the trash to keep a copy of it")]
    TooLargeForTrash,
    /// A credential would belong to a person who has been revoked.
    #[error("its owner, {owner}, has been revoked")]
    OwnerRevoked { owner: Identity },
    /// The links belong to somebody else.
    #[error("only their owner, that person's console and operators may do that")]
    ForeignLinks,
    /// A listing that must be complete would lack what a former grant has shown.
    #[error("the key {key} has lost a grant, so entries that still exist would look removed")]
    LostGrant { key: String },
}
