//! What is known of replicas besides their chunk: by chunkserver, by need, of damage, moves and unknown ones.

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId, StateTime};
use serde::{Deserialize, Serialize};

/// A replica that is being written or is live.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaEntry {
    /// Its number.
    pub number: ReplicaNumber,
    /// Whether it holds the whole chunk already.
    pub live: bool,
}

/// How many replicas a degraded chunk should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanting {
    /// Replicas wanted.
    pub wanted: u8,
}

/// How many replicas a chunk has and wants. Replicas on lost servers count as live here, because their rows stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excess {
    /// Number of live replicas.
    pub live: u8,
    /// Replicas wanted.
    pub wanted: u8,
}

/// A report that a replica is damaged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// The number of the replica.
    pub number: ReplicaNumber,
    /// Whether the replica's own server found the damage. Otherwise only a client or another server has reported it.
    pub confirmed: bool,
    /// What was found, in words; at most [`crate::features::replication::servers::DAMAGE_TEXT_BYTES_MAX`] bytes.
    pub what: String,
}

/// A move: the target replica takes the place of the source replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The chunkserver that gives its replica up.
    pub from: ServerId,
    /// The number of the replica that is dropped.
    pub source_replica: ReplicaNumber,
    /// The chunkserver that gets a replica instead.
    pub to: ServerId,
    /// The number of the new replica.
    pub target_replica: ReplicaNumber,
}

/// The state of an unknown replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unknown {
    /// It is kept, at least until a state time.
    Kept {
        /// The earliest state time at which it may be dropped.
        until: StateTime,
    },
    /// Its server is ordered to remove it: there is a [`super::DroppingKey`] row too.
    Dropping,
}

/// Summary of a chunkserver's unknown replicas. Without any there is no row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnknownStats {
    /// Number of its [`Unknown`] rows.
    pub unknown: u64,
    /// Whether so many replicas were unknown at once that none is removed and no other is quarantined, until an
    /// operator accepts it.
    pub stopped: bool,
    /// Whether an operator has accepted it: until the last of the unknown replicas is gone, no limit applies.
    pub accepted: bool,
    /// State time before which none of them is due, except for those after `walked`.
    pub next: StateTime,
    /// The last replica that the walk over those that are due has checked; `None` if no walk is in progress.
    pub walked: Option<(ChunkId, ReplicaNumber)>,
}
