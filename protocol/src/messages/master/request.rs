//! The requests to masters as they are encoded **[format]**.
//!
//! New requests belong in [`Call`]. Masters see the variants here only through [`super::compat`].

use serde::{Deserialize, Serialize};

use super::{
    AddressReport, Admin, AppendBatch, Call, DiskReport, Envelope, Freshness, Heartbeat, InventoryReport, LockRequest,
    Op, ProgramReport, Query, QueryOptions, Registration, RevocationReport, ScrubReport, SessionCommand, TrafficReport,
};
use crate::ids::{RequestId, ServerId};

/// A request to a master, answered with `Result<`[`super::Response`]`, WireError>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the state time that a new session id contains, and for the cluster's defaults. Logs nothing. Answer:
    /// [`super::Response::Session`].
    OpenSession,
    /// See [`Call::Command`].
    Command {
        /// The client's session, and the number of this command in it.
        request: RequestId,
        /// The client has the answers to all commands of its session with a lower sequence number, so that the masters
        /// may delete these replies.
        answered_below: u64,
        /// The change.
        op: Op,
    },
    /// See [`Call::Query`].
    Query {
        /// What to read.
        query: Query,
        /// How fresh the answer must be.
        freshness: Freshness,
    },
    /// See [`Call::Access`].
    Access {
        /// The chunkserver.
        server: ServerId,
    },
    /// See [`super::ChunkserverCall::Register`].
    Register(Registration),
    /// See [`super::ChunkserverCall::Beat`].
    Beat(Heartbeat),
    /// See [`Call::Admin`].
    Admin(Admin),
    /// See [`super::ChunkserverCall::ScrubReport`].
    ScrubReport(ScrubReport),
    /// See [`super::ChunkserverCall::Inventory`].
    Inventory(Box<InventoryReport>),
    /// See [`super::ChunkserverCall::Disks`].
    Disks(Box<DiskReport>),
    /// See [`super::ChunkserverCall::Append`].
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
    /// See [`Call::Commands`].
    Commands(Vec<SessionCommand>),
    /// See [`super::ChunkserverCall::Traffic`].
    Traffic(TrafficReport),
    /// See [`super::ChunkserverCall::Program`].
    Program(ProgramReport),
    /// Does what [`Self::OpenSession`] does. Answer: [`super::Response::TimedSession`]. Masters know it from
    /// [`crate::Feature::SessionLifetime`] on.
    OpenTimedSession,
    /// See [`super::ChunkserverCall::Addresses`].
    Addresses(Box<AddressReport>),
    /// Does what [`Self::Command`] does, and names the user for the audit trail. Masters know it from [`crate::Feature::Access`] on.
    CommandFor {
        /// The user that the client acts for, at most [`crate::limits::AUDIT_USER_BYTES_MAX`] bytes. It decides nothing.
        user: String,
        /// The command.
        command: Box<SessionCommand>,
    },
    /// Does what [`Self::Commands`] does, and names users for the audit trail. Masters know it from [`crate::Feature::Access`] on.
    CommandsFor(Vec<UserCommand>),
    /// See [`Call::Locks`].
    Locks(LockRequest),
    /// See [`Call::Watch`].
    Watch {
        /// How long the mount keeps an answer, in milliseconds.
        cache_ms: u64,
    },
    /// A request in its newest form. Masters know it from [`crate::Feature::Envelope`] on.
    Envelope(Envelope),
    /// See [`super::ChunkserverCall::Revocations`].
    Revocations(RevocationReport),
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
    /// Returns the operations of the commands that this request carries.
    pub fn ops(&self) -> impl Iterator<Item = &Op> {
        let ops: Vec<&Op> = match self {
            Self::Command { op, .. } => vec![op],
            Self::CommandFor { command, .. } => vec![&command.op],
            Self::Commands(commands) => commands.iter().map(|command| &command.op).collect(),
            Self::CommandsFor(commands) => commands.iter().map(|named| &named.command.op).collect(),
            Self::Envelope(envelope) => envelope.call.commands().iter().map(|call| &call.command.op).collect(),
            _ => Vec::new(),
        };
        ops.into_iter()
    }

    /// Returns what a query reads and how fresh its answer must be, for queries with and without options.
    #[must_use]
    pub fn query(&self) -> Option<(&Query, Freshness)> {
        match self {
            Self::Query { query, freshness }
            | Self::QueryWithOptions { query, freshness, .. }
            | Self::Envelope(Envelope {
                call: Call::Query { query, freshness, .. },
                ..
            }) => Some((query, *freshness)),
            _ => None,
        }
    }
}
