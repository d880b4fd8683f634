//! The metrics of a master's Raft, for operators, taken from what openraft publishes.

use std::collections::BTreeMap;

use crate::types::MasterNode;

/// The state of Raft on one master.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    /// Id of this master.
    pub id: u64,
    /// The current term.
    pub term: u64,
    /// `leader`, `candidate`, `follower`, `learner` or `stopped`.
    pub role: &'static str,
    /// The term's leader, if known.
    pub leader: Option<u64>,
    /// Index of the last log entry.
    pub last_log: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last log entry that the newest snapshot covers.
    pub snapshot: u64,
    /// Index of the last entry removed from the log.
    pub purged: u64,
    /// Index up to which each other member's log is known to match the leader's; only on the leader.
    pub matched: BTreeMap<u64, u64>,
    /// Voting members.
    pub voters: BTreeMap<u64, MasterNode>,
    /// Members that do not vote.
    pub learners: BTreeMap<u64, MasterNode>,
    /// Bytes of state rows on disk.
    pub state_bytes: u64,
    /// Why a peer refuses this master's directory, if one does: the master must be replaced under a new id.
    pub refused: Option<String>,
}
