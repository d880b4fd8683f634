//! What a process tells the leader about its network paths **[format]**.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::ServerId;

/// The most paths that one process remembers and reports.
pub const OBSERVATIONS_MAX: usize = 64;
/// How long a fault is believed without new evidence.
pub const OBSERVATION_LIFETIME: Duration = Duration::from_secs(20);

/// The far end of a path. The near end is always the process that reports it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Remote {
    /// A chunkserver.
    Chunkserver(ServerId),
    /// A master, by the address that was dialed.
    Master(String),
}

/// What is wrong with a path, from the mildest to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fault {
    /// It has lost an established connection a moment ago, and works again.
    Interrupted,
    /// Its round trip is long.
    Distant,
    /// It loses packets.
    Lossy,
    /// Its bandwidth is low.
    Narrow,
    /// Connections fail, or data does not arrive.
    Broken,
}

/// The state of one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// The far end.
    pub to: Remote,
    /// The fault, or `None` if the path has healed.
    pub fault: Option<Fault>,
    /// How long ago this was observed, in milliseconds.
    pub age_ms: u32,
}
