//! The trash: removed files and directories that can be restored.

use serde::{Deserialize, Serialize};

use crate::ids::{Ino, StateTime};
use crate::messages::master::Entry;
use crate::path::FsPath;

/// Identifies one removal. A file that was removed, restored and removed again has the same inode, but another removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TrashId {
    /// The inode of the removed file or directory, by which people name it.
    pub ino: Ino,
    /// The log position of the removal.
    pub removed: u64,
}

/// Names an entry of the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrashRef {
    /// The entry with this inode.
    Ino(Ino),
    /// The entry that was removed last from this path.
    Path(FsPath),
    /// What was removed from this path, whether alone or together with a directory above it.
    Within {
        /// The path.
        path: FsPath,
        /// Chooses the first removal from this time on, in milliseconds since 1970. The default is the last removal.
        at_ms: Option<i64>,
    },
}

impl std::fmt::Display for TrashRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ino(ino) => write!(f, "{ino}"),
            Self::Path(path) | Self::Within { path, .. } => write!(f, "{path}"),
        }
    }
}

/// A path from which a directory was removed that the trash remembers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryRemoval {
    /// The path that the directory had.
    pub path: FsPath,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// When it was removed, in milliseconds since 1970.
    pub removed_ms: i64,
}

/// Where removed files are kept, together with the permissions of their directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptIn {
    /// The trash.
    Trash,
    /// The old versions of a versioned directory.
    Versions,
}

/// A file or a whole tree in the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashEntry {
    /// The removal that put it there.
    pub id: TrashId,
    /// The path that it was removed from.
    pub path: FsPath,
    /// The removed file or directory.
    pub entry: Entry,
    /// Time of the removal, milliseconds since 1970 on the leader's wall clock; for people only.
    pub removed_ms: i64,
    /// State time at which it is permanently deleted.
    pub goes: StateTime,
}

/// The last entry of a page of the trash, after which the next page begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashAfter {
    /// State time at which that entry is permanently deleted.
    pub goes: StateTime,
    /// The inode of that entry.
    pub ino: Ino,
}

/// Totals of the whole trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TrashTotals {
    /// Number of removals; a whole tree is one.
    pub entries: u64,
    /// Number of files, those in trees included.
    pub files: u64,
    /// Number of directories, those in trees included.
    pub directories: u64,
    /// Bytes of the files.
    pub bytes: u64,
}

/// A page of the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashPage {
    /// The entries, those that expire first in front.
    pub entries: Vec<TrashEntry>,
    /// Whether more entries follow the last.
    pub more: bool,
    /// State time of the answer: an entry expires after its `goes` less this.
    pub now: StateTime,
    /// How long an entry that is added at this time stays in the trash, milliseconds; 0 if the cluster has no trash.
    pub keep_ms: u64,
    /// Totals of the whole trash. Expired entries count until their reclaim begins.
    pub totals: TrashTotals,
}
