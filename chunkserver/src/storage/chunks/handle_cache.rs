//! The records and file handles of the chunks read last, so that a reader's next request needs neither a lookup nor an open.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::sync::Arc;

use gabion_protocol::ChunkId;
use parking_lot::Mutex;

use super::lookup::Found;

/// Most chunks whose record and file handle are cached: bounds open files and memory (16 KiB of CRCs at most each).
const WARM_MAX: usize = 512;

/// The record and file handle of a sealed chunk.
#[derive(Debug, Clone)]
pub(in crate::storage) struct Entry {
    pub(in crate::storage) found: Found,
    /// `None` for blobs.
    pub(in crate::storage) file: Option<Arc<File>>,
    /// Where the last long read of the file has ended. It is locked while such a read is loaded into the page cache.
    pub(in crate::storage) streamed_to: Arc<tokio::sync::Mutex<Option<u64>>>,
    pub(in crate::storage) used: u64,
}

/// A cache of the records and file handles of the chunks read last.
#[derive(Debug, Default)]
pub(in crate::storage) struct HandleCache(Mutex<WarmMap>);

#[derive(Debug, Default)]
struct WarmMap {
    entries: HashMap<ChunkId, Entry>,
    /// By `used`: the first is evicted next.
    by_use: BTreeMap<u64, ChunkId>,
    clock: u64,
    /// Number of calls of [`HandleCache::forget`].
    forgotten: u64,
}

impl HandleCache {
    pub(in crate::storage) fn find(&self, chunk: ChunkId) -> Option<Entry> {
        let map = &mut *self.0.lock();
        map.clock += 1;
        let entry = map.entries.get_mut(&chunk)?;
        map.by_use.remove(&entry.used);
        entry.used = map.clock;
        map.by_use.insert(entry.used, chunk);
        Some(entry.clone())
    }

    /// Returns a number that changes whenever a chunk is forgotten.
    pub(super) fn forgotten(&self) -> u64 {
        self.0.lock().forgotten
    }

    /// Keeps `entry`, unless a chunk was forgotten since [`Self::forgotten`] returned `forgotten`: it may be this one, looked up
    /// before its replica was dropped or set aside.
    pub(in crate::storage) fn keep(&self, chunk: ChunkId, entry: Entry, forgotten: u64) {
        let map = &mut *self.0.lock();
        if map.forgotten != forgotten {
            return;
        }
        map.clock += 1;
        let used = map.clock;
        if let Some(replaced) = map.entries.insert(chunk, Entry { used, ..entry }) {
            map.by_use.remove(&replaced.used);
        }
        map.by_use.insert(used, chunk);
        if map.entries.len() > WARM_MAX
            && let Some((_, oldest)) = map.by_use.pop_first()
        {
            map.entries.remove(&oldest);
        }
    }

    /// Removes `chunk` from the cache, because its replica was dropped or set aside.
    pub(in crate::storage) fn forget(&self, chunk: ChunkId) {
        let map = &mut *self.0.lock();
        map.forgotten += 1;
        if let Some(entry) = map.entries.remove(&chunk) {
            map.by_use.remove(&entry.used);
        }
    }
}
