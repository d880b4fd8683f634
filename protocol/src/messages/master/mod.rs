//! Messages to masters, from clients, operators and chunkservers, and their answers.
//!
//! A [`Request::Command`] changes the namespace and goes through the Raft log. It carries a [`RequestId`], and a client
//! that got no answer sends the same request again. A [`Request::Query`] is linearizable unless it asks for less.
//!
//! [`Request`] is here. The modules hold [`Response`], and the types that both consist of, by subject.

mod addresses;
mod attributes;
mod audit;
mod balance;
mod capacity;
mod change;
mod chunk;
mod cluster;
mod command;
mod condition;
mod disk;
mod edit;
mod erasure;
mod failure;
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
mod notices;
mod options;
mod overview;
mod posix;
mod programs;
mod quota;
mod record;
mod recovery;
mod replica;
mod response;
mod revocations;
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
mod write_back;

use serde::{Deserialize, Serialize};

use crate::ids::{RequestId, ServerId};

pub use addresses::AddressReport;
pub use attributes::{AttributeChange, Attributes};
pub use audit::{AuditAction, AuditEntry, AuditGap, AuditPage, AuditQuery, AuditRecord};
pub use balance::{BalancePlan, ServerFill, ServerMoves};
pub use capacity::{Capacity, LEVEL_CAPACITY};
pub use change::{Change, FileChange, SharedChunk, SpliceAt};
pub use chunk::{ChunkReport, ReplicaRepairState, ReplicaReport};
pub use cluster::{
    Admin, ChunkInfo, ChunkProblem, ChunkState, Defaults, Health, MasterInfo, ReplicaState, ServerInfo, Status,
    UnhealthyChunk,
};
pub use command::{ClientCommand, Logged, Op, PlacementRequest, Requested, Stage};
pub use condition::{AdminState, AdminStateChange, ServerPlan, ServerState};
pub use disk::{DiskInfo, DiskOrder, DiskReport, DiskState, LEVEL_DISK_BALANCE, LEVEL_MENDING, ServerDisks};
pub use edit::{
    AttributeUpdate, ChangeOptions, ChangedRange, Edit, EditAction, Precondition, RangeChanges, SealedChunk,
    SourceRange,
};
pub use erasure::{
    DirectoryPolicy, EncodeOrder, ErasureAnswer, ErasurePolicy, ErasureRequest, ErasureSavings, ErasureUsage,
    FoundShard, FoundStripe, LostStripe, SHARD_GENERATION, ShardInfo, StripeInfo, StripeState,
};
pub use failure::{Direction, FailureReport, LEVEL_FAILURE_REPORTS};
pub use finding::{Event, EventPage, EventsFrom, Finding, Severity};
pub use fleet::{
    CompactOrder, CompactionInput, Damage, Heartbeat, Load, Order, OrderResult, Registration, ReplicaSource,
    ReplicateOrder, ServerAccess,
};
pub use freshness::Freshness;
pub use inventory::{BucketPage, BucketRequest, InventoryReport, ServerInventory};
pub use key_listing::{KeyPage, KeyQuery, ListedKey};
pub use keys::{
    ConnectionKind, DefaultAccess, KeyChange, KeyInfo, KeyList, KeyPlan, KeyRequest, KeyUse, LEVEL_ACCESS,
    LEVEL_SUSPENSION, OwnRights,
};
pub use links::{LEVEL_WITHOUT_SYMLINKS, LinkChange};
pub use locks::{
    GrantChange, HOLDER_SEQUENCE_FIRST, HolderCommand, HolderInfo, HolderRequest, LEVEL_LOCKS, LockProbe, LockRequest,
    Recall, Recalls,
};
pub use metadata::{
    AttributeFilter, ENTRIES_ATTRIBUTE, HOLES_ATTRIBUTE, Metadata, MetadataPage, MetadataQuery, MetadataRead,
};
pub use namespace::{
    ChunkGrant, CopyFiles, Entry, EntryKind, Extent, FileVersion, Located, Page, Query, Seal, UploadOptions,
};
pub use notices::Notices;
pub use options::{FileHandle, QueryOptions};
pub use overview::{
    Activity, BackgroundWork, ChunkGroup, ChunkSummary, FleetSummary, MasterDisk, MasterOverview, Overview,
    ServerOverview, TrafficReport,
};
pub use posix::{
    Allocation, DeviceNumber, FileTime, LEVEL_ATOMIC_CALLS, LEVEL_POSIX, Mutated, Mutation, MutationTimes,
    POSIX_ATTRIBUTE, PosixStat, SharedRange, SpecialFile, without_privileges,
};
pub use programs::{Program, ProgramReport, Programs, ServerProgram};
pub use quota::{QuotaChange, QuotaLimits, QuotaReport, QuotaUse, SizeHint};
pub use record::{AppendBatch, AppendCommand, RecordPosition, SignedAppend};
pub use recovery::{
    BackupFile, BackupRequest, BackupSource, ExportPage, MissingFile, RecoveryAnswer, RestoreRequest, RestoreStatus,
};
pub use replica::Replica;
pub use response::Response;
pub use revocations::{LEVEL_REVOCATIONS, RevocationList, RevocationReport};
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
pub use write_back::{Delegated, LEVEL_STALL, LEVEL_WRITE_BACK, QueuedMutation, WriteBack};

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
    /// A mount waits for notices about what the leader has answered to its incarnation, for at most
    /// [`crate::limits::NOTICE_POLL_MS`]. Answer: [`Response::Notices`]. Masters know it from [`LEVEL_LOCKS`] on.
    Watch {
        /// How long the mount keeps an answer, in milliseconds.
        cache_ms: u64,
    },
    /// Does what [`Self::CommandFor`] does, but the command is refused with [`crate::ErrorCode::NotDirectory`] where it would
    /// follow a symlink. A file that may replace another replaces a symlink itself. Needs [`LEVEL_WITHOUT_SYMLINKS`].
    CommandWithoutSymlinks(Box<UserCommand>),
    /// Does the same for the commands of [`Self::CommandsFor`].
    CommandsWithoutSymlinks(Vec<UserCommand>),
    /// Asks the leader how much data fits into files with these replicas and chunks. Answer: [`Response::Capacity`]. Masters know
    /// it from [`LEVEL_CAPACITY`] on.
    Capacity(Defaults),
    /// A client tells the leader that a read or write keeps failing. Answer: [`Response::Done`]. Masters know it from
    /// [`LEVEL_FAILURE_REPORTS`] on.
    ReportFailure(FailureReport),
    /// A chunkserver compares its copy of the revoked keys with the leader's. Needs [`LEVEL_REVOCATIONS`]. Answer: see
    /// [`RevocationReport`].
    Revocations(RevocationReport),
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
            Self::CommandsFor(commands) | Self::CommandsWithoutSymlinks(commands) => commands.as_slice(),
            Self::CommandWithoutSymlinks(command) => std::slice::from_ref(&**command),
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
