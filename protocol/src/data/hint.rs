//! Hints: what a writer stores beside a chunk, so that its file can be salvaged if the masters lose their metadata
//! **[format]**.
//!
//! A hint describes the write as it was attempted. It is never updated, and nothing but salvage reads it. Chunkservers
//! store and copy its bytes without decoding them.

use serde::{Deserialize, Serialize};

use crate::ids::Ino;
use crate::limits::HINT_BYTES_MAX;
use crate::messages::{decode, encode_onto};
use crate::path::FsPath;

/// The first byte of an encoded [`Origin`].
const VERSION: u8 = 1;

/// An encoded [`Origin`]. It is empty for a chunk that was written without one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hint(pub Vec<u8>);

/// The write that produced a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// When the write began, in microseconds since 1970. It orders the writes. It follows the leader's clock, or the writer's own if
    /// either of them is older than release 0.5.0.
    pub written_us: u64,
    /// The number of replicas that the file wanted.
    pub replicas: u8,
    /// Where in the file the bytes belong.
    pub position: Position,
    /// The name of the file at that time; `None` if it had none, or if the name is too long for a hint.
    pub name: Option<FileName>,
}

/// The name of a file, as far as its writer knew it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileName {
    /// The directory at which `path` begins.
    pub base: Ino,
    /// The path from that directory to the file.
    pub path: FsPath,
}

/// Where in its file the bytes of a chunk belong. The order is the format: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// The chunk is part of a new file, at the offset that is recorded with it.
    Upload {
        /// The length of the whole file, if the writer knew it.
        length: Option<u64>,
    },
    /// The chunk is appended. Only the masters learn at which offset; the recorded one counts from the start of the write.
    Append,
    /// The chunk holds the bytes of these ranges, one after the other.
    Ranges {
        /// The ranges, in ascending order.
        ranges: Vec<WrittenRange>,
        /// The length that the write gave the file, if it set one.
        length: Option<u64>,
    },
    /// The chunk has replaced smaller ones, at the offset that is recorded with it.
    Compaction,
    /// Compaction has copied these ranges into the chunk, one after the other. They are in ascending order.
    Gathered(Vec<WrittenRange>),
}

/// A range of a file that a write has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenRange {
    /// Offset in the file of the first byte.
    pub offset: u64,
    /// Number of bytes.
    pub length: u64,
    /// Whether the range became a hole, which takes no bytes of the chunk.
    pub is_hole: bool,
}

impl FileName {
    /// Returns the name that an absolute path gives a file.
    #[must_use]
    pub fn absolute(path: FsPath) -> Self {
        Self { base: Ino::ROOT, path }
    }
}

impl Origin {
    /// Encodes the origin. The name is left out if the hint would be longer than [`HINT_BYTES_MAX`] with it.
    #[must_use]
    pub fn to_hint(&self) -> Hint {
        let mut bytes = Vec::with_capacity(128);
        bytes.push(VERSION);
        let bytes = encode_onto(bytes, self);
        match &self.name {
            _ if bytes.len() <= HINT_BYTES_MAX => Hint(bytes),
            Some(_) => Self {
                name: None,
                ..self.clone()
            }
            .to_hint(),
            None => Hint::default(),
        }
    }
}

impl Hint {
    /// Returns whether there is no hint.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Decodes the hint. Returns `None` if there is none, or if this program does not know its format.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        decode(self.0.strip_prefix(&[VERSION])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::hex;
    use crate::limits::{CHUNK_BYTES_MAX, FILE_BYTES_MAX, WRITE_RANGES_MAX};

    fn origin(position: Position) -> Origin {
        Origin {
            written_us: 300,
            replicas: 3,
            position,
            name: Some(FileName::absolute(FsPath::parse("/a/b").unwrap())),
        }
    }

    fn ranges(count: usize, offset: u64, length: u64) -> Position {
        let range = WrittenRange {
            offset,
            length,
            is_hole: false,
        };
        Position::Ranges {
            ranges: vec![range; count],
            length: Some(7),
        }
    }

    #[test]
    fn golden_hints() {
        let range = WrittenRange {
            offset: 5,
            length: 6,
            is_hole: false,
        };
        for (position, frozen) in [
            (Position::Upload { length: Some(9) }, "01ac02030001090101042f612f62"),
            (Position::Append, "01ac0203010101042f612f62"),
            (ranges(1, 5, 6), "01ac0203020105060001070101042f612f62"),
            (Position::Compaction, "01ac0203030101042f612f62"),
            (Position::Gathered(vec![range]), "01ac020304010506000101042f612f62"),
        ] {
            let origin = origin(position);
            assert_eq!(hex(&origin.to_hint().0), frozen);
            assert_eq!(origin.to_hint().origin(), Some(origin));
        }
    }

    #[test]
    fn a_hint_that_is_too_long_loses_its_name_and_keeps_its_position() {
        let mut long = origin(ranges(WRITE_RANGES_MAX, FILE_BYTES_MAX, CHUNK_BYTES_MAX));
        let path = format!("/{}", "n".repeat(200)).repeat(10);
        long.name = Some(FileName::absolute(FsPath::parse(&path).unwrap()));
        assert_eq!(long.to_hint().origin(), Some(Origin { name: None, ..long }));
    }

    #[test]
    fn an_unknown_format_counts_as_no_hint() {
        let mut hint = origin(Position::Append).to_hint();
        hint.0[0] += 1;
        assert_eq!((hint.origin(), Hint::default().origin()), (None, None));
    }
}
