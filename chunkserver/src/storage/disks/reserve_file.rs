//! The reserve file: the part of a disk's reserve that is allocated, so that no other program can take it.
//!
//! A server refuses new chunks while some space is left, but other programs write to the same file system. When that is full to
//! the last byte, the index accepts not even deletions, and small chunks, which have no files, could never be removed. Then the
//! file is deleted and the index gets its space; it is created again when all of the reserve is free.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gabion_protocol::reserve::Reserve;
use parking_lot::Mutex;

/// Most bytes of the file: space for another segment of the log, for the rows that RocksDB has in memory, and some for its
/// compactions.
const BYTES_MAX: u64 = 128 << 20;
/// Time between two attempts to create it: a quota may forbid what the file system reports as free.
const AGAIN: Duration = Duration::from_secs(60);

/// The reserve file of one disk.
#[derive(Debug)]
pub(in crate::storage) struct ReserveFile {
    file: Reserve,
    bytes: u64,
    /// Bytes that the file takes at present.
    held: AtomicU64,
    tried: Mutex<Option<Instant>>,
}

impl ReserveFile {
    /// Returns the reserve file for a disk that keeps `reserve` bytes free in all. It creates nothing yet.
    pub(in crate::storage) fn new(disk_dir: &Path, reserve: u64) -> Arc<Self> {
        let bytes = BYTES_MAX.min(reserve / 2);
        let file = Reserve::new(disk_dir, bytes);
        let held = AtomicU64::new(file.held());
        let tried = Mutex::default();
        Arc::new(Self {
            file,
            bytes,
            held,
            tried,
        })
    }

    /// Returns the number of bytes that the file takes at present.
    pub(in crate::storage) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Creates the file if it is missing, `is_free` says that all of the reserve is free, and the last attempt is long enough
    /// ago. It may block for a while.
    pub(super) fn maintain(&self, is_free: bool) {
        // The file may have been deleted from outside.
        self.held.store(self.file.held(), Ordering::Relaxed);
        let mut tried = self.tried.lock();
        if self.held() < self.bytes && is_free && tried.is_none_or(|at| at.elapsed() >= AGAIN) {
            *tried = Some(Instant::now());
            self.file.make();
            self.held.store(self.file.held(), Ordering::Relaxed);
        }
    }

    /// Deletes the file, so that the index gets its space. Returns whether there was any.
    pub(in crate::storage) fn release(&self) -> bool {
        let was_held = self.held() > 0;
        if was_held {
            self.file.release();
            self.held.store(0, Ordering::Relaxed);
        }
        was_held
    }
}
