//! The namespace: its entries, how files are stored, and where their bytes are.

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Generation, Ino, ServerId};
use crate::messages::master::{Replica, ServerAccess};
use crate::path::FsPath;
use crate::permissions::AskedMode;

/// How an upload and the file it becomes are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadOptions {
    /// Replicas of each chunk; the cluster's default if `None`.
    pub replicas: Option<u8>,
    /// Chunk size, bytes; the cluster's default if `None`.
    pub chunk_bytes: Option<u64>,
    /// Whether the commit may replace an existing file.
    pub replace: bool,
    /// Whether missing directories above the file are created.
    pub parents: bool,
    /// The mode of the file.
    pub mode: AskedMode,
    /// Modification time of the file, milliseconds since 1970; the time of the commit if `None`.
    pub modified_ms: Option<i64>,
}

/// A sealed chunk as its writer reports it to the masters. Seals of a file come in file order, without gaps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The chunk.
    pub chunk: ChunkId,
    /// The generation that was sealed.
    pub generation: Generation,
    /// Offset in the file at which the chunk begins.
    pub file_offset: u64,
    /// Length of the chunk, bytes.
    pub length: u64,
    /// CRC-32 of the chunk.
    pub crc: u32,
    /// The chunkservers that acknowledged the seal. The replicas on the others are dropped.
    pub members: Vec<ServerId>,
}

/// A copy of files into one new file, by reference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyFiles {
    /// The paths of the files to copy, at most [`crate::limits::BATCH_ROWS_MAX`]; together they may have
    /// [`crate::limits::COPY_EXTENTS_MAX`] extents.
    pub sources: Vec<FsPath>,
    /// The path of the new file.
    pub to: FsPath,
    /// Whether an existing file may be replaced.
    pub replace: bool,
    /// Whether missing directories above the new file are created.
    pub parents: bool,
    /// Whether the new file gets the modification time of the first source.
    pub keep_time: bool,
}

/// The version of a file's content: two equal ones mean that the content has not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileVersion {
    /// The inode of the file.
    pub ino: Ino,
    /// Counts the changes of the file's content.
    pub generation: u32,
}

impl std::fmt::Display for FileVersion {
    /// Writes inode and generation with a hyphen between them: `4711-2`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.ino.0, self.generation)
    }
}

impl std::str::FromStr for FileVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = text.trim().split_once('-').and_then(|(ino, generation)| {
            let (ino, generation) = (Ino(ino.parse().ok()?), generation.parse().ok()?);
            Some(Self { ino, generation })
        });
        parsed.ok_or("a version consists of two numbers joined by a hyphen, such as 4711-2")
    }
}

/// A chunk granted for writing. The write chain is in the order of `replicas`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkGrant {
    /// The chunk.
    pub chunk: ChunkId,
    /// Its generation.
    pub generation: Generation,
    /// The replicas to write, in the order of the chain.
    pub replicas: Vec<Replica>,
}

/// A range of a file, and the chunk that holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Offset in the file of the first byte.
    pub offset: u64,
    /// Length of the range, bytes.
    pub length: u64,
    /// The chunk that holds the bytes.
    pub chunk: ChunkId,
    /// Offset in the chunk of the first byte.
    pub chunk_offset: u64,
    /// Length of the whole chunk, bytes.
    pub chunk_length: u64,
    /// CRC-32 of the whole chunk, on which the masters have agreed.
    pub chunk_crc: u32,
    /// The chunk's generation.
    pub generation: Generation,
    /// The replicas of the chunk.
    pub replicas: Vec<Replica>,
}

/// Whether a name leads to a file, a directory or a symlink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A file.
    File,
    /// A directory.
    Directory,
    /// A symlink.
    Link {
        /// The path that the symlink stands for: absolute, or relative to the directory that holds the symlink. Nothing
        /// need exist there.
        target: String,
    },
}

/// A file, directory or symlink as `stat` and `list` show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its name in its directory; `/` for the root.
    pub name: String,
    /// Its inode.
    pub ino: Ino,
    /// Whether it is a file, a directory or a symlink.
    pub kind: EntryKind,
    /// Bytes of a file; of all files and symlinks below a directory; of a symlink's target.
    pub length: u64,
    /// CRC-32 of the whole file, 0 for others. An unknown CRC is 0, too: see [`Entry::known_crc`].
    pub crc: u32,
    /// Replicas wanted of each chunk; 0 for all but files.
    pub replicas: u8,
    /// Chunk size, bytes; 0 for all but files.
    pub chunk_bytes: u64,
    /// Number of chunks of a file, or of entries below a directory; 0 for a symlink.
    pub children: u64,
    /// Permission bits.
    pub mode: u32,
    /// Modification time, milliseconds since 1970.
    pub modified_ms: i64,
    /// Whether some chunk was written with fewer replicas than wanted and repair has not made the others yet.
    pub degraded: bool,
}

impl Entry {
    /// Returns the entry of an empty directory without a modification time.
    #[must_use]
    pub fn directory(name: String, ino: Ino, mode: u32) -> Self {
        Self {
            name,
            ino,
            kind: EntryKind::Directory,
            length: 0,
            crc: 0,
            replicas: 0,
            chunk_bytes: 0,
            children: 0,
            mode,
            modified_ms: 0,
            degraded: false,
        }
    }

    /// Returns whether this is a file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        self.kind == EntryKind::File
    }

    /// Returns whether this is a directory.
    #[must_use]
    pub fn is_directory(&self) -> bool {
        self.kind == EntryKind::Directory
    }

    /// Returns the target if this is a symlink.
    #[must_use]
    pub fn target(&self) -> Option<&str> {
        match &self.kind {
            EntryKind::Link { target } => Some(target),
            EntryKind::File | EntryKind::Directory => None,
        }
    }

    /// Returns the CRC-32 of the whole file, if it is known. An overwrite in the middle makes it unknown. A CRC that
    /// happens to be 0 passes for unknown, too, which only costs a comparison.
    #[must_use]
    pub fn known_crc(&self) -> Option<u32> {
        (self.crc != 0 || self.length == 0).then_some(self.crc)
    }
}

/// A page of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// Entries in name order.
    pub entries: Vec<Entry>,
    /// Whether more entries follow the last.
    pub more: bool,
}

/// A file, and the replicas that hold its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Located {
    /// The file.
    pub entry: Entry,
    /// The extents of the file from the one that holds the offset asked for on.
    pub extents: Vec<Extent>,
    /// How to reach the chunkservers of all replicas in `extents`.
    pub servers: Vec<ServerAccess>,
    /// Whether more extents follow the last.
    pub more: bool,
}
