//! What a mount leaves for its successor, which may be a later release **[format]**.
//!
//! Add records only at the end. Any other change needs a new [`VERSION`], and code that still reads the previous one.

use std::collections::{BTreeMap, BTreeSet};

use gabion_client::{FsPath, Ino, Metadata};
use gabion_protocol::locks::{LockRanges, LockTarget};
use gabion_protocol::{ClusterId, HolderId};
use serde::{Deserialize, Serialize};

/// A process refuses a journal of a later version. Raise it with every change, even a new record.
pub(super) const VERSION: u64 = 1;

/// A bit of [`SavedHandle::flags`] that says that everything written through the handle is stored. Release 0.3.0 ignores it.
pub(crate) const ALL_STORED: i32 = 1 << 30;
/// Marks a handle that continues after `fsync` has reported a loss. Its `close` must still fail.
pub(crate) const REPORTED_LOSS: i32 = 1 << 29;

/// Stands for the users in [`Record::Locked`] if the handle has only shared locks. Release 0.3.0 takes it for a user.
pub(crate) const ONLY_SHARED: u32 = u32::MAX - 1;

/// What stays the same for as long as the connection to the kernel lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) cluster: ClusterId,
    /// The directory and the options that a successor must repeat, as on the command line.
    pub(crate) fixed_options: String,
    pub(crate) root: SavedPlace,
    pub(crate) client_number: [u8; 3],
    pub(crate) has_cluster_locks: bool,
    pub(crate) negotiated: Negotiated,
}

/// The outcome of the kernel's `INIT` request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Negotiated {
    pub(crate) version: (u32, u32),
    pub(crate) capabilities: u64,
}

impl Negotiated {
    /// Returns whether the kernel applies ACLs, and leaves the umask to the mount.
    pub(crate) fn has_acls(self) -> bool {
        const FUSE_POSIX_ACL: u64 = 1 << 20;
        self.capabilities & FUSE_POSIX_ACL != 0
    }
}

/// The base, the path, and the inode and generation that are expected there.
pub(crate) type SavedPlace = (Ino, FsPath, Option<(Ino, u32)>);

/// A change of [`Saved`]. It is written before the kernel gets the answer that depends on it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Record {
    /// Replaces all earlier records.
    All(Box<Saved>),
    /// A handle has been opened, or its [`ALL_STORED`] has changed.
    Opened(u64, Box<SavedHandle>),
    Released(u64),
    /// A directory's handle has been read from a position on.
    Listed(u64, u64, SavedListing),
    ReleasedListing(u64),
    /// Whether the mount keeps a node that has no name.
    Kept(u64, bool),
    /// A node in a snapshot has been looked up. The last field is the counter of node numbers.
    LookedUp(u64, SavedNode, u64),
    /// A node in a snapshot has this many lookups left.
    Forgot(u64, u64),
    Registered(HolderId),
    /// These users answer for an exclusive lock that was taken through a handle.
    Locked(u64, [u32; 2]),
    /// A handle has no lock left.
    Unlocked(u64),
    /// Whether the write-back queue has changes that are not stored.
    Queued(bool),
    /// The mount begins a request that must not be repeated.
    Changing(u64),
    Parked(Box<Parked>),
}

