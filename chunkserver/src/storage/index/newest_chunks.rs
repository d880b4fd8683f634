//! Remembers the highest chunk ids that were written to a disk, so that most new chunks need no lookup in its index. A new chunk
//! is looked up on every disk, so this also keeps writes from waiting for a slow disk that they do not use.
//!
//! The masters number chunks in order, and clients write them in about that order.
//!
//! Invariant: every chunk that was ever written here is at most `floor`, or in `above`.

use std::collections::BTreeSet;

use gabion_protocol::ChunkId;

/// Most ids that are kept: those that some dozen busy clients are granted ahead.
const KEPT_MAX: usize = 4096;

/// The highest ids of the chunks that were written to one disk.
#[derive(Debug)]
pub(in crate::storage) struct NewestChunks {
    floor: Option<ChunkId>,
    above: BTreeSet<ChunkId>,
}

impl NewestChunks {
    /// Begins with a disk whose highest chunk is `last`.
    pub(in crate::storage) fn after(last: Option<ChunkId>) -> Self {
        Self {
            floor: last,
            above: BTreeSet::new(),
        }
    }

    /// Records that `chunk` is about to be written.
    pub(in crate::storage) fn insert(&mut self, chunk: ChunkId) {
        if Some(chunk) > self.floor && self.above.insert(chunk) && self.above.len() > KEPT_MAX {
            self.floor = self.above.pop_first();
        }
    }

    /// Returns whether `chunk` is certainly not on the disk.
    pub(super) fn excludes(&self, chunk: ChunkId) -> bool {
        Some(chunk) > self.floor && !self.above.contains(&chunk)
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::{Timeline, VolumeId};

    use super::*;

    fn chunk(counter: u64) -> ChunkId {
        ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter,
        }
    }

    #[test]
    fn chunks_that_come_out_of_order_need_no_lookup_and_none_is_forgotten() {
        let mut newest = NewestChunks::after(Some(chunk(99)));
        let end = 128 + 3 * KEPT_MAX as u64;
        for counter in (128..end).map(|counter| counter ^ 63) {
            assert!(newest.excludes(chunk(counter)), "{counter}");
            newest.insert(chunk(counter));
        }
        newest.insert(chunk(100));
        let mut written = (0..=100).chain(128..end);
        assert_eq!(written.find(|counter| newest.excludes(chunk(*counter))), None);
        assert_eq!(newest.above.len(), KEPT_MAX);
    }
}
