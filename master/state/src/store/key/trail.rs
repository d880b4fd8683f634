//! Where an inode has been. This decides who may read its past, and lets a history follow it across renames.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{Author, TrashOrigin};
use gabion_protocol::path::FsPath;
use gabion_protocol::permissions::Guard;
use serde::{Deserialize, Serialize};

/// The part of an inode that only renamed, removed, replaced and touched ones have.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Trail {
    /// The first and the last few paths from which it was renamed, the oldest first.
    pub former_names: Vec<FormerPlace>,
    /// The place that it has left.
    pub last_place: Option<LastPlace>,
    /// When a directory, symlink or special file was created, if its modification time no longer tells that.
    pub created_ms: Option<i64>,
    /// When a directory, symlink or special file has been in the trash, the oldest time first.
    pub absences: Vec<Absence>,
    /// The last such inodes that have moved from this directory to another one while it was versioned, each with the time. The first is
    /// [`super::Parent::NOWHERE`] if some were forgotten.
    pub departed: Vec<(Ino, i64)>,
    /// For an old version that is a copy, the file that has lived on, and how many names that had.
    pub copied: Option<(Ino, u16)>,
    /// The last few hard links that it has lost while it had others, the oldest first.
    pub former_links: Vec<FormerPlace>,
}

/// A time that an inode has spent in the trash. Both ends are on the leader's clock, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// When it was removed.
    pub removed_ms: i64,
    /// When it came back.
    pub returned_ms: i64,
    /// Whether this stands for several absences, between which the inode has had a name.
    pub is_merged: bool,
}

/// A place that an inode has left by a rename.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPlace {
    /// The path.
    pub path: FsPath,
    /// The revision of the rename.
    pub until: u64,
    /// The time of the rename on the leader's clock, in milliseconds since 1970.
    pub until_ms: i64,
    /// The directory, which may have had other paths before. It is [`super::Parent::NOWHERE`] if renames before this one were forgotten.
    pub directory: Ino,
}

/// The last place of an inode that has lost its name, or has become an old version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPlace {
    /// The directory.
    pub directory: Ino,
    /// The name in it.
    pub name: String,
    /// The file that has lived on, if this inode is a copy of its earlier content.
    pub original: Option<Ino>,
    /// The directories above it that were not open to everybody, from the bottom up. `None` if that was not recorded.
    pub closed: Option<Vec<(Ino, Guard)>>,
    /// For an old version, when it became one and who caused that. The trash has its own record.
    pub archived: Option<(i64, Option<Author>)>,
    /// For an old version, how it was removed, replaced or truncated to nothing. `None` if it has become old in another way.
    pub loss: Option<Box<TrashOrigin>>,
    /// For a copy, the closed directories that were above the hard links of its original.
    pub linked: Vec<(Ino, Guard)>,
}

/// The last permissions and the last place of a deleted inode. This is stored only in history, for as long as a snapshot has the inode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastState {
    /// Its permissions.
    pub guard: Guard,
    /// Its directory and its name there, if they are known.
    pub place: Option<(Ino, String)>,
}

/// A file or directory that has had a name, at which a snapshot or the trash has an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastHolder {
    /// Its inode.
    pub ino: Ino,
    /// Its state when it was removed from there; `None` if it has lived on under another name.
    pub removed: Option<LastState>,
}

/// A file or directory that has left a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// When it left.
    pub at: super::Revision,
    /// The file or directory.
    pub holder: LastHolder,
    /// Whether it is a directory.
    pub is_directory: bool,
    /// Its state when it left, or when the next holder did.
    pub seen: LastState,
}

/// The files or directories that have left a name, from the oldest one on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holders {
    /// The last few, and earlier ones that are closed.
    pub departures: Vec<Departure>,
    /// When the last closed one left that did not fit.
    pub dropped: Option<super::Revision>,
}

impl super::Value for Holders {}
