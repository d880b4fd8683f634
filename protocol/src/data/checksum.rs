//! CRC-32 (IEEE 802.3, as in zlib): one per 64 KiB block, combined to the CRC of a chunk and of a file.
//!
//! CRCs are combined by their algebra (as zlib's `crc32_combine` does): the CRC of a whole follows from the CRCs and
//! lengths of its parts, without the bytes. So the masters know a file's CRC although no single process has read the
//! file.

use crate::limits::BLOCK_BYTES;

/// Returns the CRC-32 of `bytes`.
#[must_use]
pub fn crc(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes)
}

/// Returns the CRC-32 of each block of `bytes`; the last block may be short.
#[must_use]
pub fn block_crcs(bytes: &[u8]) -> Vec<u32> {
    bytes.chunks(BLOCK_BYTES).map(crc).collect()
}

/// Returns whether the blocks of `bytes` have exactly these CRCs.
#[must_use]
pub fn blocks_match(bytes: &[u8], crcs: &[u32]) -> bool {
    first_bad_block(bytes, crcs).is_none()
}

/// Returns the index of the first block whose CRC differs; `None` if all match. If `bytes` and `crcs` have different
/// numbers of blocks, it is the smaller number.
#[must_use]
pub fn first_bad_block(bytes: &[u8], crcs: &[u32]) -> Option<usize> {
    if bytes.len().div_ceil(BLOCK_BYTES) != crcs.len() {
        return Some(bytes.len().div_ceil(BLOCK_BYTES).min(crcs.len()));
    }
    bytes
        .chunks(BLOCK_BYTES)
        .zip(crcs)
        .position(|(block, expected)| crc(block) != *expected)
}

/// The CRC-32 of the bytes appended so far, and their length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RunningCrc {
    crc: u32,
    len: u64,
}

impl RunningCrc {
    /// Appends a part of `len` bytes whose CRC is `crc`.
    pub fn append(&mut self, crc: u32, len: u64) {
        let mut whole = crc32fast::Hasher::new_with_initial_len(self.crc, self.len);
        whole.combine(&crc32fast::Hasher::new_with_initial_len(crc, len));
        self.crc = whole.finalize();
        self.len += len;
    }

    /// Returns the whole with a part of `len` bytes appended whose CRC is `crc`.
    #[must_use]
    pub fn with(mut self, crc: u32, len: u64) -> Self {
        self.append(crc, len);
        self
    }

    /// Appends `len` bytes whose block CRCs are `crcs`. The last block is short if `len` is no multiple of the block
    /// size.
    pub fn append_blocks(&mut self, crcs: &[u32], len: u64) {
        let mut left = len;
        for crc in crcs {
            let part = left.min(BLOCK_BYTES as u64);
            self.append(*crc, part);
            left -= part;
        }
        debug_assert_eq!(left, 0, "block CRCs do not cover the length");
    }

    /// Returns the CRC of everything appended.
    #[must_use]
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Returns the number of bytes appended.
    #[must_use]
    #[allow(clippy::len_without_is_empty, reason = "a length in bytes, not a collection")]
    pub fn len(&self) -> u64 {
        self.len
    }
}

/// Returns the CRC of all `parts` together, each given as its CRC and length; `None` if the CRC of one is not known.
#[must_use]
pub fn joined(parts: impl IntoIterator<Item = (Option<u32>, u64)>) -> Option<u32> {
    let mut parts = parts.into_iter();
    let whole = parts.try_fold(RunningCrc::default(), |whole, (crc, len)| Some(whole.with(crc?, len)));
    whole.map(|whole| whole.crc)
}

/// Returns the CRC of `len` zero bytes, in a number of steps that grows with the logarithm of `len`.
#[must_use]
pub fn zeros(len: u64) -> u32 {
    let mut whole = RunningCrc::default();
    // The CRC of a run of 1, 2, 4, … zeros.
    let mut run = RunningCrc::default();
    run.append(crc(&[0]), 1);
    let mut left = len;
    while left > 0 {
        if left & 1 == 1 {
            whole.append(run.crc, run.len);
        }
        left >>= 1;
        if left > 0 {
            run.append(run.crc, run.len);
        }
    }
    whole.crc
}

/// Returns the CRC of `len` bytes whose block CRCs are `crcs`.
#[must_use]
pub fn combine_blocks(crcs: &[u32], len: u64) -> u32 {
    let mut whole = RunningCrc::default();
    whole.append_blocks(crcs, len);
    whole.crc()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn golden_crc() {
        // The check value of CRC-32/ISO-HDLC.
        assert_eq!(crc(b"123456789"), 0xcbf4_3926);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn combined_is_whole(len in 0usize..300_000, cut in 0usize..300_000, seed: u8) {
            let bytes: Vec<u8> = (0..len).map(|i| (i as u8).wrapping_mul(31) ^ seed).collect();
            prop_assert_eq!(combine_blocks(&block_crcs(&bytes), len as u64), crc(&bytes));
            let (a, b) = bytes.split_at(cut.min(len));
            let mut running = RunningCrc::default();
            running.append(crc(a), a.len() as u64);
            running.append(crc(b), b.len() as u64);
            prop_assert_eq!((running.crc(), running.len()), (crc(&bytes), len as u64));
        }
    }

    #[test]
    fn zeros_have_the_crc_of_zeros() {
        for len in [0, 1, 2, 3, 1000, 65_536, 1_048_577] {
            assert_eq!(zeros(len), crc(&vec![0; len as usize]), "{len} zeros");
        }
        let (mut twice, half) = (RunningCrc::default(), 1 << 40);
        twice.append(zeros(half), half);
        twice.append(zeros(half), half);
        assert_eq!(zeros(2 * half), twice.crc());
    }

    #[test]
    fn a_flipped_bit_is_found() {
        let mut bytes = vec![7; 3 * BLOCK_BYTES + 5];
        let crcs = block_crcs(&bytes);
        assert!(blocks_match(&bytes, &crcs));
        bytes[2 * BLOCK_BYTES] ^= 1;
        assert_eq!(first_bad_block(&bytes, &crcs), Some(2));
        assert_eq!(first_bad_block(&bytes[..BLOCK_BYTES], &crcs), Some(1));
    }
}
