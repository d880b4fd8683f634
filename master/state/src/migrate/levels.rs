//! The rules that the feature levels up to 5 have added **[format]**.
//!
//! A leader raises an older cluster to level 5 before it logs anything else. A branch that depends on [`Tx::predates`] is therefore
//! reached only while an old log is replayed. No table of commands is needed, because no leader has ever logged a command above the
//! level of its cluster.

use crate::store::key::{self, LevelKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// The level of the first release. The first command of a cluster stores it in every release, and the second one raises it.
pub(crate) const LEVEL_FIRST: u32 = 1;

/// A rule that has changed the outcome of commands which already existed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Added {
    /// Inodes and directories store the time of their last change.
    ChangeTimes,
    /// A replica on a retired chunkserver does not count when another replica is dropped.
    RetiredServers,
    /// An unlinked file is kept for its readers.
    UnlinkedReaders,
    /// The masters record the directory that each upload goes to.
    UploadTargets,
    /// Keys can be confined, so the masters remember the paths of unlinked inodes.
    Access,
    /// Overwritten files are marked for compaction.
    Gather,
    /// A file's generation wraps around instead of stopping at its maximum.
    GenerationWrap,
    /// Inodes count the bytes in their holes.
    HoleCounts,
    /// High sequence numbers are reserved for the holders of locks.
    Locks,
    /// Files have hard links, and directories count their subdirectories.
    Posix,
    /// An open file stays open when it is moved to the trash.
    AtomicCalls,
    /// The name of a hidden attribute is valid.
    HiddenAttributes,
    /// Pins are indexed by directory, and the leader prunes history outside the log.
    Schedules,
    /// A restore of the masters suspends all client keys, and invalidates earlier tokens.
    Suspension,
    /// A snapshot can be removed while the queue of a mount is stalled.
    DelegatedSnapshots,
    /// The directory of an S3 key that ends in a slash can be locked.
    FolderLocks,
    /// Mirrors keep what a rollback removes, separate outside links, and remember the paths of their directories.
    MirrorRecovery,
    /// A versioned directory allows hard links, long names and the renaming of trees.
    OrdinaryVersions,
    /// Files have POSIX ACLs, and inherit permissions.
    Permissions,
    /// The disks of a chunkserver whose key is revoked can return under a new name.
    RenamedServers,
    /// An S3 object loses its `Content-Encoding` when it is rewritten in place.
    RewrittenObjects,
    /// A confined key can fill only a part of a table that all keys share.
    SharedTables,
    /// The keys of people who have signed in can have grants.
    SignIn,
    /// The masters keep a long history of the space in use.
    SpaceAccounting,
    /// A mirror's target takes over the source's keys and S3 settings.
    Takeover,
    /// The masters remember removed directories for restores.
    TreeRestores,
    /// An upload can be overwritten, and an append reserves less than a chunk of quota.
    UploadChanges,
}

impl Added {
    /// Returns the first feature level that has the rule.
    pub(crate) fn level(self) -> u32 {
        #[allow(clippy::enum_glob_use, reason = "the table is easier to read")]
        use Added::*;
        match self {
            ChangeTimes | RetiredServers | UnlinkedReaders | UploadTargets => 2,
            Access | Gather | GenerationWrap | HoleCounts | Locks | Posix => 3,
            AtomicCalls | HiddenAttributes | Schedules | Suspension => 4,
            DelegatedSnapshots | FolderLocks | MirrorRecovery | OrdinaryVersions | Permissions | RenamedServers
            | RewrittenObjects | SharedTables | SignIn | SpaceAccounting | Takeover | TreeRestores | UploadChanges => 5,
        }
    }
}

impl Tx<'_> {
    /// Returns whether the command comes from an old log that was written before `rule` existed.
    pub(crate) fn predates(&self, rule: Added) -> bool {
        self.world.level < rule.level()
    }
}

/// As [`Tx::predates`], for code that commands share with queries.
pub(crate) fn predates(rows: &dyn Rows, rule: Added) -> Result<bool, RowsError> {
    Ok(key::get(rows, &LevelKey)?.is_none_or(|stored| stored.level < rule.level()))
}
