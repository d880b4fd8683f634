//! The answers of masters.

use serde::{Deserialize, Serialize};

use super::{
    Attributes, AuditPage, BalancePlan, BucketRequest, ChunkGrant, ChunkInfo, ChunkLookup, ChunkReport, Defaults,
    Delegated, DiskOrder, Entry, ErasureAnswer, ErasureSavings, EventPage, FileHandle, FileVersion, HolderInfo,
    KeyList, KeyPage, KeyPlan, KnownInode, Located, Metadata, MetadataPage, Mutated, Notices, Order, Overview,
    OwnRights, Page, Programs, QuotaReport, Recalls, RecordPosition, RecoveryAnswer, ReplyFields, RootStatus,
    ServerAccess, ServerDisks, ServerInventory, ServerPlan, ServerScrub, ServerState, SettingChange, SettingList,
    SnapshotInfo, SnapshotPage, Status, StripeInfo, TlsStatus, TrashEntry, TrashPage, TreeProgress, UnhealthyChunk,
    UpgradeStatus,
};
use crate::error::WireError;
use crate::ids::{Epoch, HolderId, Ino, MasterId, ServerId, StateTime, UploadGeneration};
use crate::locks::{LockRange, LockScope};
use crate::messages::{Answer, Retired};
use crate::path::FsPath;