/// The sum of all records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) handles: BTreeMap<u64, SavedHandle>,
    pub(crate) listings: BTreeMap<u64, SavedListing>,
    /// The highest number that any file or directory has had as its handle.
    pub(crate) last_handle: u64,
    pub(crate) kept: BTreeSet<u64>,
    pub(crate) nodes: BTreeMap<u64, SavedNode>,
    pub(crate) issued_nodes: Option<u64>,
    pub(crate) holder: Option<HolderId>,
    /// The handles that may have a lock, with the users of their exclusive locks.
    pub(crate) lockers: BTreeMap<u64, BTreeSet<u32>>,
    pub(crate) has_queue: bool,
    /// The highest id in a [`Record::Changing`].
    pub(crate) last_change: u64,
    /// The same at the last crash. The unanswered changes up to this id may have been applied.
    pub(crate) last_doubtful_change: u64,
    /// `None` unless the process has stopped in order.
    pub(crate) parked: Option<Parked>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedHandle {
    pub(crate) node: u64,
    /// The flags of `open`, [`ALL_STORED`] and [`REPORTED_LOSS`]. `O_TRUNC` means that the truncation may not be stored.
    pub(crate) flags: i32,
    pub(crate) user: u32,
    /// The file when it was opened. The masters may no longer find it.
    pub(crate) file: Metadata,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedListing {
    /// The name before each position at which the kernel may continue.
    pub(crate) cursors: BTreeMap<u64, String>,
    pub(crate) is_partial: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedNode {
    pub(crate) place: SavedPlace,
    pub(crate) identity: SavedPlace,
    pub(crate) lookups: u64,
}

/// The state that is true only once all writes are stored, and no request is running.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Parked {
    /// The open files by their nodes.
    pub(crate) files: BTreeMap<u64, ParkedFile>,
    pub(crate) handles: BTreeMap<u64, ParkedHandle>,
    pub(crate) locks: ParkedLocks,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedFile {
    pub(crate) known: Metadata,
    /// The generation of the kernel's pages, unless they or its length may be wrong.
    pub(crate) pages: Option<u32>,
    pub(crate) has_shrunk: bool,
    pub(crate) has_grown: bool,
    pub(crate) is_written: bool,
    pub(crate) losses: u64,
    /// The number of the last loss that included a buffered `O_TRUNC`. Only release 0.3.0 has such losses.
    pub(crate) lost_truncation: u64,
    pub(crate) loss: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedHandle {
    pub(crate) losses_before: u64,
    pub(crate) appends: bool,
    pub(crate) has_edited: bool,
    pub(crate) has_overwritten: bool,
    /// Unused. The previous release reads it.
    pub(crate) is_closed: bool,
    pub(crate) refusal: Option<i32>,
    pub(crate) reported: u64,
    pub(crate) reported_by_sync: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedLocks {
    /// The holder and its counters.
    pub(crate) holder: Option<(HolderId, [u64; 3])>,
    pub(crate) targets: Vec<ParkedTarget>,
    /// The handles that have lost a lock, with the users of their exclusive locks.
    pub(crate) lost: BTreeMap<u64, BTreeSet<u32>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedTarget {
    pub(crate) target: LockTarget,
    /// The masters have granted at least these ranges.
    pub(crate) granted: LockRanges,
    pub(crate) is_shared: bool,
    pub(crate) is_local: bool,
    pub(crate) is_index: bool,
    pub(crate) held: Vec<ParkedLock>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedLock {
    pub(crate) owner: u64,
    pub(crate) handle: u64,
    pub(crate) pid: u32,
    pub(crate) users: [u32; 2],
    pub(crate) ranges: LockRanges,
    /// Whether a descriptor of the handle has been closed, so that its release may be on the way.
    pub(crate) is_closed: bool,
}

impl Saved {
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::All(all) => *self = *all,
            Record::Opened(number, handle) => {
                self.last_handle = self.last_handle.max(number);
                self.handles.insert(number, *handle);
            }
            Record::Released(number) => {
                self.handles.remove(&number);
                self.lockers.remove(&number);
            }
            Record::Listed(number, position, mut listed) => {
                self.last_handle = self.last_handle.max(number);
                let listing = self.listings.entry(number).or_default();
                // If the answer never arrives, the kernel asks for the same position again.
                listed.cursors.extend(listing.cursors.remove_entry(&position));
                *listing = listed;
            }
            Record::ReleasedListing(number) => _ = self.listings.remove(&number),
            Record::Kept(node, true) => _ = self.kept.insert(node),
            Record::Kept(node, false) => _ = self.kept.remove(&node),
            Record::LookedUp(number, node, issued) => {
                self.issued_nodes = Some(issued);
                self.nodes.insert(number, node);
            }
            Record::Forgot(number, 0) => _ = self.nodes.remove(&number),
            Record::Forgot(number, left) => _ = self.nodes.entry(number).and_modify(|node| node.lookups = left),
            Record::Registered(holder) => self.holder = Some(holder),
            Record::Locked(handle, [ONLY_SHARED, ONLY_SHARED]) => _ = self.lockers.insert(handle, BTreeSet::new()),
            Record::Locked(handle, users) => self.lockers.entry(handle).or_default().extend(users),
            Record::Unlocked(handle) => _ = self.lockers.remove(&handle),
            Record::Queued(has_queue) => self.has_queue = has_queue,
            Record::Changing(request) => self.last_change = self.last_change.max(request),
            Record::Parked(parked) => self.parked = Some(*parked),
        }
    }
}
