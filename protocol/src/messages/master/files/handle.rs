//! The handle of an open file.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::path::FsPath;

/// Names an open file for as long as it is open, even if it or a directory above it is renamed.
///
/// A file is its inode. A file in a snapshot has the same inode as the live one, so it is named by its path below the
/// directory that the snapshot belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileHandle {
    /// The inode at which the query begins.
    pub base: Ino,
    /// The path to query, relative to that inode.
    pub path: FsPath,
}
