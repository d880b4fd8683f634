//! Queries: the requests that read the masters' state.

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Ino, ServerId};
use crate::messages::master::{TrashAfter, TrashRef};
use crate::path::FsPath;

/// A read of the masters' state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Reads the entry of [`Self::Metadata`]. Only the previous release sends this. Answer: `Response::Entry`.
    Stat {
        /// Its path.
        path: FsPath,
    },
    /// Reads a page of such entries. Only the previous release sends this. Answer: `Response::Page`.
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
        /// Masters that know mirrors also find it below the path of a snapshot, where its own path may exceed the limits.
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
    /// Reads the core of the overview, and the details that [`super::QueryFields::parts`] selects. Answer: `Response::Status` or
    /// `Response::DetailedStatus`.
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
        trouble: super::ChunkProblem,
        /// The chunk after which the page begins; from the first if `None`.
        after: Option<ChunkId>,
    },
    /// Reads how many replicas repair is making. Only the previous release needs this. Answer: `Response::Repairs`.
    Repairs,
    /// Reads the attributes of [`Self::Metadata`]. Only the previous release sends this. Answer: `Response::Attributes`.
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
        after: Option<super::SnapshotAfter>,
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
    /// Reads the state of compaction. Only the previous release needs this. Answer: `Response::Merges`.
    Merges,
    /// As [`Self::Resolve`], for a path whose last name need not exist; the directory above it must. Answer:
    /// `Response::Place`.
    Place {
        /// The path to follow.
        path: FsPath,
    },
    /// Reads how much space on chunkservers will be free without any request. Only the previous release needs this. Answer:
    /// `Response::Reclaimable`.
    Reclaimable,
    /// Reads entries together with their versions and attributes. Answer: see each [`super::MetadataRead`].
    Metadata(super::MetadataQuery),
    /// Lists the files below a directory in the order of their keys. Answer: `Response::Keys`.
    Keys {
        /// The directory at which keys begin.
        path: FsPath,
        /// Which keys are listed.
        keys: super::KeyQuery,
    },
    /// Reads what the key that asks may do. Answer: `Response::Rights`.
    Rights,
    /// Checks that the key that asks has a right on a path, so that a mount can refuse to open a file whose writes would be
    /// denied. Symlinks are followed. Answer: `Response::Done`, or the denial.
    CheckRight {
        /// The path.
        path: FsPath,
        /// The right.
        right: crate::access::Right,
    },
    /// Reads the stripe of an encoded chunk, with tokens for its shards. A chunkserver may ask only about a stripe in which it
    /// takes part. Answer: `Response::Stripe`.
    Stripe {
        /// The encoded chunk, or one of its shards.
        chunk: ChunkId,
    },
    /// Reads how much space erasure coding saves. Only the previous release needs this. Answer: `Response::ErasureSavings`.
    ErasureSavings,
    /// As [`Self::ServerPlan`], but the leader examines only some thousands of replicas, and estimates the rest. Answer:
    /// `Response::ServerEstimate`.
    ServerEstimate {
        /// The chunkserver.
        server: ServerId,
    },
    /// Lists the versions below a directory. Answer: `Response::Versions`.
    Versions {
        /// The directory at which keys begin.
        path: FsPath,
        /// Which keys are listed.
        keys: super::KeyQuery,
    },
    /// Asks about snapshots and schedules. Answer: `Response::AboutSnapshots`.
    AboutSnapshots(super::SnapshotQuery),
    /// Reads the ends of mirrors, or their changes. Answer: `Response::Mirror`.
    Mirror(Box<super::mirrors::MirrorQuery>),
    /// Reads by how many bytes the quotas let a file grow. Answer: `Response::GrowthLeft`.
    GrowthLeft {
        /// The file, or the directory of a file that has only one name and is not versioned.
        path: FsPath,
        /// Whether the write replaces existing bytes, which may cause a further old version. If it causes none, no quota limits it.
        overwrites: bool,
    },
    /// Reads the permissions, the owner and the attributes of the directory that a path had at some time. Answer:
    /// `Response::Metadata`, without an inode number or times.
    FormerDirectory {
        /// The path, without symlinks.
        path: FsPath,
        /// Where the files that were removed from the directory are kept.
        kept_in: super::KeptIn,
        /// The time, in milliseconds since 1970.
        at_ms: i64,
    },
    /// Lists the paths below a directory from which directories were removed that the trash remembers. Answer:
    /// `Response::RemovedDirectories`.
    RemovedDirectories {
        /// The directory, without symlinks.
        path: FsPath,
        /// The answer describes the first removal of each path since this time, or else the last one.
        at_ms: i64,
        /// The last path of the previous page.
        after: Option<FsPath>,
    },
    /// Lists the entries of the trash that were removed from a path or from below it, in the order of their paths. Answer:
    /// `Response::Trash`.
    TrashBelow {
        /// The path, without symlinks. The key must have the right to read it.
        path: FsPath,
        /// The path and the [`TrashId::removed`](super::TrashId::removed) of the last entry of the previous page.
        after: Option<(FsPath, u64)>,
    },
    /// Reads the first extents of several files, as [`Self::Locate`] does for each. Answer: `Response::Answers`, or the error of
    /// the first file.
    ///
    /// The answers end before the first file that fails or does not fit. Each names only the chunkservers that no earlier one has named.
    LocateEach {
        /// The paths of the files. Only the first [`crate::limits::LOCATE_FILES_MAX`] count.
        paths: Vec<FsPath>,
        /// The client's session, for which the tokens to read are signed.
        session: crate::ids::SessionId,
    },
    /// Lists earlier states of a path. A symlink at its end is not followed. Answer: `Response::History`.
    History {
        /// The path, at which nothing need be now.
        path: FsPath,
        /// Where the page begins.
        part: super::HistoryPart,
        /// The name that is searched instead of the path. An earlier page has returned it.
        lead: Option<Box<super::Lead>>,
    },
    /// Lists the access keys of an S3 gateway, with their secrets. Answer: `Response::S3Keys`.
    S3Keys {
        /// The gateway's root, without symlinks.
        root: FsPath,
        /// The name after which the page begins.
        after: String,
    },
    /// Reads public links. Answer: `Response::PublicLinks`.
    PublicLinks(super::PublicLinkQuery),
    /// Lists the names that the access keys of an S3 gateway have ever had. Answer: `Response::S3KeyNames`.
    S3KeyNames {
        /// The gateway's root, without symlinks.
        root: FsPath,
        /// The name after which the page begins.
        after: String,
    },
    /// Reads the quotas that contain the names of a file, which the key must be allowed to write. It needs feature level 6. Answer:
    /// `Response::LinkQuotas`.
    LinkQuotas {
        /// The file.
        file: Ino,
        /// A former content of it from the trash or from its versions, and the directory in which that is to be restored.
        refill: Option<(Ino, Ino)>,
    },
}
