//! Compactions in progress: large chunks that are to replace many small ones. Files that may need one.

use std::ops::Range;

use gabion_protocol::checksum;
use gabion_protocol::ids::{ChunkId, Ino, StateTime};
use serde::{Deserialize, Serialize};

use super::{Extent, Value, decode_extended, encode_extended};

/// The extents that a large chunk replaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compaction {
    /// The file.
    pub file: Ino,
    /// Offset in the file at which the first extent begins, in bytes.
    pub offset: u64,
    /// The extents that the chunk is made from, in file order.
    pub pieces: Vec<InputExtent>,
    /// Set from feature level 3 on. Without it the pieces are adjacent, and a change to any of them cancels the compaction.
    #[serde(skip)]
    pub gathered: Option<Gathered>,
}

/// What version 2 of the row adds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gathered {
    /// For each piece, the distance in the file from the end of the previous piece, in bytes.
    pub gaps: Vec<u64>,
    /// When the pieces were chosen, in microseconds since 1970. Salvage applies later writes on top of the new chunk.
    pub begun_us: u64,
}

impl Value for Compaction {
    const VERSION: u8 = 2;

    fn encode(&self) -> Vec<u8> {
        encode_extended(self, self.gathered.as_ref())
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        decode_extended(bytes, |row, gathered| Self {
            gathered: Some(gathered),
            ..row
        })
    }
}

/// An extent as it was when the compaction began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputExtent {
    /// The chunk.
    pub chunk: ChunkId,
    /// Offset in the chunk at which the range begins, in bytes.
    pub chunk_offset: u64,
    /// Length of the range in bytes.
    pub length: u64,
    /// CRC of the range, if it is known.
    pub crc: Option<u32>,
}

/// A file that may consist of small chunks, or of chunks that have mostly been overwritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fragmented {
    /// State time of the last change that may have made it so.
    pub changed: StateTime,
}

impl From<&Extent> for InputExtent {
    fn from(extent: &Extent) -> Self {
        Self {
            chunk: extent.chunk,
            chunk_offset: extent.chunk_offset,
            length: extent.length,
            crc: extent.crc,
        }
    }
}

impl Compaction {
    /// Returns the length of all extents together, in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.pieces
            .iter()
            .map(|piece| piece.length)
            .fold(0, u64::saturating_add)
    }

    /// Returns the pieces, each with its offset in the file.
    pub fn placed(&self) -> impl Iterator<Item = (u64, &InputExtent)> {
        let mut gaps = self.gathered.iter().flat_map(|gathered| &gathered.gaps);
        let mut end = self.offset;
        self.pieces.iter().map(move |piece| {
            let offset = end.saturating_add(gaps.next().copied().unwrap_or(0));
            end = offset.saturating_add(piece.length);
            (offset, piece)
        })
    }

    /// Returns the ranges of the file that the pieces cover, in ascending order. Adjacent pieces form one range.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for (offset, piece) in self.placed() {
            let end = offset.saturating_add(piece.length);
            match ranges.last_mut() {
                Some(last) if last.end == offset => last.end = end,
                Some(_) | None => ranges.push(offset..end),
            }
        }
        ranges
    }

    /// Returns the CRC of all extents together, or `None` if that of one of them is not known.
    #[must_use]
    pub fn crc(&self) -> Option<u32> {
        checksum::joined(self.pieces.iter().map(|piece| (piece.crc, piece.length)))
    }
}
