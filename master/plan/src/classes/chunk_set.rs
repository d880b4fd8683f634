//! A compact set of chunks. Their ids are counters, so compressed bitmaps need about two bytes for each.

use std::collections::BTreeMap;
use std::ops::Bound;

use gabion_protocol::ids::ChunkId;
use roaring::RoaringBitmap;

/// An ordered set of chunks. Each bitmap holds the lower half of the counters, and its key has the rest of their ids.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ChunkSet(BTreeMap<ChunkId, RoaringBitmap>);

fn split(chunk: ChunkId) -> (ChunkId, u32) {
    let low = chunk.counter as u32;
    let counter = chunk.counter - u64::from(low);
    (ChunkId { counter, ..chunk }, low)
}

impl ChunkSet {
    /// Adds `chunk`.
    pub fn insert(&mut self, chunk: ChunkId) {
        let (base, low) = split(chunk);
        self.0.entry(base).or_default().insert(low);
    }

    /// Removes `chunk`.
    pub fn remove(&mut self, chunk: ChunkId) {
        let (base, low) = split(chunk);
        if let Some(bitmap) = self.0.get_mut(&base) {
            bitmap.remove(low);
        }
    }

    /// Returns whether the set has `chunk`.
    #[must_use]
    pub fn contains(&self, chunk: ChunkId) -> bool {
        let (base, low) = split(chunk);
        self.0.get(&base).is_some_and(|bitmap| bitmap.contains(low))
    }

    /// Returns the chunks after `after` in ascending order, or all of them.
    pub fn after(&self, after: Option<ChunkId>) -> impl Iterator<Item = ChunkId> + '_ {
        let start = after.map(split);
        let first = start.map_or(Bound::Unbounded, |(base, _)| Bound::Included(base));
        let chunks = self
            .0
            .range((first, Bound::Unbounded))
            .flat_map(move |(&base, bitmap)| {
                let from = start.filter(|(first, _)| *first == base).map_or(0, |(_, low)| low);
                bitmap.range(from..).map(move |low| ChunkId {
                    counter: base.counter + u64::from(low),
                    ..base
                })
            });
        chunks.filter(move |chunk| Some(*chunk) != after)
    }

    /// Removes the lowest chunk, and returns it.
    pub fn pop_first(&mut self) -> Option<ChunkId> {
        let first = self.after(None).next()?;
        self.remove(first);
        Some(first)
    }
}
