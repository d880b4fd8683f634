//! Hides the bytes of a chunk that lie outside the range of a limited token.

use std::ops::Range;

use bytes::Bytes;
use gabion_protocol::checksum::crc;
use gabion_protocol::limits::BLOCK_BYTES;

/// Returns the blocks `bytes`, which begin at `offset` of their chunk, with zeros outside `visible`, and adjusts their `crcs`.
///
/// A stored CRC is changed by the difference that the zeros make. A damaged block therefore still fails the reader's check.
pub(crate) fn mask(bytes: &[u8], crcs: &mut [u32], offset: u64, visible: &Range<u64>) -> Bytes {
    let mut masked = bytes.to_vec();
    let starts = (offset..).step_by(BLOCK_BYTES);
    for ((block, stored), start) in masked.chunks_mut(BLOCK_BYTES).zip(crcs).zip(starts) {
        let [from, to] =
            [visible.start, visible.end].map(|at| at.saturating_sub(start).min(block.len() as u64) as usize);
        if (from, to) != (0, block.len()) {
            let before = crc(block);
            block[..from].fill(0);
            block[to..].fill(0);
            *stored ^= before ^ crc(block);
        }
    }
    masked.into()
}

#[cfg(test)]
mod tests {
    use gabion_protocol::checksum::{block_crcs, first_bad_block};

    use super::*;

    const BLOCK: u64 = BLOCK_BYTES as u64;

    #[test]
    fn only_the_range_is_left_and_every_block_matches_its_crc() {
        let bytes = vec![7; 2 * BLOCK_BYTES + 10];
        for visible in [
            0..5,
            BLOCK + 1..BLOCK + 2,
            9..3 * BLOCK + 4,
            2 * BLOCK..3 * BLOCK,
            8 * BLOCK..9 * BLOCK,
        ] {
            let mut crcs = block_crcs(&bytes);
            let masked = mask(&bytes, &mut crcs, BLOCK, &visible);
            let expected = (BLOCK..3 * BLOCK + 10).map(|at| 7 * u8::from(visible.contains(&at)));
            assert!(masked.iter().copied().eq(expected), "{visible:?}");
            assert_eq!(crcs, block_crcs(&masked), "{visible:?}");
        }
    }

    #[test]
    fn damage_in_a_masked_block_is_still_noticed() {
        let mut bytes = vec![7; 100];
        let mut crcs = block_crcs(&bytes);
        bytes[15] ^= 1;
        let masked = mask(&bytes, &mut crcs, 0, &(10..20));
        assert_eq!(first_bad_block(&masked, &crcs), Some(0));
    }
}
