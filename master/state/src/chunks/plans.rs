//! What the leader plans in the background and logs **[format]**: a part of [`crate::apply::command`], whose rules apply here.

use std::ops::Range;

use gabion_protocol::ids::{ChunkId, Ino, ReplicaNumber, ServerId, StateTime};
use gabion_protocol::messages::master::Seal;
use serde::{Deserialize, Serialize};

use crate::store::key::Replica;

/// A plan to add replicas to a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationPlan {
    /// The chunk.
    pub chunk: ChunkId,
    /// All replicas of the chunk when this was planned. If they have changed, the plan is refused.
    pub planned: Vec<Replica>,
    /// The chunkservers that get a replica.
    pub targets: Vec<ServerId>,
}

/// A plan to drop a replica of a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDrop {
    /// The chunk.
    pub chunk: ChunkId,
    /// All replicas of the chunk when this was planned. If they have changed, the plan is refused.
    pub planned: Vec<Replica>,
    /// The chunkserver whose replica is dropped.
    pub server: ServerId,
}

/// A background replica that its chunkserver has written, with what the server computed of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedReplica {
    /// The chunk.
    pub chunk: ChunkId,
    /// The number of the replica.
    pub number: ReplicaNumber,
    /// Its length in bytes.
    pub length: u64,
    /// The CRC of its bytes.
    pub crc: u32,
}

/// A planned move of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMove {
    /// The chunk.
    pub chunk: ChunkId,
    /// All replicas of the chunk when the move was planned. If they have changed, the move is refused.
    pub planned: Vec<Replica>,
    /// The chunkserver that gives its replica up.
    pub from: ServerId,
    /// The chunkserver that gets a replica instead.
    pub to: ServerId,
}

/// A run of extents that one new chunk is to replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionPlan {
    /// The file.
    pub file: Ino,
    /// Offset in the file at which the first extent begins, in bytes.
    pub from: u64,
    /// Offset in the file at which the last extent ends, in bytes.
    pub to: u64,
    /// The chunkservers that get a replica of the new chunk.
    pub targets: Vec<ServerId>,
}

/// Ranges of a file whose extents one new chunk is to replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatherPlan {
    /// The file.
    pub file: Ino,
    /// The ranges, in ascending order.
    pub ranges: Vec<Range<u64>>,
    /// The chunkservers that get a replica of the new chunk.
    pub targets: Vec<ServerId>,
}

/// A step of a compaction, which the leader proposes. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompactionStep {
    /// Opens the large chunk. Only clusters below feature level 3 use this step.
    Begin(CompactionPlan),
    /// Replaces the extents by the large chunk, after all its replicas are written.
    Commit {
        /// The length, CRC and chunkservers of the large chunk.
        seal: Seal,
    },
    /// Gives the large chunk up, because it failed or is not needed any more.
    Abort {
        /// The large chunk.
        chunk: ChunkId,
    },
    /// Records that nothing is left to compact in a file.
    MarkFileDone {
        /// The file.
        file: Ino,
        /// The last change of the file that the leader has seen. If there was another one since, the file is scanned
        /// again.
        changed: StateTime,
    },
    /// Opens the large chunk for the extents that lie within some ranges when the step is applied.
    Gather {
        /// The ranges and the chunkservers.
        plan: GatherPlan,
        /// The leader's clock, in microseconds since 1970.
        begun_us: u64,
    },
}
