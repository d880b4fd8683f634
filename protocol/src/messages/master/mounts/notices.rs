//! Notices, with which the leader tells a mount that something in its caches is outdated.
//!
//! No writer waits for a notice, and one may be lost. The cache time therefore remains the guarantee.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;

/// What other clients have changed in the directories that a mount has recently asked about.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    /// The files and directories, at most [`crate::limits::BATCH_ROWS_MAX`].
    pub inodes: Vec<Ino>,
    /// Whether anything else may have changed too, because the leader is new or there were too many changes.
    pub is_incomplete: bool,
}
