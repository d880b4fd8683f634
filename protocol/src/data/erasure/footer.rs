//! The footer of a parity shard **[format]**.
//!
//! It holds the writer's checksum of every block of the chunk, so that bytes which were decoded can be verified even if only a
//! small range is read. It also identifies the stripe without the masters' help.
//!
//! | bytes | content (numbers are big-endian) |
//! |---|---|
//! | 1 | the format number, 1 |
//! | 1, 1 | the numbers of data shards and parity shards |
//! | 1 | the index of this shard |
//! | 14 | the id of the chunk |
//! | 8 | the length of the chunk |
//! | 4 for each block of the chunk | the CRC-32 of the block |

use super::layout::{FOOTER_HEADER_BYTES, Layout, Scheme};
use crate::ids::ChunkId;

const FORMAT: u8 = 1;

/// What follows the parity bytes in a parity shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Footer {
    /// The encoded chunk.
    pub chunk: ChunkId,
    /// The shape of its stripe.
    pub layout: Layout,
    /// The index of the shard that ends with this footer.
    pub index: u8,
    /// The CRC-32 of each block of the chunk.
    pub block_crcs: Vec<u32>,
}

impl Footer {
    /// Returns the bytes of the footer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (data, parity) = self.layout.scheme().into();
        let mut bytes = Vec::with_capacity(FOOTER_HEADER_BYTES + 4 * self.block_crcs.len());
        bytes.extend([FORMAT, data, parity, self.index]);
        bytes.extend(self.chunk.to_bytes());
        bytes.extend(self.layout.length().to_be_bytes());
        bytes.extend(self.block_crcs.iter().flat_map(|crc| crc.to_be_bytes()));
        bytes
    }

    /// Decodes a footer. Returns `None` unless `bytes` are exactly one footer.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[FORMAT, data, parity, index], rest) = bytes.split_first_chunk()? else {
            return None;
        };
        let (chunk, rest) = rest.split_first_chunk()?;
        let (length, crcs) = rest.split_first_chunk()?;
        let scheme = Scheme::try_from((data, parity)).ok()?;
        let layout = Layout::try_from((scheme, u64::from_be_bytes(*length))).ok()?;
        let range = layout.footer_range();
        let fits = bytes.len() as u64 == range.end - range.start && (data..data + parity).contains(&index);
        fits.then(|| Self {
            chunk: ChunkId::from_bytes(*chunk),
            layout,
            index,
            block_crcs: crcs.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect(),
        })
    }
}
