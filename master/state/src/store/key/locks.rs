//! The rows of holders, and of their file locks and delegations **[format]**.

use std::collections::BTreeSet;
use std::ops::Range;

use gabion_protocol::ids::{HolderId, Incarnation, Ino};
use gabion_protocol::keys::Identity;
use gabion_protocol::locks::{LockRanges, LockScope};
use serde::{Deserialize, Serialize};

/// The value of `cluster.locks` that the cluster was created with. A cluster that began below feature level 3 has no row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialLockScope(pub LockScope);

/// A mount that takes file locks or delegations.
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
    /// The state of its write-back.
    pub write_back: WriteBackState,
}

impl LockHolder {
    /// Returns whether the holder would lose nothing if it ended.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.grants == 0 && self.write_back.delegations == 0
    }
}

/// What the masters know of a holder's write-back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteBackState {
    /// The number of directories that are delegated to it.
    pub delegations: u64,
    /// The version of its last step.
    pub version: u64,
    /// The number of its queued mutations that have been applied.
    pub stored: u64,
    /// The inode numbers that it has reserved and not used yet.
    pub inodes: Range<u64>,
}

/// Everything that a holder's stalled queue will change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// The delegated directories that the holder has not returned since, even if they have been removed. There is at least one.
    pub roots: BTreeSet<Ino>,
    /// The inodes that the queue changes, renames or removes.
    pub inodes: BTreeSet<Ino>,
    /// The directories whose entries it changes.
    pub directories: BTreeSet<Ino>,
    /// The directories above those.
    pub above: BTreeSet<Ino>,
}

/// The part that a directory has in delegations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delegation {
    /// Everything below the directory is delegated.
    Here {
        /// The holder.
        holder: HolderId,
        /// The incarnation with which the holder's process connects.
        process: Incarnation,
    },
    /// This many directories below it are delegated.
    Below(u64),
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

/// A mount that may hold leases on directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscriber {
    /// The revision at which it has subscribed.
    pub since: super::Revision,
}
