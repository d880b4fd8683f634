//! The last restore, and the last backup.

use std::collections::BTreeSet;

use gabion_protocol::ids::{ServerId, StateTime, Timeline};
use serde::{Deserialize, Serialize};

/// The last restore. A cluster that was never restored has no row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// When it was made, in milliseconds since 1970.
    pub restored_ms: i64,
    /// The time of the newest change that it is known to contain; `None` if it began with an empty state.
    pub state_of_ms: Option<i64>,
    /// Whether an operator still has to finish it. No chunk is deleted until then.
    pub is_open: bool,
    /// The first chunkserver number that the restored state had not issued. A server with this or a higher number may have
    /// joined after the backup, so a missing row does not mean that it was removed.
    pub first_unknown_server: ServerId,
    /// The servers with such a number that were removed.
    pub removed_servers: BTreeSet<ServerId>,
}

/// The last backup. A cluster that was never backed up has no row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The state time at which it was complete.
    pub at: StateTime,
}

/// The timeline for which tokens and tickets are signed. Only a restore at feature level 4 or higher writes this row, so raising
/// the level of a cluster that was restored earlier does not replace its tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTimeline(pub Timeline);
