//! Leases on directories, under which a mount answers lookups and listings by itself. `docs/design/leases.md` explains the
//! protocol.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::messages::master::{Metadata, MetadataPage};

/// Identifies the leases that one leader has granted to one process, and the events about them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SubscriptionId(pub u64);

/// A position among the events of a subscription. By sending it, a process acknowledges the events before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseCursor {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The number of earlier events.
    pub position: u64,
}

/// A request about all leases of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseRequest {
    /// The older form of a [`super::channel::LeasePoll`]. Answer: `Response::LeaseRenewal`.
    Renew {
        /// The events that the process has applied.
        cursor: Option<LeaseCursor>,
        /// Whether the leader may wait for events, for up to [`crate::limits::LEASE_POLL_MS`].
        waits: bool,
    },
    /// Ends the subscription, whose leases the process no longer uses. Answer: `Response::Done`.
    Leave(SubscriptionId),
}

/// The events that a process has not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseEvents {
    /// The position before the first of `events`.
    pub start: LeaseCursor,
    /// As many events as fit into the message.
    pub events: Vec<LeaseEvent>,
    /// The position after the newest event. The process must not use any lease until it has reached this position.
    pub end: u64,
}

/// A change in a leased directory. Only the process that has made the change can keep its lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseEvent {
    /// The directory.
    pub directory: Ino,
    /// What has happened.
    pub change: LeaseChange,
}

/// What has happened to a leased directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseChange {
    /// The lease has ended.
    Recalled,
    /// The directory is new and empty, and its lease begins.
    Created(Box<Metadata>),
    /// The directory itself has these attributes now.
    Attributes(Box<Metadata>),
    /// This entry is new or has changed.
    Entry(Box<Metadata>),
    /// The entry with this name is gone.
    Removed(String),
}

/// The answer to a query that has asked for leases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leased {
    /// The page of a listing, or the result of a `stat`, which is empty if the name does not exist.
    pub page: MetadataPage,
    /// The directory that the page is from, if it is leased.
    pub directory: Option<Metadata>,
    /// The directories in the page that are leased.
    pub subdirectories: Vec<Ino>,
}
