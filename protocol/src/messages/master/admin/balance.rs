//! Balance: how evenly the chunkservers are filled, and what would be moved to even them out.

use serde::{Deserialize, Serialize};

use crate::ids::ServerId;
use crate::messages::master::ServerInfo;

/// How full the chunkservers are, and which replicas balance would move. Fields in `ppm` are shares of usable space, in
/// millionths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancePlan {
    /// Whether balance moves replicas; an operator may have stopped it.
    pub runs: bool,
    /// The largest distance from the mean that a server may have.
    pub threshold_ppm: u32,
    /// The mean: the bytes that all servers that take part use, as a share of all their space.
    pub mean_ppm: u32,
    /// How full each server is.
    pub servers: Vec<ServerFill>,
    /// The moves that balance would make, by source and target.
    pub moves: Vec<ServerMoves>,
    /// Whether balance would move more than `moves` lists, because the leader did not scan all replicas.
    pub more: bool,
    /// Number of moves in progress.
    pub moving: u64,
    /// Bytes of the moves in progress.
    pub moving_bytes: u64,
}

/// How full a chunkserver is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerFill {
    /// The chunkserver as `Status` shows it.
    pub info: ServerInfo,
    /// Bytes used, including replicas on their way to it and without those that are about to be removed.
    pub bytes_used: u64,
    /// Bytes used as a share of its space, in millionths.
    pub used_ppm: u32,
    /// Why balance moves replicas neither from it nor to it; `None` if it takes part.
    pub excluded_reason: Option<String>,
}

/// Replicas that would be moved from one server to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerMoves {
    /// The server that the replicas leave.
    pub from: ServerId,
    /// The server that gets them.
    pub to: ServerId,
    /// Number of replicas.
    pub copies: u64,
    /// Bytes of the replicas.
    pub bytes: u64,
}
