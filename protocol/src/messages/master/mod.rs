//! Messages to masters, from clients, operators and chunkservers, and their answers.
//!
//! A [`Request::Command`] changes the namespace and goes through the Raft log. It carries a [`RequestId`], and a client
//! that got no answer sends the same request again. A [`Request::Query`] is linearizable unless it asks for less.
//!
//! [`Request`] and [`Response`] are here; the modules hold the types that they consist of, by subject.

mod addresses;
mod attributes;
mod audit;
mod balance;
mod change;
mod chunk;
mod cluster;
mod command;
mod condition;
mod disk;
mod edit;
mod erasure;
mod finding;
mod fleet;
mod freshness;
mod inventory;
mod key_listing;
mod keys;
mod links;
mod locks;
mod metadata;
mod namespace;
mod options;
mod overview;
mod posix;
mod programs;
mod quota;
mod record;
mod recovery;
mod replica;
mod roots;
mod salvage;
mod scrub;
mod settings;
mod shard_extents;
mod snapshots;
mod tls;
mod trash;
mod tree;
mod upgrade;

use serde::{Deserialize, Serialize};

use crate::error::WireError;
use crate::ids::{Epoch, HolderId, Ino, MasterId, RequestId, ServerId, StateTime, UploadGeneration};
use crate::locks::{LockRange, LockScope};
use crate::path::FsPath;

pub use addresses::AddressReport;
pub use attributes::{AttributeChange, Attributes};
pub use audit::{AuditAction, AuditEntry, AuditGap, AuditPage, AuditQuery, AuditRecord};
pub use balance::{BalancePlan, ServerFill, ServerMoves};
pub use change::{Change, FileChange, SharedChunk, SpliceAt};
pub use chunk::{ChunkReport, ReplicaRepairState, ReplicaReport};
pub use cluster::{
    Admin, ChunkInfo, ChunkProblem, ChunkState, Defaults, Health, MasterInfo, ReplicaState, ServerInfo, Status,
    UnhealthyChunk,
};
pub use command::{ClientCommand, Logged, Op, PlacementRequest, Requested, Stage};
pub use condition::{AdminState, AdminStateChange, ServerPlan, ServerState};
pub use disk::{DiskInfo, DiskOrder, DiskReport, DiskState, ServerDisks};
pub use edit::{
    AttributeUpdate, ChangeOptions, ChangedRange, Edit, EditAction, Precondition, RangeChanges, SealedChunk,
    SourceRange,
};
pub use erasure::{
    DirectoryPolicy, EncodeOrder, ErasureAnswer, ErasurePolicy, ErasureRequest, ErasureSavings, ErasureUsage,
    FoundShard, FoundStripe, LostStripe, SHARD_GENERATION, ShardInfo, StripeInfo, StripeState,
};
pub use finding::{Event, EventPage, EventsFrom, Finding, Severity};
pub use fleet::{
    CompactOrder, CompactionInput, Damage, Heartbeat, Load, Order, OrderResult, Registration, ReplicaSource,
    ReplicateOrder, ServerAccess,
};
pub use freshness::Freshness;
pub use inventory::{BucketPage, BucketRequest, InventoryReport, ServerInventory};
pub use key_listing::{KeyPage, KeyQuery, ListedKey};
pub use keys::{
    ConnectionKind, DefaultAccess, KeyChange, KeyInfo, KeyList, KeyPlan, KeyRequest, KeyUse, LEVEL_ACCESS, OwnRights,
};
pub use links::LinkChange;
pub use locks::{
    GrantChange, HOLDER_SEQUENCE_FIRST, HolderCommand, HolderInfo, HolderRequest, LEVEL_LOCKS, LockProbe, LockRequest,
    Recall,
};
pub use metadata::{AttributeFilter, HOLES_ATTRIBUTE, Metadata, MetadataPage, MetadataQuery, MetadataRead};
pub use namespace::{
    ChunkGrant, CopyFiles, Entry, EntryKind, Extent, FileVersion, Located, Page, Query, Seal, UploadOptions,
};
pub use options::{FileHandle, QueryOptions};
pub use overview::{
    Activity, BackgroundWork, ChunkGroup, ChunkSummary, FleetSummary, MasterDisk, MasterOverview, Overview,
    ServerOverview, TrafficReport,
};
pub use posix::{
    DeviceNumber, FileTime, LEVEL_POSIX, Mutated, Mutation, MutationTimes, POSIX_ATTRIBUTE, PosixStat, SharedRange,
    SpecialFile,
};
pub use programs::{Program, ProgramReport, Programs, ServerProgram};
pub use quota::{QuotaChange, QuotaLimits, QuotaReport, QuotaUse, SizeHint};
pub use record::{AppendBatch, AppendCommand, RecordPosition, SignedAppend};
pub use recovery::{
    BackupFile, BackupRequest, BackupSource, ExportPage, MissingFile, RecoveryAnswer, RestoreRequest, RestoreStatus,
};
pub use replica::Replica;
pub use roots::{HeldRoots, LEVEL_ROOTS, MasterRoots, OldKey, RootId, RootRequest, RootStatus};
pub use salvage::{
    ChunkLookup, ChunkStanding, FoundChunk, KnownInode, SALVAGE_ATTRIBUTE, SalvageStep, SalvagedExtent,
    UNFINISHED_DIRECTORY,
};
pub use scrub::{ScrubPass, ScrubProgress, ScrubReport, ServerScrub};
pub use settings::{SettingChange, SettingInfo, SettingList, SettingMutability, SettingSource};
pub use snapshots::{SnapshotAfter, SnapshotInfo, SnapshotPage};
pub use tls::{PlainKey, TlsStatus};
pub use trash::{TrashAfter, TrashEntry, TrashId, TrashPage, TrashRef, TrashTotals};
pub use tree::{TreeCopy, TreeProgress};
pub use upgrade::{MasterLevel, UpgradeStatus};

