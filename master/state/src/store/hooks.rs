//! The points at which features take part in a change to the namespace or to a file.
//!
//! The core never calls a feature directly. It calls these functions, and `features/wiring.rs` says what each one does.

use std::fmt::Debug;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::AttributeChange;
use gabion_protocol::path::FsPath;

use super::key::{Attributes, Inode};
use super::rows::RowsError;
use super::tx::{ApplyError, Tx};

/// The range that a write replaces if it empties the file first, as `O_TRUNC` does.
pub(crate) const WHOLE_FILE: (u64, u64) = (0, u64::MAX);

/// The calls from the core to the features. Any error ends the command.
pub(crate) trait Hooks: Debug + Sync {
    /// Refuses the command if a feature forbids `intent`.
    fn may_change(&self, tx: &Tx<'_>, intent: Intent<'_>) -> Result<(), ApplyError>;

    /// Runs before `inode` gets a name in a directory. The caller stores the inode.
    fn named(&self, tx: &mut Tx<'_>, name: (Ino, &str), ino: Ino, inode: &mut Inode) -> Result<(), ApplyError>;

    /// Runs after `inode` has lost the name `path`. Returns whether a feature has taken the inode. If not, the caller stores it.
    fn unnamed(
        &self,
        tx: &mut Tx<'_>,
        path: &FsPath,
        ino: Ino,
        inode: &mut Inode,
        why: Departure<'_>,
    ) -> Result<bool, ApplyError>;

    /// Returns whether a feature takes the place of the trash when `ino` is removed from `path`.
    fn replaces_trash(&self, tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<bool, RowsError>;

    /// Runs before any extent of `file` changes, and returns whether a feature has copied the file. `replaced` has the start and
    /// the end of each range that the write overwrites or cuts off.
    fn before_write(&self, tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError>;

    /// Runs before the `new` attributes of an inode are stored, and may change them.
    fn before_attributes(
        &self,
        tx: &mut Tx<'_>,
        edit: AttributeEdit<'_>,
        new: &mut Attributes,
    ) -> Result<(), ApplyError>;
}

/// A change that a feature may forbid before it begins.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Intent<'a> {
    /// An upload or a copy begins at or below this inode.
    BeginWrite(Ino),
    /// The directory `source` moves to a name in another directory.
    MoveDirectory { source: Ino, to: (Ino, &'a str) },
    /// This file gets fewer replicas.
    ReduceReplicas(Ino),
    /// A snapshot of this directory gets a lock.
    LockSnapshot(Ino),
}

/// Why an inode has lost a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure<'a> {
    /// The inode gets another name, or goes to the trash. A plain rename gives the new path.
    Moved(Option<&'a FsPath>),
    /// Another inode gets the name.
    Replaced,
    Removed,
}

/// A command's changes to the attributes of the inode `ino`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AttributeEdit<'a> {
    /// The inode's path. For a new file without a name, it is the path of its directory.
    pub(crate) path: &'a FsPath,
    pub(crate) ino: Ino,
    /// The attributes before the changes.
    pub(crate) old: &'a Attributes,
    pub(crate) changes: &'a [AttributeChange],
}
