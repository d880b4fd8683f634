//! The requests to masters.

use serde::{Deserialize, Serialize};

use super::{
    AddressReport, Admin, AppendBatch, Defaults, DiskReport, FailureReport, Freshness, Heartbeat, InventoryReport,
    LockRequest, Op, ProgramReport, Query, QueryOptions, Registration, RevocationReport, ScrubReport, TrafficReport,
};
use crate::ids::{RequestId, ServerId};

/// A request to a master, answered with `Result<`[`super::Response`]`, WireError>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the state time that a new session id contains, and for the cluster's defaults. Logs nothing. Answer:
    /// [`super::Response::Session`].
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
    /// [`super::Response::Access`].
    Access {
        /// The chunkserver.
        server: ServerId,
    },
    /// Registers a chunkserver with its identity and address, at its start. Answer: [`super::Response::Registered`].
    Register(Registration),
    /// A chunkserver's heartbeat, which also reports the results of orders. Chunkservers send it to all masters; only
    /// the leader gives orders. Answer: [`super::Response::HeartbeatReply`].
    Beat(Heartbeat),
    /// An operator's request. Each [`Admin`] says what it is answered with.
    Admin(Admin),
    /// A chunkserver reports to the leader how far its scrub is, and asks whether to begin a pass. Sent beside its
    /// heartbeats, which are too frequent to carry it. Answer: [`super::Response::ScrubAnswer`].
    ScrubReport(ScrubReport),
    /// A chunkserver reports to the leader which replicas it holds, after each of its heartbeats: as digests of
    /// buckets, and replica by replica for the bucket that the answer before asked for. Answer:
    /// [`super::Response::InventoryAnswer`].
    Inventory(Box<InventoryReport>),
    /// A chunkserver reports the state of its disks to the leader. Answer: [`super::Response::DiskAnswer`] if the leader has
    /// orders for the disks, else [`super::Response::Done`].
    Disks(Box<DiskReport>),
    /// A chunkserver passes on a batch of records that writers append to one file. Answer: [`super::Response::Records`].
    Append(Box<AppendBatch>),
    /// As [`Self::Query`], with options. [`Query::Locate`] is answered with [`super::Response::LocatedFile`], every other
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
    /// or refused by itself, as if it had come alone. Answer: [`super::Response::Answers`]. Masters know it from
    /// [`crate::hello::LEVEL_BATCHES`] on.
    Commands(Vec<SessionCommand>),
    /// A chunkserver tells the leader how much it reads and writes. Answer: [`super::Response::Done`]. Masters of the first release
    /// do not know it.
    Traffic(TrafficReport),
    /// A chunkserver describes its program, once on each connection. Answer: [`super::Response::Done`]. Masters know it from
    /// [`crate::hello::LEVEL_PROGRAMS`] on.
    Program(ProgramReport),
    /// Does what [`Self::OpenSession`] does. Answer: [`super::Response::TimedSession`]. Masters know it from
    /// [`crate::hello::LEVEL_SESSION_LIFETIME`] on.
    OpenTimedSession,
    /// A chunkserver reports its configured addresses to the leader every few seconds. Answer:
    /// [`super::Response::Reachability`]. Masters know it from [`crate::hello::LEVEL_ADDRESSES`] on.
    Addresses(Box<AddressReport>),
    /// Does what [`Self::Command`] does, and names the user for the audit trail. Masters know it from [`super::LEVEL_ACCESS`] on.
    CommandFor {
        /// The user that the client acts for, at most [`crate::limits::AUDIT_USER_BYTES_MAX`] bytes. It decides nothing.
        user: String,
        /// The command.
        command: Box<SessionCommand>,
    },
    /// Does what [`Self::Commands`] does, and names users for the audit trail. Masters know it from [`super::LEVEL_ACCESS`] on.
    CommandsFor(Vec<UserCommand>),
    /// A mount's request about file locks. Masters know it from [`super::LEVEL_LOCKS`] on.
    Locks(LockRequest),
    /// A mount waits for notices about what the leader has answered to its incarnation, for at most
    /// [`crate::limits::NOTICE_POLL_MS`]. Answer: [`super::Response::Notices`]. Masters know it from [`super::LEVEL_LOCKS`] on.
    Watch {
        /// How long the mount keeps an answer, in milliseconds.
        cache_ms: u64,
    },
    /// Does what [`Self::CommandFor`] does, but the command is refused with [`crate::ErrorCode::NotDirectory`] where it would
    /// follow a symlink. A file that may replace another replaces a symlink itself. Needs [`super::LEVEL_WITHOUT_SYMLINKS`].
    CommandWithoutSymlinks(Box<UserCommand>),
    /// Does the same for the commands of [`Self::CommandsFor`].
    CommandsWithoutSymlinks(Vec<UserCommand>),
    /// Asks the leader how much data fits into files with these replicas and chunks. Answer: [`super::Response::Capacity`]. Masters know
    /// it from [`super::LEVEL_CAPACITY`] on.
    Capacity(Defaults),
    /// A client tells the leader that a read or write keeps failing. Answer: [`super::Response::Done`]. Masters know it from
    /// [`super::LEVEL_FAILURE_REPORTS`] on.
    ReportFailure(FailureReport),
    /// A chunkserver compares its copy of the revoked keys with the leader's. Needs [`super::LEVEL_REVOCATIONS`]. Answer: see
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
