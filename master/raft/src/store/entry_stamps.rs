//! Gives each directory a number that changes whenever its entries do, so that a client can tell whether its listing is still complete.
//!
//! The numbers are neither stored nor the same on all masters, and directories share them. That only makes a client list a directory again.
//!
//! Invariant: a stamp changes after the rows are written, and before a reader who waits for that write continues.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU32, Ordering};

use gabion_protocol::ids::Ino;

use gabion_state::key::Kind;

/// The number of counters that the directories share.
const COUNTERS: usize = 1 << 16;

#[derive(derive_more::Debug)]
#[debug("EntryStamps")]
pub(super) struct EntryStamps {
    /// A random key. It tells these stamps from those of other databases and processes, and hides from clients which directories share a
    /// counter, and how far that has moved.
    key: RandomState,
    counters: Box<[AtomicU32]>,
}

impl Default for EntryStamps {
    fn default() -> Self {
        Self {
            key: RandomState::new(),
            counters: (0..COUNTERS).map(|_| AtomicU32::new(0)).collect(),
        }
    }
}

impl EntryStamps {
    fn counter(&self, directory: Ino) -> &AtomicU32 {
        // Directories that were created at about the same time never share one.
        let shift = self.key.hash_one(directory.0 / COUNTERS as u64);
        &self.counters[directory.0.wrapping_add(shift) as usize % COUNTERS]
    }

    /// Returns the current stamp of `directory`.
    pub(super) fn of(&self, directory: Ino) -> u64 {
        self.key
            .hash_one((directory, self.counter(directory).load(Ordering::Acquire)))
    }

    /// Records that the row at `key` has been written or deleted.
    pub(super) fn written(&self, key: &[u8]) {
        if let Some(directory) = key.strip_prefix(&[Kind::Dentry as u8]).and_then(<[u8]>::first_chunk) {
            self.counter(Ino(u64::from_be_bytes(*directory)))
                .fetch_add(1, Ordering::Release);
        }
    }
}
