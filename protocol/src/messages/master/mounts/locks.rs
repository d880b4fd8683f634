//! File locks across machines, and their holders.
//!
//! The masters know mounts, not processes. A mount registers as a *holder*, and is granted ranges of files. It then shares
//! those ranges out among its own processes. `docs/design/locks.md` explains the protocol.

use serde::{Deserialize, Serialize};

use crate::ids::{HolderId, Ino};
use crate::keys::Identity;
use crate::locks::{LockRange, LockRanges, LockTarget};

/// The first sequence number in a session of a holder. The masters can thus tell that a command needs a holder, even if a
/// restore has made them forget its session. No other session lasts for so many commands.
pub const HOLDER_SEQUENCE_FIRST: u64 = 1 << 48;

/// A client's command about its holder **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderCommand {
    /// Registers a holder for the sender's key. Answer: `Response::Holder`.
    Open {
        /// Tells operators which process this is, in at most [`crate::limits::HOLDER_DESCRIPTION_BYTES_MAX`] bytes.
        description: String,
    },
    /// Binds the session to a holder. Once that holder has ended, the masters refuse every new command of the session. The
    /// session's numbers must begin at [`HOLDER_SEQUENCE_FIRST`]. Answer: `Response::Done`.
    Join(HolderId),
    /// Ends a holder, and releases its locks. Answer: `Response::Done`.
    Close(HolderId),
}

/// A request about locks. It needs no session, because repeating it does no harm. If it names a holder that has ended, or that
/// belongs to another key, it fails with [`crate::ErrorCode::HolderEnded`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockRequest {
    /// Asks where the locks of new mounts should apply. Answer: `Response::LockScope`.
    Scope,
    /// The older form of a [`super::channel::HolderPoll`]. Answer: `Response::Recalls`.
    Listen {
        /// The holder.
        holder: HolderId,
        /// Whether the leader waits for a recall, for at most [`crate::limits::LOCK_POLL_MS`].
        waits: bool,
    },
    /// Replaces a holder's grant. Answer: `Response::LockGranted`.
    Change(GrantChange),
    /// Asks what keeps a holder from being granted a range, and recalls the grants that are in the way. Answer:
    /// `Response::LockConflict`.
    Probe(LockProbe),
    /// Confirms that a holder has reduced its grant to the ranges that it really has locked. Answer: `Response::Done`.
    Recalled {
        /// The holder.
        holder: HolderId,
        /// The recall, as the holder has received it.
        recall: Recall,
    },
}

/// The new grant of a holder on one target **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantChange {
    /// The holder.
    pub holder: HolderId,
    /// The file and the class.
    pub target: LockTarget,
    /// Grows with each change that the holder sends, so that a delayed change cannot undo a later one.
    pub version: u64,
    /// All ranges of the grant, at most [`crate::limits::LOCK_RANGES_MAX`]. Without any, the grant is returned.
    pub ranges: LockRanges,
}

/// A question about a range that a holder wants to lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockProbe {
    /// The holder.
    pub holder: HolderId,
    /// The file and the class.
    pub target: LockTarget,
    /// The range.
    pub range: LockRange,
    /// Whether the holder waits in line for the range. The leader then answers when it is the holder's turn, or reports a
    /// conflict after [`crate::limits::LOCK_POLL_MS`]. Otherwise it reports a conflict once another holder has confirmed it.
    pub waits: bool,
}

/// Asks a holder to give up the parts of a grant that it does not use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recall {
    /// The file and the class.
    pub target: LockTarget,
    /// The version of the grant that the leader has seen.
    pub version: u64,
    /// The leader's term.
    pub term: u64,
    /// Counts the recalls in that term.
    pub number: u64,
}

/// What other clients need of a holder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recalls {
    /// The grants to reduce.
    pub locks: Vec<Recall>,
    /// The delegated directories to return.
    pub directories: Vec<Ino>,
}

/// An operator's request about holders. The answer is `Response::Holders`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HolderRequest {
    /// Lists at most [`crate::limits::HOLDERS_PAGE`] holders in the order of their ids.
    List {
        /// If set, only the holders that have a grant on this file are listed.
        file: Option<Ino>,
        /// The last holder of the previous page.
        after: Option<HolderId>,
    },
    /// Ends a holder, and lists it as it was before.
    Evict {
        /// The holder.
        holder: HolderId,
        /// Whether to end it. Otherwise it is only listed.
        apply: bool,
    },
}

/// A holder as operators see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderInfo {
    /// Its id.
    pub id: HolderId,
    /// The key that it belongs to.
    pub key: Identity,
    /// The client's own description of its process. The masters cannot verify it.
    pub description: String,
    /// When it registered, in milliseconds since 1970.
    pub opened_ms: i64,
    /// The number of its grants.
    pub grants: u64,
    /// Milliseconds since the leader last heard from it, not counting any time before that leader's election.
    pub silent_ms: u64,
    /// The number of directories that are delegated to it.
    pub delegations: u64,
}