/// A master's answer to a [`Call`](super::Call).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The request was carried out, and there is nothing to return.
    Done,
    #[doc(hidden)]
    Retired1(Retired),
    /// A file, directory or symlink: the one asked for, or as the command left it.
    Entry(Entry),
    /// An upload or chunk pool has begun.
    Upload {
        /// The inode of the upload or chunk pool.
        upload: Ino,
        /// The generation of its owner, which commands for it must carry.
        generation: UploadGeneration,
        /// Chunk size, bytes.
        chunk_bytes: u64,
        /// Replicas wanted of each chunk.
        replicas: u8,
        /// The first chunks granted for writing.
        chunks: Vec<ChunkGrant>,
        /// How to reach the chunkservers of these chunks.
        servers: Vec<ServerAccess>,
    },
    /// More chunks are granted to an upload.
    Chunks {
        /// The granted chunks.
        chunks: Vec<ChunkGrant>,
        /// How to reach the chunkservers of these chunks.
        servers: Vec<ServerAccess>,
    },
    /// Files or directories were permanently deleted.
    Removed {
        /// Number of files removed.
        files: u64,
        /// Number of directories removed.
        directories: u64,
        /// Bytes of the removed files.
        bytes: u64,
    },
    /// A page of a directory.
    Page(Page),
    #[doc(hidden)]
    Retired7(Retired),
    /// The row of a chunk.
    Chunk(ChunkInfo),
    /// The state of the cluster.
    Status(Box<Status>),
    /// Every master hashes its state at this log index.
    Marked {
        /// The log index to ask for with [`Query::StateHash`](super::Query::StateHash).
        index: u64,
    },
    /// The state hash of the answering master at the log index asked for.
    StateHash {
        /// SHA-256 of the state; `None` if the master has not applied that index yet, or has dropped the hash since.
        hash: Option<[u8; 32]>,
        /// The last log index that the master has applied.
        applied: u64,
    },
    /// How to reach a chunkserver.
    Access(ServerAccess),
    /// The chunkserver is registered.
    Registered {
        /// The chunkserver's number, which it keeps for ever.
        server: ServerId,
    },
    /// The answer to a heartbeat.
    HeartbeatReply {
        /// The answering master's epoch, if it leads.
        epoch: Option<Epoch>,
        /// State time of the answering master.
        now: StateTime,
        /// Orders for the chunkserver, at most [`crate::limits::BATCH_ROWS_MAX`]; none from a follower.
        orders: Vec<Order>,
        /// Client addresses of all masters as the answering one knows them, so that a chunkserver also sends heartbeats
        /// to a master that was added after its configuration was written.
        masters: Vec<String>,
    },
    /// A file or directory was moved to the trash.
    Trashed {
        /// Its inode, which names it in the trash.
        ino: Ino,
        /// Number of files moved.
        files: u64,
        /// Number of directories moved.
        directories: u64,
        /// Bytes of the moved files.
        bytes: u64,
        /// Milliseconds of state time that it stays in the trash.
        keep_ms: u64,
    },
    /// A page of the trash.
    Trash(TrashPage),
    /// One entry of the trash.
    TrashEntry(TrashEntry),
    /// A page of unhealthy chunks.
    ChunkPage {
        /// The unhealthy chunks, in the order of their ids.
        chunks: Vec<UnhealthyChunk>,
        /// The chunk to continue after, as `after` of the next query; `None` at the end. A page may be empty and yet
        /// not the last.
        next: Option<crate::ids::ChunkId>,
    },
    /// How much repair has in progress.
    Repairs {
        /// Number of replicas being made.
        copying: u64,
    },
    /// The answer to a scrub report.
    ScrubAnswer {
        /// The answering master's epoch, if it leads.
        epoch: Option<Epoch>,
        /// The operator's request for which a pass is to begin. Repeated until a report has it as `last_request_done`.
        start: Option<u64>,
    },
    /// A scrub was requested by an operator.
    ScrubStarted {
        /// Servers that have begun the pass and have recorded the request on their disks.
        begun: Vec<ServerId>,
        /// Servers that have not reported yet that they began.
        waiting: Vec<ServerId>,
    },
    /// The scrub progress of each chunkserver.
    ScrubStatus(Vec<ServerScrub>),
    /// A part of a file was added to an upload by reference.
    Copied {
        /// The version of the source file that the part is of.
        version: FileVersion,
        /// Offset in the source file at which to continue.
        next: u64,
        /// Whether the source file has bytes from `next` on.
        more: bool,
        /// Length of the upload with this part, bytes.
        length: u64,
        /// CRC-32 of the upload's bytes, if it is known.
        crc: Option<u32>,
    },
    /// A resumable upload, and what the masters have recorded of it.
    Resumed {
        /// The inode of the upload.
        upload: Ino,
        /// The generation of its owner, which commands for it must carry; former owners are refused.
        generation: UploadGeneration,
        /// Chunk size, bytes.
        chunk_bytes: u64,
        /// Replicas wanted of each chunk.
        replicas: u8,
        /// Number of bytes recorded, from the beginning of the file on.
        length: u64,
        /// CRC-32 of these bytes.
        crc: u32,
    },
    /// Owner, group and extended attributes of a file or directory.
    Attributes(Attributes),
    /// Chunks were put into a file.
    Spliced {
        /// Offset in the file at which the first of them begins.
        offset: u64,
        /// The file's new length, bytes.
        length: u64,
    },
    /// A file was made shorter or longer.
    Truncated {
        /// The file's length, bytes: the one asked for, or more if the same request must be sent again to continue.
        length: u64,
    },
    /// The number of replicas wanted was changed for some chunks of a file.
    ReplicasSet {
        /// Offset in the file at which to continue with the next request; `None` at the file's end.
        next: Option<u64>,
    },
    /// A client has the right to be a file's only writer.
    WriteLease {
        /// The number of the lease.
        lease: u64,
        /// State time at which the lease ends unless it is renewed before.
        until: StateTime,
    },
    /// The chunkservers and their admin states.
    Servers {
        /// State time of the answer.
        now: StateTime,
        /// All registered chunkservers, retired ones too.
        servers: Vec<ServerState>,
    },
    /// What a chunkserver holds, and whether the cluster can do without it.
    ServerPlan(Box<ServerPlan>),
    /// The answer to an inventory report.
    InventoryAnswer {
        /// The answering master's epoch, if it leads.
        epoch: Option<Epoch>,
        /// The part of a bucket that the next report must list replica by replica.
        list: Option<BucketRequest>,
    },
    /// The inventory of each chunkserver as the leader knows it.
    Inventories(Vec<ServerInventory>),
    #[doc(hidden)]
    Retired34(Retired),
    /// A chunk with all that is known of its replicas.
    ChunkReport(Box<ChunkReport>),
    /// How full the chunkservers are, and which replicas balance would move.
    BalancePlan(Box<BalancePlan>),
    /// The snapshot that was created.
    Snapshot(SnapshotInfo),
    /// A page of the snapshots of one directory or of all.
    Snapshots(SnapshotPage),
    /// The answer to a disk report if the leader has orders for the disks; else it is `Done`.
    DiskAnswer {
        /// The answering leader's epoch.
        epoch: Epoch,
        /// The orders, at most [`crate::limits::DISKS_MAX`].
        orders: Vec<DiskOrder>,
    },
    /// The quotas of a directory, and what counts against them.
    Quota(QuotaReport),
    /// The progress of a directory's copy.
    TreeCopied(TreeProgress),
    /// The end of a path after every symlink was followed.
    Resolved {
        /// A path without symlinks to the same place.
        path: FsPath,
        /// The file or directory there.
        entry: Entry,
    },
    /// The state of compaction, which replaces small chunks of a file by large ones.
    Merges(super::CompactionStatus),
    /// The end of a path after every symlink was followed; nothing need exist there.
    Place {
        /// A path without symlinks to the same place.
        path: FsPath,
        /// Whether a file or directory exists there.
        taken: bool,
    },
    /// The outcome of each record of an [`AppendBatch`](super::AppendBatch), in the same order.
    Records(Vec<Result<RecordPosition, WireError>>),
    /// The feature levels of the cluster and of its masters.
    UpgradeStatus(UpgradeStatus),
    /// The extents of a file, with its handle.
    LocatedFile {
        /// The extents and their replicas.
        located: Located,
        /// The handle by which to ask for this file again, whatever it is renamed to.
        handle: FileHandle,
    },
    /// Space on chunkservers that will be free without any request.
    Reclaimable {
        /// Approximate bytes of replicas that are being removed, or will be when no client reads them any more.
        bytes: u64,
    },
    /// The answers to [`Call::Commands`](super::Call::Commands) or [`Query::LocateEach`](super::Query::LocateEach), in the same order.
    Answers(Vec<Result<Self, WireError>>),
    /// A file, directory or symlink: the one asked for, or as an [`Edit`](super::Edit) left it.
    Metadata(Box<Metadata>),
    /// A page of a directory, with all that is known about its entries.
    MetadataPage(MetadataPage),
    /// A file that is to be read.
    Opened {
        /// The file.
        metadata: Box<Metadata>,
        /// Its first extents.
        located: Located,
        /// The handle by which to ask for more.
        handle: FileHandle,
    },
    /// A page of keys. It may be short or empty although more follow.
    Keys(KeyPage),
    /// The state of the cluster, and what is wrong with it.
    Overview(Box<Overview>),
    /// A page of events.
    Events(EventPage),
    /// The programs that the servers run.
    Programs(Programs),
    /// A client may begin a session.
    TimedSession {
        /// The state time for the id of the session.
        now: StateTime,
        /// The cluster's defaults for new files.
        defaults: Defaults,
        /// The masters and their client addresses.
        masters: Vec<(MasterId, String)>,
        /// How long the masters remember a session that sends no command, in milliseconds.
        lifetime_ms: u64,
        /// The cluster's feature level.
        level: u32,
    },
    /// What the masters know about each chunk that was asked for.
    ChunkLookups(Vec<ChunkLookup>),
    /// The inode that was asked for; `None` if it has no path.
    KnownInode(Option<KnownInode>),
    /// The answer to a request about a backup or a restore.
    Recovery(RecoveryAnswer),
    /// Settings with their values.
    Settings(SettingList),
    /// A change of a setting that was planned or made.
    SettingChange(Box<SettingChange>),
    /// The answer to an address report.
    Reachability {
        /// Why the leader cannot connect to the chunkserver's advertised address; `None` if it can, or has not found out
        /// yet.
        failure: Option<String>,
    },
    /// What the key that asks may do.
    Rights(OwnRights),
    /// A page of keys.
    KeyList(KeyList),
    /// A change to keys that was planned or made.
    KeyPlan(KeyPlan),
    /// A page of the audit trail.
    Audit(AuditPage),
    /// The cluster's TLS mode.
    Tls(TlsStatus),
    /// The state of a rotation of the root key.
    Roots(RootStatus),
    /// The holder that was registered.
    Holder(HolderId),
    /// Where the locks of new mounts should apply.
    LockScope(LockScope),
    /// The holder still exists, and must give up what others need.
    Recalls(Recalls),
    /// Whether a grant was changed. If not, another holder has one of the ranges or is next in line for it.
    LockGranted(bool),
    /// Another holder's lock that is in the way; `None` if the range can be requested.
    LockConflict(Option<LockRange>),
    /// Holders of file locks.
    Holders(Vec<HolderInfo>),
    /// The result of the last of a list of mutations.
    Mutated(Box<Mutated>),
    /// The answer to a request about erasure coding.
    Erasure(ErasureAnswer),
    /// The stripe that was asked for; `None` if the chunk is not encoded, or does not exist.
    Stripe(Option<Box<StripeInfo>>),
    /// What erasure coding saves.
    ErasureSavings(ErasureSavings),
    /// The disks of some chunkservers.
    DiskPage {
        /// The chunkservers, in the order of their numbers.
        servers: Vec<ServerDisks>,
        /// Whether more chunkservers follow.
        more: bool,
    },
    /// Roughly what a chunkserver holds.
    ServerEstimate {
        /// The plan, whose counts may be extrapolated.
        plan: Box<ServerPlan>,
        /// Whether the leader has examined all replicas of the server.
        is_exact: bool,
    },
    /// The directory that was delegated.
    Delegated(Box<Delegated>),
    /// The inode numbers that were reserved.
    Inodes(std::ops::Range<u64>),
    /// What has changed since a mount last asked.
    Notices(Notices),
    /// How much file data fits.
    Capacity(super::Capacity),
    /// An answer with optional fields. It is sent only if a field is set.
    Envelope(Box<Reply>),
    /// The key that was issued.
    IssuedKey(super::IssuedKey),
    /// The number of chunks that lack a replica or have a damaged one; `None` if the last count is too old.
    DegradedChunks(Option<u64>),
    /// The answer to a question about the encryption of disks.
    Encryption(super::EncryptionAnswer),
    /// Metadata, together with leases on it.
    Leased(Box<super::Leased>),
    /// The answer to a renewal of leases.
    LeaseRenewal {
        /// The events. If they belong to a new subscription, all earlier leases have ended.
        events: super::LeaseEvents,
        /// Whether the leases are renewed. If not, the mount must first acknowledge the events.
        is_renewed: bool,
    },
    /// A version of a file.
    Version {
        /// The path at which the version is stored.
        path: FsPath,
        /// The version.
        metadata: Box<Metadata>,
    },
    /// A page of versions.
    Versions(super::VersionPage),
    /// The answer to a query about snapshots and schedules.
    AboutSnapshots(super::SnapshotAnswer),
    /// The answer to a request about mirrors.
    Mirror(super::mirrors::MirrorAnswer),
    /// The nonce for one change by an operator.
    Nonce(u64),
    /// Quota was reserved for an upload.
    Reserved {
        /// The length up to which the file may grow without another reservation.
        length: u64,
    },
    /// The answer to a request about storage classes.
    Storage(super::StorageAnswer),
    /// The ids of the chunkserver's disks that reads and new chunks should avoid, because they are slow.
    AvoidedDisks(Vec<[u8; 16]>),
    /// The number of bytes by which a file may grow; `u64::MAX` if no quota limits that. It is `None` if every write would fail,
    /// because the file's present content cannot be kept as an old version.
    GrowthLeft(Option<u64>),
    /// The answer to the poll of a mount.
    Polled(Box<super::PollAnswer>),
    /// The same as [`Self::Delegated`], but a subdirectory has snapshots. The masters refuse to remove that one.
    DelegatedAboveSnapshots(Box<Delegated>),
    /// The answer to a request about the load of the leader.
    Shares(super::ShareAnswer),
    /// The answer to a question about the use of space.
    Space(super::SpaceAnswer),
    /// The master's wall clock.
    Clock {
        /// Its time, in milliseconds since 1970.
        wall_ms: i64,
    },
    /// A page of removed directories.
    RemovedDirectories {
        /// The directories, in the order of their paths.
        directories: Vec<super::DirectoryRemoval>,
        /// Whether more may follow.
        more: bool,
    },
    /// [`Self::Trash`] with the fields that the previous release lacks. See [`crate::previous::trash`].
    TrashInFull(TrashPage, Vec<Option<super::TrashOrigin>>, Vec<super::TrashLoss>),
    /// The same for [`Self::TrashEntry`].
    TrashEntryInFull(TrashEntry, Option<Box<super::TrashOrigin>>),
    /// The core of the overview, and the details that were asked for.
    DetailedStatus(Box<Status>, Box<super::OverviewDetails>),
    /// A page of a history.
    History {
        /// The path that was asked for, without symlinks.
        path: FsPath,
        /// The page.
        page: super::HistoryPage,
    },
    /// A page of S3 keys.
    S3Keys(super::S3KeyPage),
    /// What is known about a console user.
    Pin(Box<super::PinState>),
    /// All that a person has.
    Person(Box<super::Person>),
    /// A page of public links.
    PublicLinks {
        /// The links, each with its owner.
        links: Vec<(crate::keys::Identity, super::PublicLink)>,
        /// Whether more follow.
        more: bool,
    },
    /// A page of the names of S3 keys, in ascending order. It is empty after the last one.
    S3KeyNames(Vec<String>),
    /// The quotas that contain the names of a file.
    LinkQuotas(super::LinkQuotas),
}

/// A master's answer with its optional fields **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The response, or why the request has failed.
    pub answer: Result<Response, WireError>,
    /// The optional fields.
    pub fields: ReplyFields,
}

impl Reply {
    /// Returns the answer that carries this reply on the wire.
    ///
    /// # Errors
    /// The reply's own error, if it has no fields.
    pub fn into_answer(self) -> Answer<Response> {
        match self.fields == ReplyFields::default() {
            true => self.answer,
            false => Ok(Response::Envelope(Box::new(self))),
        }
    }
}

impl From<Answer<Response>> for Reply {
    fn from(answer: Answer<Response>) -> Self {
        let fields = ReplyFields::default();
        match answer {
            Ok(Response::Envelope(reply)) => *reply,
            answer => Self { answer, fields },
        }
    }
}
