//! Snapshots: the content of a directory as it was at one time.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::messages::master::mirrors::Displacement;
use crate::messages::master::{Entry, ScheduleInfo, ScheduleRule};
use crate::path::FsPath;

/// A snapshot of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotInfo {
    /// The path of its directory.
    pub directory: FsPath,
    /// The inode of its directory.
    pub root: Ino,
    /// The name of the snapshot.
    pub name: String,
    /// The log position that it shows: it contains every change up to there.
    pub moment: u64,
    /// Time of its creation, milliseconds since 1970 on the leader's wall clock; for people only.
    pub created_ms: i64,
    /// Number of files in it.
    pub files: u64,
    /// Number of directories in it, its own directory not counted.
    pub directories: u64,
    /// Bytes of the files.
    pub bytes: u64,
}

/// The last snapshot of a page, after which the next page begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotAfter {
    /// The inode of the snapshot's directory.
    pub root: Ino,
    /// The name of the snapshot.
    pub name: String,
}

impl From<&SnapshotInfo> for SnapshotAfter {
    fn from(last: &SnapshotInfo) -> Self {
        let (root, name) = (last.root, last.name.clone());
        Self { root, name }
    }
}

/// A page of snapshots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPage {
    /// The snapshots. Those of one directory are next to each other, in the order of their names.
    pub snapshots: Vec<SnapshotInfo>,
    /// Whether more snapshots follow the last.
    pub more: bool,
}

/// A snapshot with its dates, in milliseconds since 1970. They include any delay that an outage of the masters has caused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotDetails {
    /// The snapshot.
    pub info: SnapshotInfo,
    /// When it expires, if a schedule has taken it. The newest such snapshot of a directory is kept even after that.
    pub expires_ms: Option<i64>,
    /// When its lock ends, if it is locked now.
    pub locked_until_ms: Option<i64>,
}

/// When the lock of a snapshot ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockEnd {
    /// After this many milliseconds.
    AfterMs(u64),
    /// At this time, in milliseconds since 1970.
    AtMs(i64),
}

/// A change to how the snapshots of a directory are kept. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotChange {
    /// Replaces the schedule, or removes it if there are no rules. Only operators may set or change a locked rule.
    Schedule(Vec<ScheduleRule>),
    /// Locks a snapshot, or extends its lock. For operators only.
    Lock {
        /// The name of the snapshot.
        name: String,
        /// When the lock ends.
        end: LockEnd,
    },
}

/// A query about snapshots. It gets the [`SnapshotAnswer`] of the same name. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotQuery {
    /// Lists snapshots with their dates.
    Details {
        /// The directory, or `None` for all directories.
        path: Option<FsPath>,
        /// The snapshot after which the page begins.
        after: Option<SnapshotAfter>,
    },
    /// Lists schedules.
    Schedules {
        /// The directory, or `None` for all directories.
        path: Option<FsPath>,
        /// The directory after which the page begins.
        after: Option<Ino>,
    },
    /// Compares the entries of two directories. Either one may be in a snapshot.
    Diff {
        /// The first directory.
        older: FsPath,
        /// The second directory.
        newer: FsPath,
        /// The name after which the page begins.
        after: Option<String>,
    },
    /// Lists the schedules that no longer cover the path of their directory.
    Displaced,
}

/// The answer to a [`SnapshotQuery`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotAnswer {
    /// A page of snapshots.
    Details {
        /// The snapshots, in the same order as in a [`SnapshotPage`].
        snapshots: Vec<SnapshotDetails>,
        /// Whether more follow.
        more: bool,
    },
    /// A page of schedules.
    Schedules {
        /// The schedules, in the order of their directories' inode numbers.
        schedules: Vec<ScheduleInfo>,
        /// Whether more follow.
        more: bool,
    },
    /// A page of a comparison.
    Diff(DiffPage),
    /// The displaced schedules, as far as they fit a message.
    Displaced(Vec<Displacement>),
}

/// The entries that may differ between two directories. All other entries are equal, and so is everything below them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiffPage {
    /// The older and the newer entry for each name, in name order. A page can be empty even if it is not the last one.
    pub entries: Vec<(Option<Entry>, Option<Entry>)>,
    /// The name after which the next page begins, or `None` if this is the last one.
    pub next: Option<String>,
}