/// Deprecated name of [`ChunkProblem`].
#[deprecated(note = "use `ChunkProblem`")]
pub type ChunkTrouble = ChunkProblem;
/// Deprecated name of [`UnhealthyChunk`].
#[deprecated(note = "use `UnhealthyChunk`")]
pub type TroubledChunk = UnhealthyChunk;
/// Deprecated name of [`AdminStateChange`].
#[deprecated(note = "use `AdminStateChange`")]
pub type ConditionChange = AdminStateChange;

/// A request to a master, answered with `Result<`[`Response`]`, WireError>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the state time that a new session id contains, and for the cluster's defaults. Logs nothing. Answer:
    /// [`Response::Session`].
    OpenSession,
    /// Changes the namespace, exactly once however often it is sent. Each [`Op`] says what it is answered with.
    Command {
        /// The client's session, and the number of this command in it.
        request: RequestId,
        /// The client has the answers to all commands of its session with a lower sequence number, so that the masters
        /// may delete these replies.
        answered_below: u64,
        /// The change.
        op: Op,
    },
    /// Reads the masters' state. Each [`Query`] says what it is answered with.
    Query {
        /// What to read.
        query: Query,
        /// How fresh the answer must be.
        freshness: Freshness,
    },
    /// Asks how to reach a chunkserver. Clients, operators and chunkservers may ask any master. Answer:
    /// [`Response::Access`].
    Access {
        /// The chunkserver.
        server: ServerId,
    },
    /// Registers a chunkserver with its identity and address, at its start. Answer: [`Response::Registered`].
    Register(Registration),
    /// A chunkserver's heartbeat, which also reports the results of orders. Chunkservers send it to all masters; only
    /// the leader gives orders. Answer: [`Response::HeartbeatReply`].
    Beat(Heartbeat),
    /// An operator's request. Each [`Admin`] says what it is answered with.
    Admin(Admin),
    /// A chunkserver reports to the leader how far its scrub is, and asks whether to begin a pass. Sent beside its
    /// heartbeats, which are too frequent to carry it. Answer: [`Response::ScrubAnswer`].
    ScrubReport(ScrubReport),
    /// A chunkserver reports to the leader which replicas it holds, after each of its heartbeats: as digests of
    /// buckets, and replica by replica for the bucket that the answer before asked for. Answer:
    /// [`Response::InventoryAnswer`].
    Inventory(Box<InventoryReport>),
    /// A chunkserver reports the state of its disks to the leader. Answer: [`Response::DiskAnswer`] if the leader has
    /// orders for the disks, else [`Response::Done`].
    Disks(Box<DiskReport>),
    /// A chunkserver passes on a batch of records that writers append to one file. Answer: [`Response::Records`].
    Append(Box<AppendBatch>),
    /// As [`Self::Query`], with options. [`Query::Locate`] is answered with [`Response::LocatedFile`], every other
    /// query as without them. A master that does not know this request answers [`crate::ErrorCode::Protocol`].
    QueryWithOptions {
        /// What to read.
        query: Query,
        /// How fresh the answer must be.
        freshness: Freshness,
        /// The options.
        options: QueryOptions,
    },
    /// Several commands of one client that allocate no chunks, at most [`crate::limits::REPLY_SLOTS`]. Each is carried out
    /// or refused by itself, as if it had come alone. Answer: [`Response::Answers`]. Masters know it from
    /// [`crate::hello::LEVEL_BATCHES`] on.
    Commands(Vec<SessionCommand>),
    /// A chunkserver tells the leader how much it reads and writes. Answer: [`Response::Done`]. Masters of the first release
    /// do not know it.
    Traffic(TrafficReport),
    /// A chunkserver describes its program, once on each connection. Answer: [`Response::Done`]. Masters know it from
    /// [`crate::hello::LEVEL_PROGRAMS`] on.
    Program(ProgramReport),
    /// Does what [`Self::OpenSession`] does. Answer: [`Response::TimedSession`]. Masters know it from
    /// [`crate::hello::LEVEL_SESSION_LIFETIME`] on.
    OpenTimedSession,
    /// A chunkserver reports its configured addresses to the leader every few seconds. Answer:
    /// [`Response::Reachability`]. Masters know it from [`crate::hello::LEVEL_ADDRESSES`] on.
    Addresses(Box<AddressReport>),
    /// Does what [`Self::Command`] does, and names the user for the audit trail. Masters know it from [`LEVEL_ACCESS`] on.
    CommandFor {
        /// The user that the client acts for, at most [`crate::limits::AUDIT_USER_BYTES_MAX`] bytes. It decides nothing.
        user: String,
        /// The command.
        command: Box<SessionCommand>,
    },
    /// Does what [`Self::Commands`] does, and names users for the audit trail. Masters know it from [`LEVEL_ACCESS`] on.
    CommandsFor(Vec<UserCommand>),
    /// A mount's request about file locks. Masters know it from [`LEVEL_LOCKS`] on.
    Locks(LockRequest),
}

