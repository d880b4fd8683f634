//! The namespace: what clients ask the masters, how files are stored, and where their bytes are.

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Generation, Ino, ServerId};
use crate::messages::master::{Replica, ServerAccess, TrashAfter, TrashRef};
use crate::path::FsPath;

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
    /// Permission bits of the file.
    pub mode: u32,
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

/// A read of the masters' state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Reads one file, directory or symlink. Answer: `Response::Entry`.
    Stat {
        /// Its path.
        path: FsPath,
    },
    /// Reads a page of a directory, in the order of names. Answer: `Response::Page`.
    List {
        /// The path of the directory.
        path: FsPath,
        /// The name after which the page begins; from the first if `None`.
        after: Option<String>,
        /// The most entries to return; [`crate::limits::LIST_PAGE_MAX`] at most.
        limit: u32,
    },
    /// Reads the extents of a file and the replicas that hold them. Answer: `Response::LocatedFile`.
    Locate {
        /// The path of the file.
        path: FsPath,
        /// The inode that the path must still lead to, so that the pages of an answer fit together; any if `None`.
        ino: Option<Ino>,
        /// Offset in the file of the first byte of interest.
        offset: u64,
        /// The most extents to return; [`crate::limits::GRANT_CHUNKS_MAX`] × 4 at most.
        limit: u32,
        /// The client's session, for which the tokens to read are signed.
        session: crate::ids::SessionId,
    },
    /// Reads the row of a chunk. Answer: `Response::Chunk`.
    Chunk {
        /// The chunk.
        chunk: ChunkId,
    },
    /// Reads the state of the cluster. Answer: `Response::Status`.
    Status,
    /// Reads the state hash of the asked master at a log index, if it has it yet. Answer: `Response::StateHash`.
    StateHash {
        /// The log index that `Admin::MarkHash` was answered with.
        index: u64,
    },
    /// Reads a page of the trash, the entries that expire first in front. Answer: `Response::Trash`.
    Trash {
        /// The entry after which the page begins; from the first if `None`.
        after: Option<TrashAfter>,
        /// The most entries to return; [`crate::limits::LIST_PAGE_MAX`] at most.
        limit: u32,
    },
    /// Reads one entry of the trash. Answer: `Response::TrashEntry`.
    Trashed {
        /// The entry.
        what: TrashRef,
    },
    /// Reads a page of the unhealthy chunks, in the order of ids. Answer: `Response::ChunkPage`.
    Troubled {
        /// The problem that the chunks have.
        trouble: crate::messages::master::ChunkProblem,
        /// The chunk after which the page begins; from the first if `None`.
        after: Option<ChunkId>,
    },
    /// Reads how many replicas repair is making. Answer: `Response::Repairs`.
    Repairs,
    /// Reads owner, group and extended attributes. Answer: `Response::Attributes`.
    Attributes {
        /// The path of the file or directory.
        path: FsPath,
    },
    /// Reads the chunkservers and their admin states. Answer: `Response::Servers`.
    Servers,
    /// Reads what a chunkserver holds and whether the cluster can do without it: a scan of its replicas. Answer:
    /// `Response::ServerPlan`.
    ServerPlan {
        /// The chunkserver.
        server: ServerId,
    },
    /// Reads how full the chunkservers are, and what balance would move between them: a scan of the replicas on full
    /// ones. Answer: `Response::BalancePlan`.
    BalancePlan,
    /// Reads a page of the snapshots of one directory or of all. Answer: `Response::Snapshots`.
    Snapshots {
        /// The path of the directory; all directories if `None`.
        path: Option<FsPath>,
        /// The snapshot after which the page begins; from the first if `None`.
        after: Option<crate::messages::master::SnapshotAfter>,
        /// The most snapshots to return; [`crate::limits::LIST_PAGE_MAX`] at most.
        limit: u32,
    },
    /// Reads the quotas of a directory and of those above it. Answer: `Response::Quota`.
    Quota {
        /// The path of the directory.
        path: FsPath,
    },
    /// Follows every symlink of a path, also one at its end, and returns what is there. Answer: `Response::Resolved`.
    Resolve {
        /// The path to follow.
        path: FsPath,
    },
    /// Reads the state of compaction. Answer: `Response::Merges`.
    Merges,
    /// As [`Self::Resolve`], for a path whose last name need not exist; the directory above it must. Answer:
    /// `Response::Place`.
    Place {
        /// The path to follow.
        path: FsPath,
    },
    /// Reads how much space on chunkservers will be free without any request. Answer: `Response::Reclaimable`.
    Reclaimable,
    /// Reads entries together with their versions and attributes. Answer: see each [`crate::messages::master::MetadataRead`].
    Metadata(crate::messages::master::MetadataQuery),
    /// Lists the files below a directory in the order of their keys. Answer: `Response::Keys`.
    Keys {
        /// The directory at which keys begin.
        path: FsPath,
        /// Which keys are listed.
        keys: crate::messages::master::KeyQuery,
    },
    /// Reads what the key that asks may do. Masters know it from [`crate::Feature::Access`] on. Answer: `Response::Rights`.
    Rights,
    /// Checks that the key that asks has a right on a path, so that a mount can refuse to open a file whose writes would be
    /// denied. Symlinks are followed. Masters know it from [`crate::Feature::Access`] on. Answer: `Response::Done`, or the
    /// denial.
    CheckRight {
        /// The path.
        path: FsPath,
        /// The right.
        right: crate::access::Right,
    },
    /// Reads the stripe of an encoded chunk, with tokens for its shards. A chunkserver may ask only about a stripe in which it
    /// takes part. Masters know it from [`crate::Feature::Erasure`] on. Answer: `Response::Stripe`.
    Stripe {
        /// The encoded chunk, or one of its shards.
        chunk: ChunkId,
    },
    /// Reads how much space erasure coding saves. Masters know it from [`crate::Feature::Erasure`] on. Answer:
    /// `Response::ErasureSavings`.
    ErasureSavings,
    /// As [`Self::ServerPlan`], but the leader examines only some thousands of replicas, and estimates the rest. Masters know
    /// it from [`crate::Feature::LargeFleets`] on. Answer: `Response::ServerEstimate`.
    ServerEstimate {
        /// The chunkserver.
        server: ServerId,
    },
    /// Lists the versions below a directory. Masters know it from [`crate::Feature::Versions`] on. Answer: `Response::Versions`.
    Versions {
        /// The directory at which keys begin.
        path: FsPath,
        /// Which keys are listed.
        keys: crate::messages::master::KeyQuery,
    },
    /// Asks about snapshots and schedules. Masters know it from [`crate::Feature::Schedules`] on. Answer: `Response::AboutSnapshots`.
    AboutSnapshots(super::snapshots::SnapshotQuery),
    /// Reads the ends of mirrors, or their changes. Masters know it from [`crate::Feature::Mirrors`] on. Answer: `Response::Mirror`.
    Mirror(Box<crate::messages::master::mirrors::MirrorQuery>),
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
