//! The messages about storage classes.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use crate::classes::{StorageClass, StoragePolicy};
use crate::ids::{ChunkId, Incarnation, Ino, ServerId};
use crate::path::FsPath;

/// A request from a chunkserver or a client. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageCall {
    /// Reports a chunkserver's classes. Answer: [`StorageAnswer::Reported`].
    Report(Box<ClassReport>),
    /// Asks in which class a new replica of a large chunk belongs. Answer: [`StorageAnswer::Class`].
    ClassOf(ChunkId),
    /// Asks which replicas should move between a chunkserver's own disks. Answer: [`StorageAnswer::Moves`].
    NextMoves {
        /// The chunkserver.
        server: ServerId,
        /// The incarnation of its directories.
        incarnation: Incarnation,
        /// The classes in which the replicas of the previous answer are now.
        placed: Vec<(ChunkId, StorageClass)>,
    },
    /// Asks for the space of the whole cluster. Answer: [`StorageAnswer::Space`].
    Space,
}

/// What a chunkserver regularly tells the leader about its classes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassReport {
    /// The chunkserver.
    pub server: ServerId,
    /// The incarnation of its directories.
    pub incarnation: Incarnation,
    /// The space of its healthy disks.
    pub space: SpaceByClass,
    /// The next part of the listing of its SSDs, while one is in progress.
    pub page: Option<SsdPage>,
}

/// All large replicas that a chunkserver has on its SSDs within a range of chunks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SsdPage {
    /// The chunk after which the range begins; `None` on the first page.
    pub after: Option<ChunkId>,
    /// The last chunk of the range; `None` on the last page.
    pub last: Option<ChunkId>,
    /// The chunks.
    pub chunks: Vec<ChunkId>,
}

/// The space of some disks of one class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassSpace {
    /// Their size in bytes. It is 0 if there are no such disks.
    pub bytes_total: u64,
    /// The bytes that are free for chunks.
    pub bytes_free: u64,
    /// The most bytes that large chunks may still take on any one of them.
    pub bytes_room: u64,
}

impl AddAssign for ClassSpace {
    fn add_assign(&mut self, other: Self) {
        self.bytes_total = self.bytes_total.saturating_add(other.bytes_total);
        self.bytes_free = self.bytes_free.saturating_add(other.bytes_free);
        self.bytes_room = self.bytes_room.max(other.bytes_room);
    }
}

/// The space of a chunkserver or a cluster in each class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceByClass {
    /// The space on hard disks.
    pub hdd: ClassSpace,
    /// The space on SSDs.
    pub ssd: ClassSpace,
}

impl SpaceByClass {
    /// Returns the space in `class`.
    #[must_use]
    pub fn of(&self, class: StorageClass) -> ClassSpace {
        match class {
            StorageClass::Hdd => self.hdd,
            StorageClass::Ssd => self.ssd,
        }
    }

    /// Returns whether there are disks of both classes.
    #[must_use]
    pub fn is_mixed(&self) -> bool {
        self.hdd.bytes_total > 0 && self.ssd.bytes_total > 0
    }
}

/// An operator's request. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageRequest {
    /// Sets or removes a policy. Answer: [`StorageAnswer::Policies`], with the one that applies afterwards.
    Set {
        /// The directory.
        path: FsPath,
        /// Its new policy, if any.
        policy: Option<StoragePolicy>,
    },
    /// Lists a page of policies. Answer: [`StorageAnswer::Policies`], which is empty at the end.
    List {
        /// The directory after which the page begins.
        after: Option<Ino>,
    },
    /// Counts the next files of a tree. Answer: [`StorageAnswer::Surveyed`].
    Survey {
        /// The top of the tree.
        path: FsPath,
        /// The cursor of the previous answer.
        cursor: Option<Vec<u8>>,
    },
}

/// A directory that has a storage policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageDirectory {
    /// Its inode.
    pub directory: Ino,
    /// Its path.
    pub path: String,
    /// Its policy.
    pub policy: StoragePolicy,
}

/// Where the files of a tree are stored, in bytes of replicas and shards.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::AddAssign)]
pub struct StorageUsage {
    /// Large chunks that are on SSDs, and may stay there.
    pub ssd: u64,
    /// Large chunks that are on hard disks, and may stay there.
    pub hdd: u64,
    /// Large chunks that are on hard disks, but belong on SSDs.
    pub to_ssd: u64,
    /// Large chunks that are on SSDs, but belong on hard disks.
    pub to_hdd: u64,
    /// Small chunks, to which no policy applies.
    pub small: u64,
    /// Large chunks on chunkservers that have not reported their classes.
    pub unknown: u64,
}

/// The answer to a [`StorageCall`] or a [`StorageRequest`]. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageAnswer {
    /// The leader has received a report.
    Reported {
        /// Whether the cluster has both classes. Only then does the leader need listings.
        is_mixed: bool,
        /// Whether any directory has a policy. Otherwise all large chunks prefer hard disks.
        has_policies: bool,
        /// Whether the chunkserver should begin a new listing, because the leader has none.
        needs_listing: bool,
    },
    /// The class for a new replica.
    Class(StorageClass),
    /// Some replicas, each with the class to which it should move.
    Moves(Vec<(ChunkId, StorageClass)>),
    /// The space of the chunkservers that have reported their classes.
    Space(SpaceByClass),
    /// Some policies.
    Policies(Vec<StorageDirectory>),
    /// A part of a tree has been counted.
    Surveyed {
        /// The policy that applies to the top of the tree.
        policy: Option<StorageDirectory>,
        /// The counts of this part.
        usage: StorageUsage,
        /// Where the next part begins; `None` at the end.
        cursor: Option<Vec<u8>>,
    },
}
