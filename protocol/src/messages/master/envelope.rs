//! The envelope, in which every request to a master travels **[format]**.
//!
//! To let a request, a query, a command or a reply carry something new, add a field to its struct here. The module
//! `messages::fields` explains how to choose the tag.

use std::borrow::Borrow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    AddressReport, Admin, AppendBatch, Defaults, DiskReport, FailureReport, Freshness, Heartbeat, InventoryReport,
    LeaseCursor, LeaseEvents, LeaseRequest, LockRequest, ProgramReport, Query, Registration, RevocationReport,
    ScrubReport, SessionCommand, SubscriptionId, TrafficReport,
};
use crate::hello::LEVEL_MAX;
use crate::ids::{Ino, ServerId};
use crate::messages::fields::tagged_fields;
use crate::paths::Observation;
use crate::previous::requests::Request;

tagged_fields! {
    /// The optional fields of any request.
    pub struct RequestFields skips OddTags {
        /// Asks for the members of the cluster in the reply.
        1 => wants_members: bool,
        /// Acknowledges events about the sender's leases, and asks for the later ones in the reply.
        5 => lease_cursor: Option<LeaseCursor>,
        /// An answer to [`Admin::Nonce`]. Of all requests with this nonce, only one runs. Once the leader has changed, they fail
        /// with [`crate::ErrorCode::Fenced`].
        7 => nonce: Option<u64>,
        /// The cluster's feature level as the sender knows it, if the sender supports a higher one.
        9 => known_level: Option<u32>,
        /// Asks for the leader's time in the reply.
        11 => wants_time: bool,
    }
}

tagged_fields! {
    /// The optional fields of a query.
    pub struct QueryFields skips OddTags {
        /// The inode at which the query's path begins; the root if `None`.
        ///
        /// If no path leads to that inode any more, the answer is [`crate::ErrorCode::NotFound`]. With the path `/`,
        /// [`Query::Locate`] reads the inode itself, even if it is in the trash.
        2 => base: Option<Ino>,
        /// Asks for the true state of located replicas. Otherwise those behind a bad network path are marked as unhealthy, so
        /// that the sender reads them last.
        3 => ignores_paths: bool,
        /// Asks for leases on the directories that a [`Query::Metadata`] reads. The answer may then be `Response::Leased`.
        7 => lease: Option<SubscriptionId>,
        /// The details that [`Query::Status`] adds. If any are selected, the answer is `Response::DetailedStatus`.
        9 => parts: super::OverviewParts,
    }
}

tagged_fields! {
    /// The optional fields of a command. The leader logs them unchanged.
    pub struct CommandFields skips Nothing {
        /// Refuses the command with [`crate::ErrorCode::NotDirectory`] if it would follow a symlink. A file that may replace
        /// another one then replaces the symlink itself.
        2 => no_symlinks: bool,
        /// Reserves the files that the command keeps open for the sender's [client](crate::ids::SessionId::client). Changes by any
        /// other client then fail as they do for every removed file.
        4 => claims: bool,
        /// Stores modes and attributes exactly as the command has them, and lets new entries inherit nothing.
        6 => verbatim: bool,
        /// The sender's umask, if it is not [`crate::permissions::USUAL_UMASK`]. It applies to copies, to missing parent directories, and
        /// to entries for which no mode was chosen.
        8 => umask: Option<u32>,
        /// The program behind each mutation, for the trash. The last one also stands for all further mutations.
        10 => actors: Vec<super::Actor>,
        /// Keeps what the command replaces or truncates out of the trash, as far as the key may bypass that.
        12 => bypasses_trash: bool,
    }
}

tagged_fields! {
    /// The optional fields of a reply. A field with an even tag may only be sent if the request has asked for it.
    pub struct ReplyFields skips OddTags {
        /// The client addresses of the cluster's masters.
        1 => members: Vec<String>,
        /// The cluster's feature level, if it is above [`RequestFields::known_level`].
        3 => level: Option<u32>,
        /// The events that the receiver must apply to its leases before it uses the answer.
        4 => lease_events: Option<Box<LeaseEvents>>,
        /// The time on the leader's wall clock, in microseconds since 1970. Followers leave it out.
        5 => time_us: Option<u64>,
    }
}

impl CommandFields {
    /// Returns the feature level that the cluster must have before these fields are logged; `None` if the previous release knows them.
    #[must_use]
    pub fn level(&self) -> Option<u32> {
        (self.umask.is_some() || !self.actors.is_empty() || self.bypasses_trash).then_some(LEVEL_MAX)
    }
}

/// A request to a master. A sender can lend its call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope<C = Call> {
    /// What the master is asked to do.
    pub call: C,
    /// The optional fields.
    pub fields: RequestFields,
}

impl<C: Borrow<Call>> Envelope<C> {
    /// Returns a request without optional fields. Its reply has none either, so it arrives as a plain answer.
    #[must_use]
    pub fn new(call: C) -> Self {
        let fields = RequestFields::default();
        Self { call, fields }
    }
}

/// The number with which every envelope begins.
const ENVELOPE_TAG: u32 = 21;

impl<C: Borrow<Call>> Serialize for Envelope<C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let call: &Call = self.call.borrow();
        (ENVELOPE_TAG, call, &self.fields).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Envelope {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Request::deserialize(deserializer).map(Self::from)
    }
}

