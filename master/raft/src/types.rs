//! The types that Raft is instantiated with, and the errors that this module returns to others.
//!
//! Nothing of openraft leaves `raft/`: its types are no format (disk and wire have their own, see [`crate::log::codec`] and
//! [`crate::network::wire`]) and no interface (callers see [`ProposeError`]). So a new version of openraft is a code change in
//! one module, never a migration of data.

use bytes::Bytes;
use openraft::impls::leader_id_adv::LeaderId;
use serde::{Deserialize, Serialize};

use gabion_protocol::MasterId;
use gabion_state::{LogAt, Reply};

/// An encoded command. Raft never decodes it, so it is encoded only once, by the code that proposes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("command of {} bytes", _0.len())]
pub struct LoggedCommand(pub Bytes);

/// The addresses of a master **[format]**: the log stores them with each membership.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, derive_more::Display)]
#[display("raft {raft_address}, clients {client_address}")]
pub struct MasterNode {
    /// `host:port` to which other masters connect.
    pub raft_address: String,
    /// `host:port` to which clients and chunkservers connect.
    pub client_address: String,
}

openraft::declare_raft_types!(
    /// The types of the masters' Raft group. A leader id is (term, node), so that two candidates of one term cannot
    /// block each other.
    pub TypeConfig:
        D = LoggedCommand,
        R = Reply,
        NodeId = u64,
        Node = MasterNode,
);

/// A term and the leader elected in it.
pub(crate) type CommittedLeader = LeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<CommittedLeader>;
pub(crate) type Vote = openraft::impls::Vote<LeaderId<u64, u64>>;
pub(crate) type Payload = openraft::EntryPayload<LoggedCommand, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeader, Payload>;
pub(crate) type Membership = openraft::Membership<u64, MasterNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeader, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeader, Membership>;
pub(crate) type Snapshot<D> = openraft::Snapshot<CommittedLeader, Membership, D>;

/// Builds the log id of the entry at `index`, written by the leader `node` of `term`.
pub fn log_id(term: u64, node: u64, index: u64) -> LogId {
    LogId {
        leader_id: LeaderId { term, node_id: node },
        index,
    }
}

/// Returns the log id `id` in the state machine's terms.
pub(crate) fn log_at(id: LogId) -> LogAt {
    LogAt {
        index: id.index,
        term: id.leader_id.term,
        leader: MasterId(id.leader_id.node_id),
    }
}

/// The leader as far as this master knows: its id and its addresses.
pub type KnownLeader = (u64, MasterNode);

/// Why a command was not carried out, or may not have been; the variants differ in what the caller should do.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// This master does not lead: send the command to the leader. It was certainly not logged.
    #[error("this master is not the leader in term {term}; {}", describe_leader(leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<KnownLeader>,
        /// The latest term that this master knows.
        term: u64,
    },
    /// The masters cannot take the command at the moment: send it again in 10–50 ms. It was certainly not logged.
    #[error("the masters cannot accept this command at the moment: {0}; try again")]
    RetrySoon(String),
    /// The command is larger than a log entry may be: split it.
    #[error("the command is {bytes} bytes long, which exceeds the limit of {max}; split it into smaller commands")]
    TooLarge {
        /// Size of the command in bytes.
        bytes: usize,
        /// Largest size of a command in bytes.
        max: usize,
    },
    /// The command is in doubt, it may or may not be carried out: send it again under the same request id.
    #[error("the outcome of the command is unknown: {0}; retry it with the same request id")]
    OutcomeUnknown(String),
    /// Raft has stopped on this master: its process must end.
    #[error("raft has stopped on this master: {0}; check the master's log and restart it")]
    Fatal(String),
}

impl ProposeError {
    /// Returns the error for a command that was not logged because those before it do not finish.
    #[must_use]
    pub fn earlier_commands_wait() -> Self {
        Self::RetrySoon("earlier commands are still waiting for a majority of the masters".to_owned())
    }
}

fn describe_leader(leader: &Option<KnownLeader>) -> String {
    match leader {
        Some((id, node)) => format!("the leader is master {id} at {}", node.client_address),
        None => "no leader is known; try again shortly".to_owned(),
    }
}
