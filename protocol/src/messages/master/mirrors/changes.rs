//! The changes between two snapshots, as a source reports them and as a target applies them.
//!
//! All paths begin at the mirror's directory. Changes come in depth-first order, each directory before its entries.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::messages::master::{Attributes, FileTime, Located, RangeChanges, ServerAccess, SpecialFile, VersionState};
use crate::path::FsPath;

/// A position among the changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The last entry that was handled. If it is a directory, its entries come next.
    pub path: FsPath,
    /// The offset at which the content of that file continues, unless it is complete.
    pub offset: Option<u64>,
}

/// A page of changes. It may be empty although more follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePage {
    /// The changes.
    pub changes: Vec<TreeChange>,
    /// Where the next page begins; `None` after the last one.
    pub next: Option<Cursor>,
    /// How to reach chunkservers that the changes name.
    pub servers: Vec<ServerAccess>,
}

/// A change at one path. A file with many extents takes several.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeChange {
    /// The path.
    pub path: FsPath,
    /// The change of the entry; `None` if this continues a file.
    pub entry: Option<EntryChange>,
    /// The change of the content.
    pub content: Option<ContentChange>,
}

/// A change of a directory entry, and of the attributes of its inode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryChange {
    /// The inode that the name leads to afterwards.
    pub placement: Placement,
    /// Its attributes, if they are new or have changed.
    pub node: Option<Box<Node>>,
}

/// The inode that a name leads to after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Placement {
    /// No inode.
    Removed,
    /// The same inode as before.
    Kept,
    /// A new inode.
    New(NodeKind),
    /// The new inode that an earlier change has created at this path.
    LinkToNew(FsPath),
    /// The inode that had this path in the first snapshot.
    LinkToOld(FsPath),
    /// The inode that had this path in the first snapshot, and loses that name.
    Moved(FsPath),
}

/// The kind of a new inode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeKind {
    /// A directory.
    Directory,
    /// A regular file.
    File,
    /// A FIFO, socket or device.
    Special(SpecialFile),
    /// A symlink with this target.
    Symlink(String),
}

/// The attributes of an inode that a mirror copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The permission bits.
    pub mode: u32,
    /// The modification time.
    pub modified: FileTime,
    /// The access time, if one is stored.
    pub accessed: Option<FileTime>,
    /// When a directory last gained or lost an entry, unless its modification time was set since.
    pub entries_modified: Option<FileTime>,
    /// The owner, the group, and the extended attributes that are not hidden.
    pub attributes: Attributes,
    /// The settings of a versioned directory, or the number and lock of a version.
    pub versions: Option<VersionState>,
}

/// The ranges that differ in a part of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentChange {
    /// A path of the file in the first snapshot, unless it is new.
    pub former: Option<FsPath>,
    /// The ranges, in ascending order.
    pub spans: Vec<Span>,
    /// What follows them.
    pub end: ContentEnd,
    /// The first extents to read, if any span has data. With feature level 6, this is also set in the first change of a file whose
    /// number of replicas is new or has changed, because its entry has that number.
    pub located: Option<Box<Located>>,
}

/// A range of a file that differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The offset of the first byte.
    pub offset: u64,
    /// The number of bytes.
    pub length: u64,
    /// Whether the range has become a hole.
    pub is_hole: bool,
}

/// What follows a part of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentEnd {
    /// The file continues at this offset.
    Continues(u64),
    /// The file is complete.
    Complete {
        /// Its length.
        length: u64,
        /// Its checksum, if the source knows it.
        crc: Option<u32>,
        /// The generation of a new file. The S3 gateway trusts a stored ETag only for the generation that it was made for.
        generation: Option<u32>,
    },
}

impl ContentEnd {
    /// Returns the offset for a [`Cursor`].
    #[must_use]
    pub fn next_offset(self) -> Option<u64> {
        match self {
            Self::Continues(offset) => Some(offset),
            Self::Complete { .. } => None,
        }
    }
}

/// How a target stores a file. The client chooses this for a new file, because it writes the chunks before the file exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewFile {
    /// A reserved inode number.
    pub ino: Ino,
    /// The number of replicas.
    pub replicas: u8,
    /// The chunk size.
    pub chunk_bytes: u64,
}

/// A [`TreeChange`], or a part of it, whose data has reached the target's chunkservers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The path.
    pub path: FsPath,
    /// The change of the entry; `None` if this continues a file.
    pub entry: Option<EntryChange>,
    /// Set if the entry is a new regular file. With feature level 6, it can also give an existing file another number of replicas.
    pub new_file: Option<NewFile>,
    /// The ranges to write, and what follows them.
    pub content: Option<(RangeChanges, ContentEnd)>,
}

/// A [`TreeChange`] of a rollback. It needs no data, because the target's base still has the content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reversal {
    /// The path.
    pub path: FsPath,
    /// The change of the entry; `None` if this continues a file.
    pub entry: Option<EntryChange>,
    /// Whether the file gets the content that the base has at this path.
    pub has_content: bool,
}

impl From<TreeChange> for Reversal {
    fn from(TreeChange { path, entry, content }: TreeChange) -> Self {
        let has_content = content.is_some();
        Self {
            path,
            entry,
            has_content,
        }
    }
}