/// What a master is asked to do. Append only, and give each new variant a row in [`Call::rules`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Asks for the state time that a new session id contains, and for the cluster's defaults. Logs nothing. Answer:
    /// `Response::TimedSession`.
    OpenSession,
    /// Changes the namespace, exactly once however often it is sent. Answer: see each [`super::Op`].
    Command(CommandCall),
    /// Several commands that allocate no chunks, at most [`crate::limits::REPLY_SLOTS`]. Each one succeeds or fails as if it had
    /// come alone. Answer: `Response::Answers`.
    Commands(Vec<CommandCall>),
    /// Reads the masters' state. Answer: see each [`Query`].
    Query {
        /// What to read.
        query: Query,
        /// How fresh the answer must be.
        freshness: Freshness,
        /// The optional fields.
        fields: QueryFields,
    },
    /// Asks how to reach a chunkserver. Answer: `Response::Access`.
    Access {
        /// The chunkserver.
        server: ServerId,
    },
    /// An operator's request. Answer: see each [`Admin`].
    Admin(Admin),
    /// A chunkserver's request.
    Chunkserver(ChunkserverCall),
    /// A mount's request about file locks. Answer: see each [`LockRequest`].
    Locks(LockRequest),
    /// A [`Self::Poll`] for notices, as 0.4.0 may send it. Answer: `Response::Notices`.
    Watch {
        /// How long the mount keeps an answer, in milliseconds.
        cache_ms: u64,
    },
    /// Asks how much data fits into files with these replicas and chunks. Answer: `Response::Capacity`.
    Capacity(Defaults),
    /// Tells the leader that a read or write keeps failing. Answer: `Response::Done`.
    ReportFailure(FailureReport),
    /// Tells the leader about the sender's bad network paths. Answer: `Response::Done`.
    ReportPaths(Vec<Observation>),
    /// A request about the encryption of disks. Answer: see each [`super::EncryptionCall`].
    Encryption(super::EncryptionCall),
    /// A mount's request about its leases on directories. Answer: see each [`LeaseRequest`].
    Leases(LeaseRequest),
    /// A request about storage classes. Answer: `Response::Storage`.
    Storage(super::StorageCall),
    /// Waits for news for a mount. Answer: `Response::Polled`.
    Poll(super::Poll),
    /// Asks for the key of a person whom the sender signs in. Answer: `Response::IssuedKey`.
    SignIn(super::SignIn),
    /// Reports the sender's wall clock, and asks for the leader's. Answer: `Response::Clock`.
    Clock {
        /// The sender's time, in milliseconds since 1970.
        wall_ms: i64,
    },
    /// Asks whom the name of a console user is pinned to, and may report news about them. Answer: `Response::Pin`.
    Pin(Box<super::PinCall>),
}

impl Call {
    /// Returns a query without optional fields.
    #[must_use]
    pub fn query(query: Query, freshness: Freshness) -> Self {
        let fields = QueryFields::default();
        Self::Query {
            query,
            freshness,
            fields,
        }
    }

    /// Returns the commands that this call carries.
    #[must_use]
    pub fn commands(&self) -> &[CommandCall] {
        match self {
            Self::Command(command) => std::slice::from_ref(command),
            Self::Commands(commands) => commands,
            _ => &[],
        }
    }
}

impl From<SessionCommand> for Call {
    fn from(command: SessionCommand) -> Self {
        Self::Command(command.into())
    }
}

/// A command with everything that travels beside it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandCall {
    /// The command.
    pub command: SessionCommand,
    /// The user that the client acts for, at most [`crate::limits::AUDIT_USER_BYTES_MAX`] bytes. Only the audit trail uses it.
    pub user: Option<String>,
    /// The optional fields.
    pub fields: CommandFields,
}

impl From<SessionCommand> for CommandCall {
    fn from(command: SessionCommand) -> Self {
        let (user, fields) = (None, CommandFields::default());
        Self { command, user, fields }
    }
}

/// What a chunkserver asks of a master. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChunkserverCall {
    /// Registers the chunkserver when it starts. Answer: `Response::Registered`.
    Register(Registration),
    /// A heartbeat, which also reports the results of orders. It goes to all masters, but only the leader gives orders. Answer:
    /// `Response::HeartbeatReply`.
    Beat(Heartbeat),
    /// Reports the progress of the scrub, and asks whether to begin a pass. Answer: `Response::ScrubAnswer`.
    ScrubReport(ScrubReport),
    /// Reports the stored replicas as digests of buckets, and lists the bucket that the previous answer asked for. Answer:
    /// `Response::InventoryAnswer`.
    Inventory(Box<InventoryReport>),
    /// Reports the state of the disks. Answer: `Response::DiskAnswer` if the leader has orders for them, else `Response::Done`.
    Disks(Box<DiskReport>),
    /// Forwards a batch of records that writers append to one file. Answer: `Response::Records`.
    Append(Box<AppendBatch>),
    /// Reports how much the chunkserver reads and writes. Answer: `Response::Done`.
    Traffic(TrafficReport),
    /// Describes the chunkserver's program, once on each connection. Answer: `Response::Done`.
    Program(ProgramReport),
    /// Reports the configured addresses. Answer: `Response::Reachability`.
    Addresses(Box<AddressReport>),
    /// Compares the chunkserver's copy of the revoked keys with the leader's. Answer: see [`RevocationReport`].
    Revocations(RevocationReport),
    /// Asks how many chunks need repair. Answer: `Response::DegradedChunks`.
    CountDegraded {
        /// The count must have begun at most this many milliseconds ago.
        within_ms: u64,
    },
    /// Reports how fast the disks are. Answer: `Response::AvoidedDisks`.
    DiskSpeeds(super::DiskSpeedReport),
    /// Names the chunkserver's machine and disks, once on each connection. Answer: `Response::Done`.
    Hardware(super::HardwareReport),
}
