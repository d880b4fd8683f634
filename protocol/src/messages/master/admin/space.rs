//! Operators' questions about the use of space.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Ino, StateTime};
use crate::messages::master::QuotaUse;
use crate::path::FsPath;

/// A question about space. It gets the [`SpaceAnswer`] of the same name. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpaceRequest {
    /// Lists quotas with their use.
    Quotas {
        /// The directory after which the page begins.
        after: Option<Ino>,
    },
    /// Asks what fills the disks. The leader starts a new count if the last one is old.
    Breakdown,
    /// Continues the search for the chunks that removing some snapshots would free.
    Removal {
        /// The directory and the name of each snapshot.
        snapshots: Vec<(FsPath, String)>,
        /// The revision from the previous answer. It is `None` in the first request.
        revision: Option<u64>,
        /// The cursor of the previous step. It is empty in the first request.
        cursor: RemovalCursor,
    },
    /// Asks how much space was in use on earlier days.
    History,
    /// Asks how much space a tree takes. The leader starts a new count if the last one for this path is old.
    Tree(FsPath),
}

/// The answer to a [`SpaceRequest`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpaceAnswer {
    /// A page of quotas. It can be empty even if it is not the last one.
    Quotas {
        /// The quotas, in the order of their directories' inode numbers.
        quotas: Vec<DirectoryQuota>,
        /// The directory after which the next page begins, or `None` if this is the last one.
        next: Option<Ino>,
    },
    /// What fills the disks.
    Breakdown {
        /// The result of the last count, if this master has finished one.
        last: Option<SpaceBreakdown>,
        /// Whether a count is in progress.
        is_counting: bool,
    },
    /// A step of the search.
    Removal {
        /// The revision whose state the leader holds for the search.
        revision: u64,
        /// What the step has found.
        step: RemovalStep,
    },
    /// The bytes in use on all chunkservers, once a day, the oldest first.
    History(Vec<(StateTime, u64)>),
    /// How much space a tree takes.
    Tree {
        /// The result of the last count, if this master has finished one.
        last: Option<TreeSpace>,
        /// Whether a count is in progress.
        is_counting: bool,
    },
}

/// A directory that has a quota.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryQuota {
    /// The directory.
    pub directory: Ino,
    /// Its path.
    pub path: String,
    /// Its limits, and what counts against them.
    pub usage: QuotaUse,
}

/// What filled the disks at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceBreakdown {
    /// That moment, in milliseconds since 1970.
    pub counted_at_ms: i64,
    /// Whether all chunks were examined. Otherwise the parts are estimated from a sample.
    pub is_exact: bool,
    /// The parts of the space in use.
    pub parts: SpaceParts,
    /// How full the quotas were.
    pub quotas: QuotaCounts,
}

/// The bytes in use on the chunkservers that are not lost, including all replicas and parity. A chunk that belongs to several parts
/// counts only once. Scripts rely on the names of the fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceParts {
    /// The chunks of files that have a path.
    pub files: u64,
    /// The further chunks of old versions.
    pub versions: u64,
    /// The further chunks of files in the trash.
    pub trash: u64,
    /// The chunks that only snapshots keep.
    pub snapshots: u64,
    /// The replicas that will be deleted without further action.
    pub garbage: u64,
    /// The chunks of unfinished uploads and of deleted files that are still open, unless a file with a path shares them.
    pub open: u64,
    /// The rest: the disks' reserves, checksums, indexes, and the data of other programs.
    pub other: u64,
}

impl SpaceParts {
    /// Returns each part with its name.
    #[must_use]
    pub fn named(&self) -> [(&'static str, u64); 7] {
        [
            ("files", self.files),
            ("versions", self.versions),
            ("trash", self.trash),
            ("snapshots", self.snapshots),
            ("garbage", self.garbage),
            ("open", self.open),
            ("other", self.other),
        ]
    }

    /// Returns the sum of all parts.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.named()
            .iter()
            .fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }
}

/// The disk space that a tree took at one moment. A chunk that it shares with files elsewhere counts in full.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeSpace {
    /// That moment, in milliseconds since 1970.
    pub counted_at_ms: i64,
    /// Whether all chunks were examined. Otherwise the parts are estimated from a sample.
    pub is_exact: bool,
    /// The parts for the whole tree.
    pub total: TreeParts,
    /// The names and parts of the largest subdirectories, including removed ones, the largest first. A chunk that several of them
    /// share counts for only one.
    pub directories: Vec<(String, TreeParts)>,
}

/// Those of the [`SpaceParts`] that belong to a path. Scripts rely on the names of the fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeParts {
    /// The chunks of the present files.
    pub files: u64,
    /// The further chunks of their old versions.
    pub versions: u64,
    /// The further chunks of the files that have gone from here to the trash.
    pub trash: u64,
    /// The further chunks that snapshots show here.
    pub snapshots: u64,
}

impl TreeParts {
    /// Returns the sum of all parts.
    #[must_use]
    pub fn sum(&self) -> u64 {
        let parts = [self.files, self.versions, self.trash, self.snapshots];
        parts.into_iter().fold(0, u64::saturating_add)
    }
}

/// The numbers of directories with a quota, by the use of their tighter limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaCounts {
    /// Those that use less than 90 %.
    pub ok: u64,
    /// Those that use 90 % or more, but less than 99 %.
    pub nearly_full: u64,
    /// Those that use 99 % or more. Writes that do not fit are refused, so a quota is rarely used up to the last byte.
    pub full: u64,
}

/// The ranges of the masters' rows that a search has yet to scan.
pub type RemovalCursor = Vec<(Vec<u8>, Vec<u8>)>;

/// A step of the search for the chunks that removing some snapshots would free. [`FreedSpace`] adds the steps up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalStep {
    /// The chunks that would lose references.
    pub chunks: Vec<ReleasedChunk>,
    /// Where the next step begins. It is empty after the last one.
    pub cursor: RemovalCursor,
}

/// A chunk that would lose some of its references.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedChunk {
    /// The chunk.
    pub chunk: ChunkId,
    /// The bytes of its replicas and shards.
    pub bytes: u64,
    /// The number of all its references.
    pub references: u64,
    /// How many references this step has found that would go.
    pub released: u64,
    /// Whether the snapshots keep one of those. Otherwise they go even without the removal.
    pub is_pinned: bool,
}

/// The sum of some [`RemovalStep`]s.
#[derive(Debug, Default)]
pub struct FreedSpace {
    bytes: u64,
    /// The chunks that still have other references, with the sums of the steps so far.
    shared: BTreeMap<ChunkId, (u64, bool)>,
}

impl FreedSpace {
    /// Adds a step, and returns its cursor.
    pub fn add(&mut self, step: RemovalStep) -> RemovalCursor {
        for found in step.chunks {
            let (earlier, was_pinned) = self.shared.remove(&found.chunk).unwrap_or_default();
            let (released, is_pinned) = (earlier.saturating_add(found.released), was_pinned || found.is_pinned);
            if released < found.references {
                self.shared.insert(found.chunk, (released, is_pinned));
            } else if is_pinned {
                self.bytes = self.bytes.saturating_add(found.bytes);
            }
        }
        step.cursor
    }

    /// Returns the bytes that the removal would free.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}
