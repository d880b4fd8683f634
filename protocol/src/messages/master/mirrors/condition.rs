//! The problems of a mirror, and the data that an end has lost.

use serde::{Deserialize, Serialize};

use super::state::MirrorSnapshot;
use crate::ids::{ChunkId, Ino};
use crate::messages::fields::tagged_fields;
use crate::messages::master::SealedChunk;
use crate::path::FsPath;

/// A directory with a mirror or a schedule has moved, and one without that protection has taken its path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displacement {
    /// The path that is no longer protected.
    pub former: FsPath,
    /// The path that the protected directory has now.
    pub current: FsPath,
}

/// A fact that only a client of both clusters can know. Append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observation {
    /// The outcome of the last round.
    Round {
        /// The error, if the round has failed.
        error: Option<String>,
        /// Set if the other end's directory is displaced.
        displacement: Option<Displacement>,
    },
    /// Whether both ends are writable.
    BothWritable(bool),
}

tagged_fields! {
    /// What one end knows about its mirror besides the state of the rounds.
    pub struct MirrorCondition skips OddTags {
        /// The error of the last round, if it has failed.
        1 => error: Option<String>,
        /// Whether both ends were writable when a process last reached them.
        3 => are_both_writable: bool,
        /// Set if this end's directory is displaced.
        5 => displacement: Option<Displacement>,
        /// Set if the other end's directory was displaced during the last round.
        7 => peer_displacement: Option<Displacement>,
        /// The client key that needs only `read` to copy from this end.
        9 => allowed_key: Option<String>,
        /// Whether each round hands over the keys and settings too.
        11 => has_takeover: bool,
        /// Whether the other site's keys have arrived, and wait for an operator's promotion.
        13 => are_guests_waiting: bool,
        /// Whether the other site's keys work here.
        15 => are_guests_active: bool,
        /// Whether a rehearsal is in progress.
        17 => is_rehearsing: bool,
    }
}

/// An extent in a mirror's snapshot that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedRange {
    /// The first path of the file, from the mirror's directory.
    pub path: FsPath,
    /// The file.
    pub file: Ino,
    /// The offset of the first byte.
    pub offset: u64,
    /// The number of bytes.
    pub length: u64,
    /// The number of replicas that a replacement needs.
    pub replicas: u8,
    /// The chunk size of the file.
    pub chunk_bytes: u64,
    /// Whether the data is lost permanently. Otherwise a chunkserver that is down may still have it.
    pub is_lost: bool,
}

/// A page of damaged ranges. It may be empty although more follow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagePage {
    /// The ranges.
    pub ranges: Vec<DamagedRange>,
    /// The file and the offset after which the next page begins; `None` after the last one.
    pub next: Option<(Ino, u64)>,
}

/// A new chunk for a lost extent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The mirror's snapshot that has the extent.
    pub snapshot: MirrorSnapshot,
    /// The file.
    pub file: Ino,
    /// The offset of the extent.
    pub offset: u64,
    /// The chunk, which holds exactly the bytes of the extent.
    pub chunk: SealedChunk,
}

/// An extent whose chunk cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LostExtent {
    /// The chunk.
    pub chunk: ChunkId,
    /// The offset in the chunk at which the extent begins.
    pub chunk_offset: u64,
    /// The file.
    pub file: Ino,
    /// The offset of the extent in the file.
    pub offset: u64,
}
