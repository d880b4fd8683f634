//! The content of small files that this mount has just written or fetched ahead. Programs such as `pip` and `git` read each file
//! back, and the kernel drops the pages of a file whose modification time has changed.
//!
//! An entry belongs to one generation of one inode. Its checksum must match too, because a restore of the masters reuses generations.

use bytes::Bytes;
use gabion_client::Metadata;
use gabion_protocol::checksum;
use parking_lot::Mutex;

use crate::nodes::Node;
use crate::weighted_lru::WeightedLru;

/// Bytes of memory that an entry takes besides its content.
const ENTRY_BYTES: usize = 128;

/// Identifies the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    generation: u32,
    crc: Option<u32>,
}

impl Version {
    pub(crate) fn of(file: &Metadata) -> Self {
        Self {
            generation: file.generation,
            crc: file.entry.known_crc(),
        }
    }
}

/// The version and the content of each file.
#[derive(Debug)]
pub(crate) struct RecentContent(Mutex<WeightedLru<(Version, Bytes)>>);

impl RecentContent {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Mutex::new(WeightedLru::new(bytes_max)))
    }

    /// Keeps `content` if the masters' answer proves that it is the whole `file`.
    pub(crate) fn keep(&self, node: Node, file: &Metadata, content: Bytes) {
        if (file.entry.length, file.entry.known_crc()) == (content.len() as u64, Some(checksum::crc(&content))) {
            let bytes = content.len() + ENTRY_BYTES;
            self.0.lock().put(node, (Version::of(file), content), bytes);
        }
    }

    /// Returns whether the content of some generation of `node` is here.
    pub(crate) fn contains(&self, node: Node) -> bool {
        self.0.lock().get(node).is_some()
    }

    /// Returns the content of `node` at `version`, for a read that ends at the offset `end`. After a read that reaches the end of
    /// the file the kernel has its pages, so the entry is dropped.
    pub(crate) fn read(&self, node: Node, version: Version, end: u64) -> Option<Bytes> {
        let files = &mut *self.0.lock();
        let (kept, content) = files.get(node)?.clone();
        if kept != version || end >= content.len() as u64 {
            files.remove(node);
        }
        (kept == version).then_some(content)
    }
}
