//! Finds the keys that one listing has and another lacks, in constant memory.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

const SLOTS: usize = 1 << 20;

/// Each slot has the exclusive or of the hashes of its keys, so a key that both listings have cancels itself out.
pub(super) struct Difference(Vec<u64>);

fn hash(key: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(key)
}

impl Difference {
    pub(super) fn new() -> Self {
        Self(vec![0; SLOTS])
    }

    /// Counts a key of either listing.
    pub(super) fn toggle(&mut self, key: &str) {
        let hash = hash(key);
        self.0[hash as usize % SLOTS] ^= hash;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|slot| *slot == 0)
    }

    /// Whether `key` may be in only one listing. Few other keys share its slot.
    pub(super) fn may_contain(&self, key: &str) -> bool {
        self.0[hash(key) as usize % SLOTS] != 0
    }
}
