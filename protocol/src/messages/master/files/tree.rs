//! Copies of whole directories by reference.

use serde::{Deserialize, Serialize};

use crate::ids::{Ino, UploadGeneration};
use crate::messages::master::Entry;
use crate::path::FsPath;

/// A step of a directory's copy. The copy is built without a name, from what the directory held when the copy began,
/// and becomes visible as a whole with its last step. It has a lease, which is renewed and given up like an upload's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TreeCopy {
    /// Begins a copy, and copies nothing yet.
    Begin {
        /// The path of the directory to copy; it may be in a snapshot.
        source: FsPath,
        /// The path that the copy gets, at which nothing may exist.
        to: FsPath,
        /// Whether missing directories above it are created.
        parents: bool,
        /// Whether the copies get the modification times of the originals.
        keep_times: bool,
    },
    /// Continues a copy.
    GoOn {
        /// The inode of the copy.
        copy: Ino,
        /// The generation of the copy's owner.
        generation: UploadGeneration,
        /// The most entries to copy in this step, at most [`crate::limits::BATCH_ROWS_MAX`].
        limit: u32,
    },
}

/// The progress of a directory's copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeProgress {
    /// The inode of the copy.
    pub copy: Ino,
    /// The generation of the copy's owner.
    pub generation: UploadGeneration,
    /// Number of files copied.
    pub files: u64,
    /// Number of directories copied, the top one not counted.
    pub directories: u64,
    /// Bytes of the copied files.
    pub bytes: u64,
    /// Number of files to copy in all.
    pub files_total: u64,
    /// Number of directories to copy in all.
    pub directories_total: u64,
    /// Bytes to copy in all.
    pub bytes_total: u64,
    /// The copy as it became visible; `None` while steps are left.
    pub entry: Option<Entry>,
}
