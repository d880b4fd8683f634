//! The one request that a mount keeps waiting at the leader.
//! `docs/design/channel.md` explains it.

use serde::{Deserialize, Serialize};

use super::leases::{LeaseCursor, LeaseEvents};
use super::locks::Recalls;
use super::notices::Notices;
use crate::ids::HolderId;
use crate::messages::Answer;
use crate::messages::fields::tagged_fields;

tagged_fields! {
    /// Names the topics that a mount wants to hear about. The leader answers as soon as any of them has news.
    pub struct Poll skips OddTags {
        /// How long the leader may wait for news. It never waits longer than [`crate::limits::NOTICE_POLL_MS`].
        1 => wait_ms: u64,
        /// Renews the leases on directories, and subscribes the process first if necessary.
        2 => leases: Option<LeasePoll>,
        /// Asks which of the earlier answers to this process are outdated.
        4 => notices: Option<NoticePoll>,
        /// Tells the leader that a holder is alive, and asks for its recalls.
        6 => holder: Option<HolderPoll>,
    }
}

tagged_fields! {
    /// Has a result for each topic of a [`Poll`]. One topic can fail while the others succeed.
    pub struct PollAnswer skips OddTags {
        /// The result of renewing the leases.
        2 => leases: Option<Answer<LeaseRenewal>>,
        /// The inodes that other clients have changed.
        4 => notices: Option<Answer<Delivery<Notices>>>,
        /// Success promises that the holder is not evicted for its silence within [`crate::limits::HOLDER_SILENCE_MS`] after it sent
        /// the poll.
        6 => holder: Option<Answer<HolderNews>>,
    }
}

/// The part of a [`Poll`] about leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeasePoll {
    /// The events that the process has applied.
    pub cursor: Option<LeaseCursor>,
}

/// The part of a [`Poll`] about notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticePoll {
    /// How long the mount keeps an answer, in milliseconds.
    pub cache_ms: u64,
    /// Acknowledges the previous notices.
    pub receipt: Receipt,
}

/// The part of a [`Poll`] about locks and delegations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderPoll {
    /// The holder.
    pub id: HolderId,
    /// Acknowledges the previous recalls.
    pub receipt: Receipt,
}

/// The answer to a [`LeasePoll`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRenewal {
    /// The events that the process has not acknowledged.
    pub events: LeaseEvents,
    /// Whether the leases were extended. If not, the process must acknowledge the events first.
    pub is_renewed: bool,
}

/// The answer to a [`HolderPoll`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderNews {
    /// The locks and directories that other clients need.
    pub recalls: Delivery<Recalls>,
    /// Whether the holder has neither a grant nor a delegation. It may then poll slowly.
    pub holds_nothing: bool,
}

/// A message that the leader repeats in every answer until a poll acknowledges it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery<T> {
    /// The message.
    pub content: T,
    /// The value to send with the next poll.
    pub receipt: Receipt,
}

/// Says which [`Delivery`] a mount has received.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    /// There is nothing to acknowledge.
    #[default]
    None,
    /// The delivery with this id has arrived.
    Id(u64),
    /// Any earlier delivery counts as received. This stands in for the separate polls of 0.4.0, which carry no receipt.
    Any,
}
