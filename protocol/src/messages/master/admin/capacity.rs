//! How much file data still fits into a cluster. Every figure of free space that users see is computed here.

use serde::{Deserialize, Serialize};

use crate::messages::master::Load;

/// The space for files with a certain number of replicas. Each byte of a file counts once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Capacity {
    /// The size of the chunkservers that are not lost, in bytes of file data.
    pub bytes_total: u64,
    /// The bytes of file data that can still be written.
    pub bytes_free: u64,
    /// The number of chunkservers that are not lost.
    pub servers: u32,
}

impl Load {
    /// Returns this load with only the free space that new chunks of `chunk_bytes` can use. A chunk is placed before its length is
    /// known, and must fit on one disk, so up to a chunk's worth on each disk is of no use.
    #[must_use]
    pub fn usable_for(self, chunk_bytes: u64) -> Self {
        let disks = u64::from(self.disks_ok.max(1));
        let on_all_disks = self.bytes_free.saturating_sub(chunk_bytes.saturating_mul(disks));
        // The server still gets chunks while a chunk's worth is free in all, and its emptiest disk has at least its share of that.
        let on_one_disk = self.bytes_free.saturating_sub(chunk_bytes).div_ceil(disks);
        Self {
            bytes_free: on_all_disks.max(on_one_disk),
            ..self
        }
    }
}

impl Capacity {
    /// Returns the capacity for files with `replicas` replicas. `servers` has the usable space of each chunkserver that is not lost.
    #[must_use]
    pub fn of(servers: &[Load], replicas: u8) -> Self {
        let replicas = usize::from(replicas.max(1));
        let mut free = Vec::from_iter(servers.iter().map(|load| load.bytes_free));
        free.sort_unstable_by_key(|free| std::cmp::Reverse(*free));
        // No server holds two replicas of a chunk. If the emptiest ones hold one each, the others must hold the rest.
        let beside = |emptiest: usize| sum(free.iter().skip(emptiest).copied()) / (replicas - emptiest) as u64;
        let fully_replicated = (0..replicas).map(beside).min().unwrap_or(0);
        // After that, writes still succeed for as long as two servers have space.
        let bytes_free = fully_replicated.max(free.get(1).copied().unwrap_or(0));
        let stored_replicas = replicas.min(servers.len()).max(1) as u64;
        let bytes_total = sum(servers.iter().map(|load| load.bytes_total)) / stored_replicas;
        Self {
            bytes_total: bytes_total.max(bytes_free),
            bytes_free,
            servers: u32::try_from(servers.len()).unwrap_or(u32::MAX),
        }
    }
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn load(bytes_free: u64) -> Load {
        Load {
            bytes_total: 1000,
            bytes_free,
            disks_ok: 1,
            ..Load::default()
        }
    }

    /// Writes single bytes to the emptiest servers until too few have space, and returns their number.
    fn written(mut free: Vec<u64>, replicas: u8) -> u64 {
        let mut written = 0;
        loop {
            free.retain(|free| *free > 0);
            if free.len() < usize::from(replicas.min(2)) {
                return written;
            }
            free.sort_unstable();
            free.iter_mut().rev().take(replicas.into()).for_each(|free| *free -= 1);
            written += 1;
        }
    }

    proptest! {
        #[test]
        fn free_space_can_be_written(free in proptest::collection::vec(0u64..40, 0..7), replicas in 1u8..6) {
            let loads = Vec::from_iter(free.iter().copied().map(load));
            let (shown, written) = (Capacity::of(&loads, replicas).bytes_free, written(free, replicas));
            // The last byte may have fewer replicas than the others.
            prop_assert!((shown..=shown + 1).contains(&written), "{shown} shown, {written} written");
            prop_assert_eq!(shown == 0, written == 0);
        }
    }

    #[test]
    fn less_than_a_chunk_on_each_disk_is_not_free() {
        let usable = |bytes_free, disks_ok| {
            let load = Load {
                disks_ok,
                ..load(bytes_free)
            };
            load.usable_for(64).bytes_free
        };
        assert_eq!([usable(63, 1), usable(100, 1)], [0, 36]);
        assert_eq!([usable(63, 2), usable(100, 2), usable(500, 2)], [0, 18, 372]);
    }

    #[test]
    fn the_size_counts_only_replicas_that_can_be_placed() {
        let total = |servers| Capacity::of(&vec![load(0); servers], 3).bytes_total;
        assert_eq!([0, 2, 3, 6].map(total), [0, 1000, 1000, 2000]);
    }
}
