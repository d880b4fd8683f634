//! The rows of file locks and their holders **[format]**.

use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::locks::{LockRanges, LockScope};
use serde::{Deserialize, Serialize};

/// The value of `cluster.locks` that the cluster was created with. A cluster that began below feature level 3 has no row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialLockScope(pub LockScope);

/// A mount that takes file locks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHolder {
    /// The key that it belongs to.
    pub key: Identity,
    /// The client's own description of its process.
    pub description: String,
    /// When it registered, in milliseconds since 1970. This is shown to people and decides nothing.
    pub opened_ms: i64,
    /// The number of its grants.
    pub grants: u64,
}

/// The ranges of a file that a holder may lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockGrant {
    /// The version of the change that set the ranges.
    pub version: u64,
    /// The ranges. A stored grant has at least one.
    pub ranges: LockRanges,
}

/// The holder that a session has joined. The row outlives that holder, and is deleted with the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionHolder(pub HolderId);
