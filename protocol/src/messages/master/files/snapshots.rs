//! Snapshots: the content of a directory as it was at one time.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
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

/// A page of snapshots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPage {
    /// The snapshots. Those of one directory are next to each other, in the order of their names.
    pub snapshots: Vec<SnapshotInfo>,
    /// Whether more snapshots follow the last.
    pub more: bool,
}
