//! Symlinks: the changes that clients ask the masters for.

use serde::{Deserialize, Serialize};

use crate::messages::master::AttributeChange;
use crate::path::FsPath;

/// A change of a symlink itself. All other commands follow the symlink to what it leads to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkChange {
    /// Creates a symlink.
    Make {
        /// The path of the symlink.
        path: FsPath,
        /// The path that it stands for: 1 to [`crate::limits::PATH_BYTES_MAX`] bytes, none of them zero.
        target: String,
        /// Whether a file or another symlink may be replaced.
        replace: bool,
        /// Whether missing directories above it are created.
        parents: bool,
        /// Modification time to show, milliseconds since 1970; the time of the command if `None`.
        modified_ms: Option<i64>,
    },
    /// Changes modification time, owner or group of what is at the path, without following a symlink at its end.
    SetAttributes {
        /// The path of the symlink, file or directory.
        path: FsPath,
        /// The new modification time, milliseconds since 1970; unchanged if `None`.
        modified_ms: Option<i64>,
        /// The new owner, a name or number; empty for none, unchanged if `None`.
        owner: Option<String>,
        /// The new group, a name or number; empty for none, unchanged if `None`.
        group: Option<String>,
    },
    /// Changes the attributes of what is at the path, without following a symlink at its end. Needs feature level 2.
    ChangeAttributes {
        /// The path of the symlink, file or directory.
        path: FsPath,
        /// The change.
        change: AttributeChange,
    },
}
