//! Erasure coding: policies, stripes, the orders that encode a chunk, and the requests of operators.

use serde::{Deserialize, Serialize};

use crate::erasure::{Layout, Scheme};
use crate::ids::{ChunkId, Generation, Ino, ReplicaNumber, ServerId};
use crate::messages::master::{Replica, ReplicaSource, ServerAccess};
use crate::path::FsPath;

/// The generation of every shard. A shard is written only once, and a second attempt gets new ids.
pub const SHARD_GENERATION: Generation = Generation(1);

/// How the files below a directory are encoded **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasurePolicy {
    /// The numbers of data shards and parity shards.
    pub scheme: Scheme,
    /// How long a file must be unchanged before it is encoded, in milliseconds.
    pub after_ms: u64,
    /// Whether a rack may hold more shards of a stripe than the stripe can lose.
    pub ignores_racks: bool,
}

/// The states of a stripe **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StripeState {
    /// The shards are being built and checked. Only the chunk's replicas count.
    Encoding,
    /// The shards have replaced the chunk's replicas.
    Encoded,
    /// The chunk is getting replicas again. The shards count until it has enough.
    Decoding,
}

/// A stripe, with the tokens to read its shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StripeInfo {
    /// The encoded chunk.
    pub chunk: ChunkId,
    /// The CRC-32 of that chunk.
    pub crc: u32,
    /// The shape of the stripe.
    pub layout: Layout,
    /// The state of the stripe.
    pub state: StripeState,
    /// The shards by their indexes. A shard is `None` if salvage did not find it.
    pub shards: Vec<Option<ShardInfo>>,
    /// How to reach the chunkservers of the shards.
    pub servers: Vec<ServerAccess>,
}

/// A shard, with the tokens to read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardInfo {
    /// The id of the shard, which is stored as a chunk of its own.
    pub chunk: ChunkId,
    /// The CRC-32 of the shard.
    pub crc: u32,
    /// Its replicas, the healthy ones first. There is usually just one.
    pub replicas: Vec<Replica>,
}

impl StripeInfo {
    /// Returns the shard `index`, if the stripe has it.
    #[must_use]
    pub fn shard(&self, index: usize) -> Option<&ShardInfo> {
        self.shards.get(index)?.as_ref()
    }

    /// Returns the index of the shard with the id `chunk`.
    #[must_use]
    pub fn index_of(&self, chunk: ChunkId) -> Option<usize> {
        (0..self.shards.len()).find(|index| self.shard(*index).is_some_and(|shard| shard.chunk == chunk))
    }
}

/// An order to build one shard from a replica of its chunk. Its result is reported like that of a
/// [`ReplicateOrder`](crate::messages::master::ReplicateOrder).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodeOrder {
    /// The id of the shard.
    pub shard: ChunkId,
    /// The number of the new replica.
    pub replica: ReplicaNumber,
    /// The index of the shard in its stripe.
    pub index: u8,
    /// The chunk to encode.
    pub chunk: ChunkId,
    /// The generation of that chunk.
    pub generation: Generation,
    /// The CRC-32 of that chunk.
    pub crc: u32,
    /// The shape of the stripe.
    pub layout: Layout,
    /// The replicas of the chunk, in the order in which to try them.
    pub sources: Vec<ReplicaSource>,
}

/// A stripe that salvage has found on the chunkservers **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundStripe {
    /// The shape of the stripe.
    pub layout: Layout,
    /// The shards by their indexes; `None` for those that were not found.
    pub shards: Vec<Option<FoundShard>>,
}

/// A shard that salvage has found **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundShard {
    /// The id of the shard.
    pub chunk: ChunkId,
    /// The CRC-32 of the shard.
    pub crc: u32,
    /// The sealed replicas that have this CRC.
    pub replicas: Vec<(ServerId, ReplicaNumber)>,
}

