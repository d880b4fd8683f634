//! What a caller asks a restore to bring back, and how.

use gabion_protocol::permissions::Account;

use crate::base::options::options;
use crate::versions::VersionId;
use crate::{FsPath, Ino, TrashRef};

/// The state that a restore brings back. Its path need not exist any more.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A file or a tree in a snapshot.
    Snapshot {
        /// The present path, or the one inside the snapshot.
        path: FsPath,
        /// The name of a snapshot of that path, or of the nearest directory above it that has one.
        name: String,
    },
    /// One entry of the trash. If it was replaced or truncated, it changes places with the present file.
    Trash(TrashRef),
    /// What was removed at or below a path. It is merged into the existing directories.
    Removals {
        /// The path.
        path: FsPath,
        /// The removals to undo.
        which: Removals,
    },
    /// One version of a file.
    Version {
        /// The file.
        path: FsPath,
        /// The version. The default is the newest old one.
        id: Option<VersionId>,
    },
    /// A file or a tree in a versioned directory, as it was at a time.
    Versions {
        /// The file or directory.
        path: FsPath,
        /// The time, in milliseconds since 1970.
        at_ms: i64,
    },
}

/// Which removals a restore undoes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removals {
    /// Those of the last operation, such as one `rm -r`.
    Last,
    /// Those of the operation that has removed the entry with this id, which may be a directory above the path.
    With(Ino),
    /// The newest one of each path.
    All,
    /// The first one of each path since this time, in milliseconds since 1970.
    Since(i64),
}

/// Which permissions the restored entries get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Choice {
    /// What both their old and their last permissions allow. The restore is refused if an owner has changed.
    #[default]
    Narrow,
    /// The same, but an entry whose owner has changed keeps the new one.
    KeepOwner,
    /// The same, but an entry whose owner has changed gets the old one back.
    OldOwner,
    /// Exactly the old ones, even if that gives somebody access again.
    Old,
}

options! {
    /// Options for a restore.
    Options {
        /// The path to restore to. The default is the original path.
        to: Option<FsPath>,
        /// Move the entries that a snapshot or a tree of versions does not have to the trash.
        delete: bool,
        /// Let entries from the trash replace what has their paths now. [`Source::Removals`] then undoes replacements too.
        force: bool,
        /// Bring back the missing directories above a [`Source::Trash`]. The other sources always do.
        parents: bool,
        /// Which permissions the entries get.
        permissions: Choice,
        /// Do only what modes and ACLs allow this user. The caller must check that they may read the top of the source.
        account: Option<Account>,
    }
}