/// A command that travels with others: the same as [`Request::Command`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionCommand {
    /// The client's session, and the number of this command in it.
    pub request: RequestId,
    /// The client has the answers to all commands of its session with a lower sequence number.
    pub answered_below: u64,
    /// The change.
    pub op: Op,
}

impl From<SessionCommand> for Request {
    fn from(command: SessionCommand) -> Self {
        let SessionCommand {
            request,
            answered_below,
            op,
        } = command;
        Self::Command {
            request,
            answered_below,
            op,
        }
    }
}

/// A command, and the user that the client acts for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserCommand {
    /// The user, as in [`Request::CommandFor`], if there is one.
    pub user: Option<String>,
    /// The command.
    pub command: SessionCommand,
}

impl From<SessionCommand> for UserCommand {
    fn from(command: SessionCommand) -> Self {
        Self { user: None, command }
    }
}

impl From<UserCommand> for Request {
    fn from(UserCommand { user, command }: UserCommand) -> Self {
        match user {
            Some(user) => Self::CommandFor {
                user,
                command: Box::new(command),
            },
            None => command.into(),
        }
    }
}

impl Request {
    /// Returns the operations of the commands that this request carries. Code that decides by the operation of a
    /// request must call this, so that no variant that carries one is overlooked.
    pub fn ops(&self) -> impl Iterator<Item = &Op> {
        let (one, many) = match self {
            Self::Command { op, .. } => (Some(op), [].as_slice()),
            Self::CommandFor { command, .. } => (Some(&command.op), [].as_slice()),
            Self::Commands(commands) => (None, commands.as_slice()),
            _ => (None, [].as_slice()),
        };
        let for_users = match self {
            Self::CommandsFor(commands) => commands.as_slice(),
            _ => &[],
        };
        let many = many.iter().chain(for_users.iter().map(|named| &named.command));
        one.into_iter().chain(many.map(|command| &command.op))
    }

