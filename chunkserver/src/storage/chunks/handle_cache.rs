//! The records and file handles of the chunks read last, so that a reader's next request needs neither a lookup nor an open.

use std::fs::File;
use std::num::NonZeroUsize;
use std::sync::Arc;

use gabion_protocol::ChunkId;
use lru::LruCache;
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tokio_util::sync::CancellationToken;

use super::lookup::Found;
use crate::storage::scheduler::read_ahead::ReadAhead;

/// The chunks that are cached for each disk. Each takes an open file, and up to 16 KiB of CRCs.
const ENTRIES_PER_DISK: usize = 1024;
/// So many are cached even if the process may open few files.
const ENTRIES_MIN: NonZeroUsize = NonZeroUsize::new(512).unwrap();
/// The cache takes at most one in this many of the files that the process may open. Connections leave an eighth of them free.
const FILES_ONE_IN: u64 = 16;

/// The record and file handle of a sealed chunk.
#[derive(Debug, Clone)]
pub(in crate::storage) struct Entry {
    pub(in crate::storage) found: Found,
    /// `None` for blobs.
    pub(in crate::storage) file: Option<Arc<File>>,
    /// Where the last long read of the file has ended. It is locked while such a read is loaded into the page cache.
    pub(in crate::storage) streamed_to: Arc<tokio::sync::Mutex<Option<u64>>>,
    /// The read-ahead, unless it is left to the kernel. A window's token is cancelled when its load has ended.
    pub(in crate::storage) read_ahead: Arc<Mutex<ReadAhead<CancellationToken>>>,
}

/// A cache of the records and file handles of the chunks read last.
#[derive(Debug)]
pub(in crate::storage) struct HandleCache(Mutex<Cached>);

#[derive(Debug)]
struct Cached {
    entries: LruCache<ChunkId, Entry>,
    /// Number of calls of [`HandleCache::forget`].
    forgotten: u64,
}

impl HandleCache {
    pub(in crate::storage) fn new(disks: usize) -> Self {
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / FILES_ONE_IN;
        let wanted = (disks * ENTRIES_PER_DISK).min(files.try_into().unwrap_or(usize::MAX));
        let entries = LruCache::new(ENTRIES_MIN.saturating_add(wanted.saturating_sub(ENTRIES_MIN.get())));
        Self(Mutex::new(Cached { entries, forgotten: 0 }))
    }

    pub(in crate::storage) fn find(&self, chunk: ChunkId) -> Option<Entry> {
        self.0.lock().entries.get(&chunk).cloned()
    }

    /// Returns a number that changes whenever a chunk is forgotten.
    pub(super) fn forgotten(&self) -> u64 {
        self.0.lock().forgotten
    }

    /// Keeps `entry`, unless a chunk was forgotten since [`Self::forgotten`] returned `forgotten`: it may be this one, looked up
    /// before its replica was dropped or set aside.
    ///
    /// Returns the entry to use. A stream's first requests open their chunk concurrently, but must share one read-ahead.
    pub(in crate::storage) fn keep(&self, chunk: ChunkId, entry: Entry, forgotten: u64) -> Entry {
        let map = &mut *self.0.lock();
        if let Some(first) = map.entries.get(&chunk)
            && first.found.record.replica == entry.found.record.replica
        {
            return first.clone();
        }
        if map.forgotten == forgotten {
            map.entries.put(chunk, entry.clone());
        }
        entry
    }

    /// Removes `chunk` from the cache, because its replica was dropped or set aside.
    pub(in crate::storage) fn forget(&self, chunk: ChunkId) {
        let map = &mut *self.0.lock();
        map.forgotten += 1;
        map.entries.pop(&chunk);
    }

    /// Empties the cache, because any replica may be gone.
    pub(in crate::storage) fn forget_all(&self) {
        let map = &mut *self.0.lock();
        map.forgotten += 1;
        map.entries.clear();
    }
}
