//! Salvage: files that are put together from chunks which the masters have lost track of.

use serde::{Deserialize, Serialize};

use crate::ids::{ChunkId, Generation, ReplicaNumber, ServerId};
use crate::path::FsPath;

/// The extended attribute that lists what is uncertain about a salvaged file.
pub const SALVAGE_ATTRIBUTE: &str = "user.salvage";

/// The name of the directory in which files are built that take several commands. No file elsewhere can be extended.
pub const UNFINISHED_DIRECTORY: &str = ".unfinished";

/// What the masters know about a chunk that a chunkserver holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChunkStanding {
    /// Salvage has no use for it: it was written after the loss of metadata, or the masters know what became of it.
    Settled,
    /// The masters have lost the chunk, or have never learned that it was sealed. Salvage may adopt it.
    Lost,
    /// The chunk is sealed, but the file that it was written for does not have it. Either that file's upload was not
    /// finished as far as the masters know, or salvage has adopted the chunk already.
    Detached {
        /// Length of the chunk, bytes.
        length: u64,
        /// CRC-32 of the chunk.
        crc: u32,
    },
    /// The chunk belongs to an upload from before the loss, whose lease has not ended yet.
    Open,
}

/// The masters' answer about a chunk and the file that it was written for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkLookup {
    /// What they know about the chunk.
    pub standing: ChunkStanding,
    /// Whether the file still has a path.
    pub is_file_known: bool,
}

/// A file or directory that still has a path, with a page of its extents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownInode {
    /// Its path.
    pub path: FsPath,
    /// Length of the file, bytes; 0 for a directory.
    pub length: u64,
    /// Replicas wanted of each chunk; 0 for a directory.
    pub replicas: u8,
    /// Extents in file order, each with whether its chunk was written before the loss of metadata.
    pub extents: Vec<(SalvagedExtent, bool)>,
    /// The offset at which the next page begins; `None` on the last page.
    pub next: Option<u64>,
}

/// A lost chunk as chunkservers hold it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundChunk {
    /// The chunk.
    pub chunk: ChunkId,
    /// The generation that was sealed.
    pub generation: Generation,
    /// Length of the chunk, bytes.
    pub length: u64,
    /// CRC-32 of the chunk.
    pub crc: u32,
    /// The sealed replicas that have this length and CRC.
    pub replicas: Vec<(ServerId, ReplicaNumber)>,
    /// The chunk's stripe, if it has been encoded. There may then be no replicas.
    pub stripe: Option<crate::messages::master::FoundStripe>,
}

/// A range of a salvaged file, and the chunk that holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SalvagedExtent {
    /// Offset in the file of the first byte.
    pub offset: u64,
    /// Length of the range, bytes.
    pub length: u64,
    /// The chunk that holds the bytes.
    pub chunk: ChunkId,
    /// Offset in the chunk of the first byte.
    pub chunk_offset: u64,
}

/// Creates a salvaged file, or extends one that is in [`UNFINISHED_DIRECTORY`] **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SalvageStep {
    /// The path of the file. Missing directories above it are created.
    pub path: FsPath,
    /// The length that the file has before the step. If it is 0, the file is created, and the path must be free.
    pub start: u64,
    /// The length that the file has after the step.
    pub end: u64,
    /// The lost chunks to adopt. An extent of this step must name each of them.
    pub chunks: Vec<FoundChunk>,
    /// The extents between `start` and `end`, in file order. Gaps between them read as zeros.
    pub extents: Vec<SalvagedExtent>,
    /// Replicas wanted of each chunk.
    pub replicas: u8,
    /// Modification time of the file, milliseconds since 1970; the time of the command if `None`.
    pub modified_ms: Option<i64>,
    /// The value of [`SALVAGE_ATTRIBUTE`] for a new file, which gets no attribute if this is empty.
    pub notes: String,
    /// The free path that the file is moved to at the end of the step.
    pub move_to: Option<FsPath>,
}
