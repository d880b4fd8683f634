//! One step of a restore.

use super::comparison::Origin;
use crate::{Entry, FsPath, Ino, Metadata};

/// What a step does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Act {
    /// Gives a renamed directory its old path.
    Move,
    /// Moves an entry to the trash, because it is newer or in the way.
    Remove,
    /// Brings back a directory.
    Make,
    /// Brings back a file or symlink.
    Copy,
    /// Gives an existing entry its old attributes.
    Change,
    /// Gives a directory what must wait until it has its entries, or a path one of its versions.
    #[doc(hidden)]
    Finish,
}

/// Another name of the inode that a step brings back.
#[derive(Debug, Clone)]
pub(super) enum Link {
    /// The inode is still in use, unless the restore removes its last name.
    Live(Ino),
    /// Another step puts the inode at this path.
    Restored(FsPath),
}

/// The change of one entry.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Step {
    /// What is done.
    pub act: Act,
    /// The path of the entry.
    pub path: FsPath,
    /// The entry as it will be; `None` if it is removed.
    pub(super) wanted: Option<Box<Metadata>>,
    /// The entry that is removed, replaced, moved or changed.
    pub(super) present: Option<Box<Metadata>>,
    pub(super) origin: Origin,
    /// The entry as its origin has it, if its attributes differ from the wanted ones.
    pub(super) original: Option<Box<Metadata>>,
    pub(super) link: Option<Link>,
    /// Whether it waits for other steps, because they bring back the tree that holds its entry, or work inside the one that it moves.
    pub(super) is_late: bool,
}

impl Step {
    pub(super) fn new(act: Act, path: &FsPath, present: Option<&Metadata>) -> Self {
        let (path, present) = (path.clone(), present.cloned().map(Box::new));
        Self {
            act,
            path,
            wanted: None,
            present,
            origin: Origin::Described,
            original: None,
            link: None,
            is_late: false,
        }
    }

    pub(super) fn rename(from: &FsPath, to: &FsPath, moved: Option<&Metadata>) -> Self {
        Self {
            origin: Origin::Stored(from.clone()),
            ..Self::new(Act::Move, to, moved)
        }
    }

    /// Returns the entry that the step brings back, or else the one that it removes or moves.
    #[must_use]
    pub fn entry(&self) -> Option<&Entry> {
        self.wanted.as_ref().or(self.present.as_ref()).map(|found| &found.entry)
    }

    /// Returns whether the step replaces, removes, renames or changes an entry that exists.
    #[must_use]
    pub fn replaces(&self) -> bool {
        self.present.is_some()
    }

    /// Returns whether the step brings back a directory together with its entries.
    #[must_use]
    pub fn brings_tree(&self) -> bool {
        self.act == Act::Make && matches!(self.origin, Origin::Trash(..))
    }
}
