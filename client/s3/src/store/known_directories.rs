//! The directories that a gateway has recently found to exist.
//!
//! This is only a hint, which saves a query before the write of a short object. The masters still refuse an object whose directory
//! is missing, and the gateway then creates it.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

use gabion_client::FsPath;

const SLOTS: usize = 4096;

/// The hashes of paths. A new one replaces the one that had its slot.
#[derive(Debug)]
pub(crate) struct KnownDirectories {
    hasher: RandomState,
    slots: Box<[AtomicU64]>,
}

impl KnownDirectories {
    pub(crate) fn new() -> Self {
        Self {
            hasher: RandomState::new(),
            slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    pub(crate) fn contains(&self, path: &FsPath) -> bool {
        let (slot, hash) = self.slot(path);
        slot.load(Ordering::Relaxed) == hash
    }

    pub(crate) fn insert(&self, path: &FsPath) {
        let (slot, hash) = self.slot(path);
        slot.store(hash, Ordering::Relaxed);
    }

    pub(crate) fn remove(&self, path: &FsPath) {
        self.slot(path).0.store(0, Ordering::Relaxed);
    }

    fn slot(&self, path: &FsPath) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(path.as_str());
        (&self.slots[(hash % SLOTS as u64) as usize], hash)
    }
}
