//! The hint that is stored beside each shard **[format]**.
//!
//! A chunk's replicas are dropped once it is encoded. Masters that are restored from an earlier backup know nothing about its shards,
//! so every shard must say which chunk it belongs to.

use serde::{Deserialize, Serialize};

use super::layout::Layout;
use crate::hint::Hint;
use crate::ids::{ChunkId, Generation};
use crate::messages::{decode, encode_onto};

/// The first byte of an encoded [`ShardHint`]. The hints of writers begin with 1.
const VERSION: u8 = 2;

/// Describes a shard's place in its stripe. The record of a shard also has the inode and the file offset of the whole chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardHint {
    /// The encoded chunk.
    pub chunk: ChunkId,
    /// The generation of that chunk.
    pub generation: Generation,
    /// The CRC-32 of that chunk.
    pub crc: u32,
    /// The shape of its stripe.
    pub layout: Layout,
    /// The index of this shard. The shards of a stripe have consecutive ids.
    pub index: u8,
    /// The hint that the writer stored beside the chunk.
    pub written: Hint,
}

impl ShardHint {
    /// Encodes the hint.
    #[must_use]
    pub fn to_hint(&self) -> Hint {
        Hint(encode_onto(vec![VERSION], self))
    }

    /// Decodes a hint. Returns `None` if it is not the hint of a shard.
    #[must_use]
    pub fn from_hint(hint: &Hint) -> Option<Self> {
        let decoded: Self = decode(hint.0.strip_prefix(&[VERSION])?).ok()?;
        (usize::from(decoded.index) < decoded.layout.scheme().shards()).then_some(decoded)
    }
}
