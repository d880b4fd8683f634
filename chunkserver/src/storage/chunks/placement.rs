//! Which of a server's disks gets a new chunk: each in proportion to its free space, so that all of them work and fill up
//! together. If the disk with the most free space were always chosen, it would get every chunk. This module has no side effects.
//!
//! It is weighted rendezvous hashing: each disk has a score computed from the ids of chunk and disk and from its free space, and
//! the highest gets the chunk. No state is kept.

use gabion_protocol::{ChunkId, DiskId};

/// Returns the score of `disk`, which has `free` bytes free, for `chunk`. The disk with the highest score gets the chunk.
pub(in crate::storage) fn rendezvous_score(chunk: ChunkId, disk: DiskId, free: u64) -> u64 {
    let mut state = 0;
    for bytes in [&chunk.to_bytes()[..], &disk.0[..]] {
        for word in bytes.chunks(8) {
            let mut whole = [0; 8];
            whole[..word.len()].copy_from_slice(word);
            state = mix(state ^ u64::from_le_bytes(whole));
        }
    }
    // Within (0, 1): the logarithm is finite and below 0.
    let uniform = ((state >> 11) as f64 + 0.5) / (1_u64 << 53) as f64;
    let score = free as f64 / -uniform.ln();
    // Numbers that are not negative have the order of their bits.
    score.to_bits()
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood: Fast Splittable Pseudorandom Number Generators, 2014).
fn mix(state: u64) -> u64 {
    let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::testing::chunk;

    #[test]
    fn each_disk_gets_its_part_of_the_chunks() {
        const CHUNKS: u64 = 40_000;
        let free = [1_u64 << 40, 2 << 40, 5 << 40, 0];
        let mut got = [0; 4];
        for counter in 0..CHUNKS {
            let draws = free
                .iter()
                .zip(0..)
                .map(|(free, number)| rendezvous_score(chunk(counter), DiskId([number; 16]), *free));
            let best = draws.enumerate().max_by_key(|(_, score)| *score);
            got[best.unwrap().0] += 1;
        }
        for (got, part) in got.into_iter().zip([1, 2, 5, 0]) {
            let expected = CHUNKS * part / 8;
            assert!(
                got >= expected * 95 / 100 && got <= expected * 105 / 100,
                "{got} of {expected}"
            );
        }
    }
}
