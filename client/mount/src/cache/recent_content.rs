//! The content of small files that this mount has just written or fetched ahead. Programs such as `pip` and `git` read each file
//! back, and the kernel drops the pages of a file whose modification time has changed.
//!
//! With a disk cache, an entry also says where a file that has been read lies there. Reading it again then needs no query.
//!
//! An entry belongs to one generation of one inode. Its checksum and time must match too, because a restore of the masters reuses generations.

use bytes::Bytes;
use gabion_client::{CachedFile, Metadata};
use gabion_protocol::checksum;
use parking_lot::Mutex;

use crate::cache::weighted_lru::WeightedLru;
use crate::posix::nodes::Node;

/// Bytes of memory that an entry takes besides its content.
const ENTRY_BYTES: usize = 160;

/// Identifies the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    generation: u32,
    crc: Option<u32>,
    modified_ms: i64,
}

impl Version {
    pub(crate) fn of(file: &Metadata) -> Self {
        Self {
            generation: file.generation,
            crc: file.entry.known_crc(),
            modified_ms: file.entry.modified_ms,
        }
    }
}

/// Where the content of a file can be found without a query.
#[derive(Debug, Clone, Default)]
pub(crate) struct Content {
    pub(crate) in_memory: Option<Bytes>,
    pub(crate) on_disk: Option<CachedFile>,
    /// Whether the last read has not found it on the disk. The file is then opened and fetched ahead like any other.
    has_missed: bool,
}

impl Content {
    /// Returns whether a read will probably need no query.
    pub(crate) fn is_at_hand(&self) -> bool {
        self.in_memory.is_some() || (self.on_disk.is_some() && !self.has_missed)
    }
}

/// The version and the content of each file.
#[derive(Debug)]
pub(crate) struct RecentContent(Mutex<WeightedLru<(Version, Content)>>);

impl RecentContent {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Mutex::new(WeightedLru::new(bytes_max)))
    }

    /// Keeps `content` if the masters' answer proves that it is the whole `file`.
    pub(crate) fn keep(&self, node: Node, file: &Metadata, content: Bytes) {
        if (file.entry.length, file.entry.known_crc()) == (content.len() as u64, Some(checksum::crc(&content))) {
            self.update(node, Version::of(file), |kept| kept.in_memory = Some(content));
        }
    }

    /// Records where the disk cache keeps `file`, if it does.
    pub(crate) fn keep_on_disk(&self, node: Node, file: &Metadata, place: Option<CachedFile>) {
        if place.is_some() {
            self.update(node, Version::of(file), |kept| kept.on_disk = place);
        }
    }

    /// Records whether a read has found `version` of `node` in the disk cache.
    pub(crate) fn looked_on_disk(&self, node: Node, version: Version, is_found: bool) {
        self.update(node, version, |kept| kept.has_missed = !is_found);
    }

    /// Applies `change` to the entry for `version` of `node`, and drops that of any other version.
    fn update<T>(&self, node: Node, version: Version, change: impl FnOnce(&mut Content) -> T) -> T {
        let files = &mut *self.0.lock();
        let kept = files.remove(node).filter(|(kept, _)| *kept == version);
        let mut content = kept.map(|(_, content)| content).unwrap_or_default();
        let result = change(&mut content);
        if content.in_memory.is_some() || content.on_disk.is_some() {
            let bytes = ENTRY_BYTES + content.in_memory.as_ref().map_or(0, Bytes::len);
            files.put(node, (version, content), bytes);
        }
        result
    }

    /// Returns whether the content of some generation of `node` is here.
    pub(crate) fn contains(&self, node: Node) -> bool {
        self.0.lock().get(node).is_some_and(|(_, content)| content.is_at_hand())
    }

    /// Returns the content of `node` at `version`, for a read that ends at the offset `end`. After a read that reaches the end of
    /// the file the kernel has its pages, so the copy in memory is dropped.
    pub(crate) fn read(&self, node: Node, version: Version, end: u64) -> Content {
        self.update(node, version, |kept| {
            let content = kept.clone();
            kept.in_memory.take_if(|bytes| end >= bytes.len() as u64);
            content
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_generation_with_an_equal_checksum_is_other_content() {
        let (recent, mut file) = (RecentContent::new(1 << 20), crate::cache::metadata::tests::file(5, 3));
        file.entry.crc = checksum::crc(b"old");
        recent.keep(Node(2), &file, "old".into());
        assert!(recent.read(Node(2), Version::of(&file), 0).is_at_hand());
        file.entry.modified_ms += 1;
        assert!(!recent.read(Node(2), Version::of(&file), 0).is_at_hand());
    }
}