/// A stripe that the masters have lost, although they still know its chunk **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostStripe {
    /// The chunk.
    pub chunk: ChunkId,
    /// The CRC-32 of the chunk, according to the shards.
    pub crc: u32,
    /// Whether salvage has also found a replica of the whole chunk.
    pub has_replicas: bool,
    /// The stripe.
    pub stripe: FoundStripe,
}

/// An operator's request about erasure coding. All of them can be repeated safely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErasureRequest {
    /// Sets the policy of a directory. Answer: [`ErasureAnswer::Policies`], with the new policy.
    Set {
        /// The directory.
        path: FsPath,
        /// The scheme; `None` lets the leader choose one that suits the cluster.
        scheme: Option<Scheme>,
        /// See [`ErasurePolicy::after_ms`].
        after_ms: u64,
        /// See [`ErasurePolicy::ignores_racks`].
        ignores_racks: bool,
    },
    /// Removes the policy of a directory. Answer: [`ErasureAnswer::Policies`], with the policy of a parent directory if one still
    /// applies.
    Clear {
        /// The directory.
        path: FsPath,
    },
    /// Lists the policies. Answer: [`ErasureAnswer::Policies`], which is empty after the last page.
    List {
        /// The directory after which the page begins.
        after: Option<Ino>,
    },
    /// Counts how the next files of a tree are stored. Answer: [`ErasureAnswer::Surveyed`].
    Survey {
        /// A file or directory.
        path: FsPath,
        /// The cursor from the previous answer.
        cursor: Option<Vec<u8>>,
    },
    /// Starts to decode the next files of a tree. Answer: [`ErasureAnswer::Surveyed`], which describes them as they were before.
    Decode {
        /// A file or directory.
        path: FsPath,
        /// The cursor from the previous answer.
        cursor: Option<Vec<u8>>,
    },
    /// Gives chunks their lost stripes back, at most [`crate::limits::SALVAGED_STRIPES_MAX`]. Answer: [`ErasureAnswer::Done`].
    Attach(Vec<LostStripe>),
}

/// The answer to an [`ErasureRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErasureAnswer {
    /// The request was carried out.
    Done,
    /// Policies, in the order of their directories' inodes.
    Policies(Vec<DirectoryPolicy>),
    /// A part of a tree.
    Surveyed {
        /// The policy that applies to the path itself.
        policy: Option<DirectoryPolicy>,
        /// How the files in this part are stored.
        usage: ErasureUsage,
        /// Where the next part begins; `None` after the last part.
        cursor: Option<Vec<u8>>,
    },
}

/// A directory and its policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryPolicy {
    /// The inode of the directory.
    pub directory: Ino,
    /// Its path.
    pub path: String,
    /// Its policy.
    pub policy: ErasurePolicy,
}

/// Bytes of files, by how they are stored. Each byte counts in exactly one field, not counting `saved`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::AddAssign)]
pub struct ErasureUsage {
    /// Bytes that are encoded.
    pub encoded: u64,
    /// Disk space that the encoded bytes save, compared with their replicas.
    pub saved: u64,
    /// Bytes that are getting their replicas back.
    pub decoding: u64,
    /// Bytes that are being encoded, or are due to be.
    pub queued: u64,
    /// Bytes of files that have changed too recently.
    pub recent: u64,
    /// Bytes in chunks that are too small for the scheme.
    pub too_small: u64,
    /// Bytes that would save too little space, usually because they have few replicas.
    pub little_saving: u64,
    /// Bytes whose replicas survive more failures than the scheme would.
    pub many_replicas: u64,
    /// Bytes for which too few chunkservers or racks are available.
    pub too_few_servers: u64,
    /// Bytes to which no policy applies.
    pub no_policy: u64,
}

/// What erasure coding saves in the whole cluster. A chunk that several files share counts once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureSavings {
    /// Bytes of all encoded chunks.
    pub encoded_bytes: u64,
    /// Disk space that they save, compared with their replicas.
    pub saved_bytes: u64,
}