    /// Returns what a query reads and how fresh its answer must be, for queries with and without options.
    #[must_use]
    pub fn query(&self) -> Option<(&Query, Freshness)> {
        match self {
            Self::Query { query, freshness } | Self::QueryWithOptions { query, freshness, .. } => {
                Some((query, *freshness))
            }
            _ => None,
        }
    }
}

/// A master's answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The request was carried out, and there is nothing to return.
    Done,
    /// A client may begin a session.
    Session {
        /// State time, which becomes part of the session id.
        now: StateTime,
        /// The cluster's defaults.
        defaults: Defaults,
        /// Ids and client addresses of all masters.
        masters: Vec<(MasterId, String)>,
    },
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
    /// Files or directories were removed for good.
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
    /// The extents of a file and the replicas that hold them.
    Located(Located),
    /// The row of a chunk.
    Chunk(ChunkInfo),
    /// The state of the cluster.
    Status(Box<Status>),
    /// Every master hashes its state at this log index.
    Marked {
        /// The log index to ask for with [`Query::StateHash`].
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
    /// The disks of each chunkserver.
    Disks(Vec<ServerDisks>),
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
    Merges {
        /// Number of large chunks that have replaced small ones since this master leads.
        done: u64,
        /// Number of large chunks being made.
        under_way: u64,
        /// Number of files that may consist of small chunks and have not been compacted yet; counted up to a thousand.
        waiting: u64,
    },
    /// The end of a path after every symlink was followed; nothing need exist there.
    Place {
        /// A path without symlinks to the same place.
        path: FsPath,
        /// Whether a file or directory exists there.
        taken: bool,
    },
    /// The outcome of each record of an [`AppendBatch`], in the same order.
    Records(Vec<Result<RecordPosition, WireError>>),
    /// The feature levels of the cluster and of its masters.
    UpgradeStatus(UpgradeStatus),
    /// The extents of a file that was asked for with options.
    LocatedFile {
        /// The same as without options.
        located: Located,
        /// The handle by which to ask for this file again, whatever it is renamed to.
        handle: FileHandle,
    },
    /// Space on chunkservers that will be free without any request.
    Reclaimable {
        /// Approximate bytes of replicas that are being removed, or will be when no client reads them any more.
        bytes: u64,
    },
    /// The answers to [`Request::Commands`] or [`Request::CommandsFor`], in the same order.
    Answers(Vec<Result<Self, WireError>>),
    /// A file, directory or symlink: the one asked for, or as an [`Edit`] left it.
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
    /// The same as [`Self::Session`], with the lifetime of the session.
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
    /// The holder still exists, and other holders need these of its grants.
    Recalls(Vec<Recall>),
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
}
