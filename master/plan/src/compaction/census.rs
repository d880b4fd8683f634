//! Finds the chunks of a file that have mostly been overwritten. Copying the rest of such a chunk frees its space.
//!
//! A chunk's row counts its references but not its used bytes, so the census adds those up from the file's extents. A chunk
//! that a snapshot or another file uses as well is left alone, because copying from it would free nothing.

use std::collections::{BTreeMap, HashSet};

use gabion_protocol::ids::ChunkId;

use gabion_state::key::{Chunk, Extent, Phase, Revision};

/// The most chunks that one census counts. A file with more chunks gets several censuses, in the order of the chunks' ids.
pub(super) const CHUNKS_MAX: usize = 1 << 16;
/// The fewest unused bytes that are worth compacting a file for.
const WASTE_MIN: u64 = 64 << 10;

/// The used bytes of some of a file's chunks.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// Chunks with lower ids have been counted by an earlier census.
    from: Option<ChunkId>,
    /// Chunks with this or a higher id are left to a later census.
    until: Option<ChunkId>,
    limit: usize,
    uses: BTreeMap<ChunkId, Use>,
    wasteful: HashSet<ChunkId>,
    wasted_bytes: u64,
}

/// How a file uses a chunk.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Use {
    extents: u64,
    bytes: u64,
    /// A snapshot adds a reference only when an extent changes, so the chunk's row does not show this.
    is_in_snapshot: bool,
}

impl Census {
    /// Returns a census of at most `limit` chunks, which begins at the chunk `from`.
    pub(super) fn new(from: Option<ChunkId>, limit: usize) -> Self {
        Self {
            from,
            limit,
            ..Self::default()
        }
    }

    /// Counts an extent of the file. `snapshot` is the revision of the newest snapshot that contains the file.
    pub(super) fn count(&mut self, extent: &Extent, snapshot: Option<Revision>) {
        if Some(extent.chunk) < self.from || self.until.is_some_and(|until| extent.chunk >= until) {
            return;
        }
        let used = self.uses.entry(extent.chunk).or_default();
        used.extents += 1;
        used.bytes += extent.length;
        used.is_in_snapshot |= Some(extent.since) <= snapshot;
        if self.uses.len() > self.limit {
            self.until = self.uses.pop_last().map(|(chunk, _)| chunk);
        }
    }

    /// Removes and returns the next chunk to [`judge`](Self::judge), once all extents have been counted.
    pub(super) fn pop(&mut self) -> Option<(ChunkId, Use)> {
        self.uses.pop_first()
    }

    /// Decides whether to empty `chunk`. In a file that `is_busy`, the rest of a chunk is likely to be overwritten soon, so it
    /// may take three times its used bytes. Otherwise it may take 1.2 times.
    pub(super) fn judge(&mut self, (id, used): (ChunkId, Use), chunk: &Chunk, is_busy: bool) {
        let allowed = used.bytes + if is_busy { 2 * used.bytes } else { used.bytes / 5 };
        // Extents may have been overwritten since they were counted, so the chunk can have fewer references.
        let is_shared = used.is_in_snapshot || chunk.references > used.extents;
        if chunk.phase == Phase::Sealed && !is_shared && chunk.length > allowed {
            self.wasteful.insert(id);
            self.wasted_bytes += chunk.length - used.bytes;
        }
    }

    /// Returns the chunks to empty, and the chunk at which the next census begins if one is needed.
    pub(super) fn finish(&mut self) -> (HashSet<ChunkId>, Option<ChunkId>) {
        if self.wasted_bytes < WASTE_MIN {
            self.wasteful.clear();
        }
        (std::mem::take(&mut self.wasteful), self.until)
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::{Timeline, VolumeId};

    use super::*;

    #[test]
    fn successive_censuses_count_each_chunk_once_and_in_full() {
        let extent = |counter| Extent {
            chunk: ChunkId {
                volume: VolumeId(0),
                timeline: Timeline(1),
                counter,
            },
            chunk_offset: 0,
            length: counter,
            crc: None,
            since: Revision::default(),
        };
        let mut extents: Vec<Extent> = (0..300).map(|number| extent(number % 100 + 1)).collect();
        fastrand::Rng::with_seed(1).shuffle(&mut extents);
        let (mut from, mut counted) = (None, Vec::new());
        loop {
            let mut census = Census::new(from, 7);
            for extent in &extents {
                census.count(extent, None);
                assert!(census.uses.len() <= 7);
            }
            counted
                .extend(std::iter::from_fn(|| census.pop()).map(|(id, used)| (id.counter, used.extents, used.bytes)));
            (_, from) = census.finish();
            if from.is_none() {
                break;
            }
        }
        let expected: Vec<_> = (1..=100).map(|counter| (counter, 3, 3 * counter)).collect();
        assert_eq!(counted, expected);
    }
}
