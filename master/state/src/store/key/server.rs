//! Chunkservers: what they registered with, and their admin states.

use gabion_protocol::ids::{ChunkId, Incarnation, ServerId, StateTime};
use gabion_protocol::messages::master;
use serde::{Deserialize, Serialize};

/// A registered chunkserver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its name in its key file.
    pub name: String,
    /// Id of its directory: an empty directory under the same name gets another one.
    pub incarnation: Incarnation,
    /// The highest boot counter that it has registered with. A lower one means an older copy of its directory.
    pub boot: u64,
    /// The address on which it listens, `host:port`.
    pub address: String,
    /// Its rack: chunkservers of one rack may fail together.
    pub rack: String,
    /// Whether another directory has taken its name over; it gets no more data then.
    pub retired: bool,
}

/// The chunkserver that has the name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    /// Its number.
    pub server: ServerId,
}

/// What an operator has decided for a chunkserver, unless it just serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Its replicas are replaced on other servers, then dropped.
    Draining,
    /// Its replicas count although it sends no heartbeats.
    Maintenance {
        /// State time at which the maintenance ends.
        until: StateTime,
    },
    /// It never comes back, and its rows are deleted step by step.
    Removing {
        /// The last chunk that the walk over its replicas has checked; `None` before and after a walk.
        after: Option<ChunkId>,
    },
}

impl From<Condition> for master::AdminState {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Draining => Self::Draining,
            Condition::Maintenance { until } => Self::Maintenance { until },
            Condition::Removing { .. } => Self::Removing,
        }
    }
}
