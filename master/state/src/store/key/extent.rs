//! Extents: the chunk that holds a range of a file.

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::messages::master::Seal;
use serde::{Deserialize, Serialize};

use super::{ExtentKey, Key as _, Revision, prefix_end};

/// A range of a file that lies in a chunk. Each extent is one reference to its chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The chunk.
    pub chunk: ChunkId,
    /// Offset in the chunk at which the range begins, in bytes.
    pub chunk_offset: u64,
    /// Length of the range in bytes.
    pub length: u64,
    /// CRC of the range; `None` if it is a part of a chunk, or of an earlier extent, whose CRC is not known.
    pub crc: Option<u32>,
    /// The revision at which the extent was set.
    pub since: Revision,
}

impl Extent {
    /// Returns the extent of a whole chunk that has just been sealed, set at the revision `since`.
    #[must_use]
    pub fn whole(seal: &Seal, since: Revision) -> Self {
        Self {
            chunk: seal.chunk,
            chunk_offset: 0,
            length: seal.length,
            crc: Some(seal.crc),
            since,
        }
    }

    /// Returns `length` bytes of the extent, from `skip` on, as an extent that is set at the revision `since`.
    #[must_use]
    pub fn part(&self, skip: u64, length: u64, since: Revision) -> Self {
        debug_assert!(skip + length <= self.length, "{self:?} has no {length} bytes at {skip}");
        Self {
            chunk: self.chunk,
            chunk_offset: self.chunk_offset + skip,
            length,
            crc: None,
            since,
        }
    }
}

impl ExtentKey {
    /// Returns the key of the extent that begins at `offset` in `file`.
    #[must_use]
    pub fn at(file: Ino, offset: u64) -> Self {
        Self { ino: file, offset }
    }

    /// Returns the range of the keys of all extents that begin at `offset` in `file` or after it.
    #[must_use]
    pub fn range_from(file: Ino, offset: u64) -> (Vec<u8>, Vec<u8>) {
        (Self::at(file, offset).encode(), prefix_end(&Self::prefix(file)))
    }
}
