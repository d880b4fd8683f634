//! The earlier states of a path, from snapshots, the trash and versions.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::keys::Identity;
use crate::messages::master::{Metadata, SnapshotAfter, VersionId};
use crate::path::FsPath;

/// Who has sent a command **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The holder of the key.
    pub key: Identity,
    /// The user that the client has claimed to act for.
    pub user: Option<String>,
}

impl std::fmt::Display for Author {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.user {
            Some(user) => write!(f, "{user} via {}", self.key.id),
            None => f.write_str(&self.key.id),
        }
    }
}

/// A path that an inode has left by a rename **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerName {
    /// The path.
    pub path: FsPath,
    /// The revision of the rename. Whatever left the path later belongs to another file.
    pub until: u64,
}

/// Another name under which the history of a path continues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lead {
    /// The path as it was then. No symlink in it is followed.
    pub path: FsPath,
    /// The revision up to which it counts.
    pub until: u64,
    /// A directory on that path. What another directory has held at the same path does not count.
    pub directory: Ino,
    /// How many names of the path have led to that directory.
    pub depth: usize,
    /// Whether it is the path of the history before a directory was renamed. Otherwise it is another name of a file.
    pub is_own: bool,
}

/// Where an earlier state is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Store {
    /// In a snapshot.
    Snapshot {
        /// The directory to which the snapshot belongs.
        directory: FsPath,
        /// The name of the snapshot.
        name: String,
    },
    /// In the trash, under this number.
    Trash(Ino),
    /// Inside the directory that is in the trash under this number.
    TrashedDirectory(Ino),
    /// As an old version.
    Version(VersionId),
}

/// Why an earlier state was kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryEvent {
    /// Somebody has taken a snapshot.
    Snapshot,
    /// A schedule has taken a snapshot.
    Scheduled,
    /// The entry was removed.
    Removed,
    /// Another file or other content has taken its place.
    Replaced,
    /// The file has moved to another path.
    Renamed,
}

/// An earlier state of a file, directory or symlink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierState {
    /// Where it is kept.
    pub store: Store,
    /// The path that it had. Snapshots and versions move with their directory, which therefore counts with its present path.
    pub path: FsPath,
    /// The path of this state relative to that of the history. It is empty unless that is a directory.
    pub below: Vec<String>,
    /// The inode whose state it is.
    pub file: Ino,
    /// Whether that inode has the path of the history now.
    pub is_present_file: bool,
    /// Whether that inode has ended under the searched name.
    pub has_ended: bool,
    /// Why it was kept.
    pub event: HistoryEvent,
    /// The time of that event, in milliseconds since 1970.
    pub time_ms: i64,
    /// The revision of that event.
    pub revision: u64,
    /// Who caused that event, if this was recorded.
    pub by: Option<Author>,
    /// The entry, with its ACLs and a [`Metadata::past`] that covers all directories above it.
    pub metadata: Metadata,
}

/// A position in a history. The parts follow each other in this order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryPart {
    /// The snapshots after this one. They are searched by name, and for the inode that has the path now.
    Snapshots(Option<SnapshotAfter>),
    /// The directories in the trash that were above the path.
    TrashedDirectories,
    /// The entries of the trash from the path and from below it, after this path and this [removal](crate::messages::master::TrashId::removed).
    Trash(Option<(FsPath, u64)>),
    /// The old versions at the path, or those of the files below it.
    Versions {
        /// Whether the files below the path are meant.
        is_below: bool,
        /// Where to continue if there are versioned directories below the path.
        directory: Option<FsPath>,
        /// The position of the last version on the previous page.
        after: Option<String>,
        /// Whether that version is a delete marker.
        is_after_marker: bool,
    },
    /// The versioned directories at or below the path that have old versions, after this one. No other part leads here.
    VersionedDirectories(Option<FsPath>),
    /// The path that this inode had at this time, in milliseconds since 1970. It may be in the trash. Versions move with their versioned
    /// directory, so the one at or above the path of the history counts with its present path. No other part leads here.
    PathAt(Ino, i64),
    /// The inodes that the directory at the path has had, as far as its working grants know them. There are none unless it has such
    /// grants. No other part leads here.
    GrantedInodes,
    /// The inodes of the S3 bucket at the path: the present one, and the earlier ones that the trash has. No other part leads here.
    BucketInodes,
    /// The files after this one that were renamed from the path, and then removed. This part follows [`Self::TrashedDirectories`].
    Renamed(Ino),
}

/// Where an inode was at a time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathThen {
    /// It did not exist, or the key may not read its path.
    #[default]
    Absent,
    /// It had this path.
    Known(FsPath),
    /// It existed, but its path is not known any more.
    Forgotten,
}

/// A page of a history. It may be empty although more follow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    /// The states, in no particular order.
    pub states: Vec<EarlierState>,
    /// The other names of what is at the path or has ended there, and of the directories above it.
    pub former_names: Vec<Lead>,
    /// Where the next page begins, if there is one.
    pub next: Option<HistoryPart>,
    /// The answer to [`HistoryPart::VersionedDirectories`].
    pub versioned_directories: Vec<FsPath>,
    /// The answer to [`HistoryPart::PathAt`].
    pub path_then: PathThen,
    /// With that answer, the directories, symlinks and special files that have moved out of the inode since. The number 0 stands for
    /// those that are forgotten.
    pub departed: Vec<Ino>,
    /// The answer to [`HistoryPart::GrantedInodes`] and to [`HistoryPart::BucketInodes`].
    pub granted_inodes: BTreeSet<Ino>,
}
