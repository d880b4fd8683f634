//! The commands of erasure coding **[format]**.

use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::messages::master::LostStripe;
use serde::{Deserialize, Serialize};

use crate::chunks::plans::CreatedReplica;
use crate::store::key::{ErasurePolicy, Replica};

/// A step of erasure coding. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErasureStep {
    /// Sets or removes the policy of a directory. Chunks that are already encoded stay as they are.
    SetPolicy {
        /// The directory.
        directory: Ino,
        /// Its new policy, if any.
        policy: Option<ErasurePolicy>,
    },
    /// Gives a chunk a stripe whose shards have still to be built.
    Begin(EncodingPlan),
    /// Seals the shards of a stripe that has passed its check, and drops the chunk's replicas.
    Commit {
        /// The chunk.
        chunk: ChunkId,
        /// The shards as they were checked, in the order of their indexes.
        shards: Vec<CreatedReplica>,
    },
    /// Gives up a stripe that has not been committed.
    Abort {
        /// The chunk.
        chunk: ChunkId,
    },
    /// Has repair give encoded chunks their replicas back.
    Decode {
        /// The chunks, at most [`gabion_protocol::limits::BATCH_ROWS_MAX`].
        chunks: Vec<ChunkId>,
    },
    /// Deletes the stripes of chunks that have enough replicas again. Answer: `Repaired`.
    End {
        /// The chunks, at most [`crate::features::replication::repair::REPAIR_BATCH_MAX`].
        chunks: Vec<DecodedChunk>,
    },
    /// Gives chunks the stripes that were made after the masters' backup.
    Attach {
        /// The stripes, at most [`gabion_protocol::limits::SALVAGED_STRIPES_MAX`].
        stripes: Vec<LostStripe>,
    },
}

/// A plan to encode a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodingPlan {
    /// The chunk.
    pub chunk: ChunkId,
    /// The directory whose policy applies.
    pub directory: Ino,
    /// That policy when this was planned. If it has changed, the plan is refused.
    pub policy: ErasurePolicy,
    /// The chunkserver of each shard, in the order of their indexes.
    pub targets: Vec<ServerId>,
}

/// A chunk whose replicas the leader has verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecodedChunk {
    /// The chunk.
    pub chunk: ChunkId,
    /// All its replicas at that time. If they have changed, the stripe is kept.
    pub planned: Vec<Replica>,
}

impl ErasureStep {
    /// Returns the beginning of an error message about the step.
    pub(crate) fn cannot(&self) -> String {
        match self {
            Self::SetPolicy { .. } => "cannot change the erasure-coding policy".to_owned(),
            Self::Begin(EncodingPlan { chunk, .. }) => format!("cannot start encoding chunk {chunk}"),
            Self::Commit { chunk, .. } => format!("cannot commit the stripe of chunk {chunk}"),
            Self::Abort { chunk } => format!("cannot abandon the stripe of chunk {chunk}"),
            Self::Decode { .. } => "cannot start decoding".to_owned(),
            Self::End { .. } => "cannot finish decoding".to_owned(),
            Self::Attach { .. } => "cannot reattach lost stripes".to_owned(),
        }
    }
}
