//! The content of small files that this mount has just written or fetched ahead. Programs such as `pip` and `git` read each file
//! back, and the kernel drops the pages of a file whose modification time has changed.
//!
//! An entry belongs to one generation of one inode, so it can never be outdated.

use bytes::Bytes;
use gabion_client::Metadata;
use gabion_protocol::checksum;
use lru::LruCache;
use parking_lot::Mutex;

use crate::nodes::Node;

/// Bytes of memory that an entry takes besides its content.
const ENTRY_BYTES: usize = 128;

#[derive(Debug)]
pub(crate) struct RecentContent {
    bytes_max: usize,
    files: Mutex<Files>,
}

#[derive(Debug)]
struct Files {
    /// The generation and the content of each file.
    entries: LruCache<Node, (u32, Bytes)>,
    bytes: usize,
}

impl Files {
    fn remove(&mut self, node: Node) {
        if let Some((_, content)) = self.entries.pop(&node) {
            self.bytes -= content.len() + ENTRY_BYTES;
        }
    }
}

impl RecentContent {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let files = Files {
            entries: LruCache::unbounded(),
            bytes: 0,
        };
        Self {
            bytes_max,
            files: Mutex::new(files),
        }
    }

    /// Keeps `content` if the masters' answer proves that it is the whole `file`.
    pub(crate) fn keep(&self, node: Node, file: &Metadata, content: Bytes) {
        if (file.entry.length, file.entry.known_crc()) != (content.len() as u64, Some(checksum::crc(&content))) {
            return;
        }
        let files = &mut *self.files.lock();
        files.remove(node);
        files.bytes += content.len() + ENTRY_BYTES;
        files.entries.put(node, (file.generation, content));
        while files.bytes > self.bytes_max
            && let Some((&oldest, _)) = files.entries.peek_lru()
        {
            files.remove(oldest);
        }
    }

    /// Returns whether the content of some generation of `node` is here.
    pub(crate) fn contains(&self, node: Node) -> bool {
        self.files.lock().entries.contains(&node)
    }

    /// Returns the content of `node` at `generation`, for a read that ends at the offset `end`. After a read that reaches the end of
    /// the file the kernel has its pages, so the entry is dropped.
    pub(crate) fn read(&self, node: Node, generation: u32, end: u64) -> Option<Bytes> {
        let files = &mut *self.files.lock();
        let (kept, content) = files.entries.peek(&node)?.clone();
        if kept != generation || end >= content.len() as u64 {
            files.remove(node);
        }
        (kept == generation).then_some(content)
    }
}
