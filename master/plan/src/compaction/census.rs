//! Finds the chunks of a file of which much has been overwritten. Copying the rest of such a chunk frees its space.
//!
//! A chunk's row counts its references but not its used bytes, so the census adds those up from the file's extents.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use gabion_protocol::ids::ChunkId;

use super::budget::LOGGED_BYTES;
use gabion_state::key::{Chunk, Extent, Phase};

/// The most chunks that one census counts. A file with more chunks gets several censuses, in the order of the chunks' ids.
pub(super) const CHUNKS_MAX: usize = 1 << 16;
/// The fewest unused bytes that are worth compacting a file for.
const WASTE_MIN: u64 = 64 << 10;
/// A chunk is nearly dead if it is this many times as long as its used bytes.
const NEARLY_DEAD: u64 = 8;

/// How much of a wasteful chunk the file no longer uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Waste {
    Much,
    NearlyAll,
}

/// The used bytes of some of a file's chunks.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// Chunks with lower ids have been counted by an earlier census.
    from: Option<ChunkId>,
    /// Chunks with this or a higher id are left to a later census.
    until: Option<ChunkId>,
    limit: usize,
    uses: BTreeMap<ChunkId, Use>,
    /// The chunks that are less than two thirds in use, each with its length and its used bytes.
    candidates: Vec<(ChunkId, u64, u64)>,
    /// The total length of the chunks that have been judged.
    stored_bytes: u64,
    /// The bytes that the file uses in those chunks.
    used_bytes: u64,
}

/// How a file uses a chunk.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Use {
    extents: u64,
    bytes: u64,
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

    /// Counts an extent of the file.
    pub(super) fn count(&mut self, extent: &Extent) {
        if Some(extent.chunk) < self.from || self.until.is_some_and(|until| extent.chunk >= until) {
            return;
        }
        let used = self.uses.entry(extent.chunk).or_default();
        used.extents += 1;
        used.bytes += extent.length;
        if self.uses.len() > self.limit {
            self.until = self.uses.pop_last().map(|(chunk, _)| chunk);
        }
    }

    /// Returns the number of extents that have been counted in each chunk.
    pub(super) fn extents(&self) -> impl Iterator<Item = (ChunkId, u64)> {
        self.uses.iter().map(|(chunk, used)| (*chunk, used.extents))
    }

    /// Removes and returns the next chunk to [`judge`](Self::judge), once all extents have been counted.
    pub(super) fn pop(&mut self) -> Option<(ChunkId, Use)> {
        self.uses.pop_first()
    }

    /// Compares the length of `chunk` with its used bytes.
    pub(super) fn judge(&mut self, (id, used): (ChunkId, Use), chunk: &Chunk) {
        self.stored_bytes += chunk.length;
        self.used_bytes += used.bytes;
        if chunk.phase == Phase::Sealed && 2 * chunk.length > 3 * used.bytes {
            self.candidates.push((id, chunk.length, used.bytes));
        }
    }

    /// Returns the chunks to empty, and the chunk at which the next census begins if one is needed.
    ///
    /// A chunk may take three times its used bytes, because the rest is likely to be overwritten or merged anyway. An idle file
    /// also gives up its emptiest chunks until it is within [`Self::idle_bytes_max`]. Freeing a byte costs at most two copied bytes.
    pub(super) fn finish(&mut self, is_busy: bool) -> (HashMap<ChunkId, Waste>, Option<ChunkId>) {
        let to_free = match self.stored_bytes.checked_sub(self.idle_bytes_max()) {
            Some(excess @ 1..) if !is_busy => excess.max(WASTE_MIN),
            _ => 0,
        };
        self.candidates
            .sort_by_key(|&(_, length, used)| Reverse(1000 * (length - used) / length));
        let mut wasted_bytes = 0;
        self.candidates.retain(|&(_, length, used)| {
            let is_chosen = length > 3 * used || wasted_bytes < to_free;
            wasted_bytes += if is_chosen { length - used } else { 0 };
            is_chosen
        });
        if wasted_bytes < WASTE_MIN {
            self.candidates.clear();
        }
        let wasteful = self.candidates.drain(..).map(|(id, length, used)| {
            let is_nearly_dead = length >= NEARLY_DEAD * used;
            (id, if is_nearly_dead { Waste::NearlyAll } else { Waste::Much })
        });
        (wasteful.collect(), self.until)
    }

    /// Returns the space that an idle file may take: 1.5 times its data. A small file may take up to twice its data, because its new
    /// chunks cost double.
    fn idle_bytes_max(&self) -> u64 {
        self.used_bytes + (2 * LOGGED_BYTES).clamp(self.used_bytes / 2, self.used_bytes)
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::{Timeline, VolumeId};

    use super::*;
    use gabion_state::key::Revision;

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
                census.count(extent);
                assert!(census.uses.len() <= 7);
            }
            counted
                .extend(std::iter::from_fn(|| census.pop()).map(|(id, used)| (id.counter, used.extents, used.bytes)));
            (_, from) = census.finish(false);
            if from.is_none() {
                break;
            }
        }
        let expected: Vec<_> = (1..=100).map(|counter| (counter, 3, 3 * counter)).collect();
        assert_eq!(counted, expected);
    }
}
