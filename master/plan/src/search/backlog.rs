//! The chunks that wait for repair, in one queue for each degree of redundancy.
//!
//! Invariant: a chunk is in at most one queue.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use gabion_protocol::ids::ChunkId;

/// Places of a turn that are reserved for each less urgent queue, so that chunks that cannot be repaired do not block it.
const RESERVED: usize = 64;

/// The queues, by the number of replicas that the readable data of their chunks is worth.
#[derive(Debug, Default)]
pub(super) struct Backlog(BTreeMap<usize, Queue>);

#[derive(Debug, Default)]
struct Queue {
    chunks: BTreeSet<ChunkId>,
    /// The chunk with which the last turn ended.
    last: Option<ChunkId>,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.0.values().map(|queue| queue.chunks.len()).sum()
    }

    /// Returns how many chunks with this `redundancy` wait.
    pub(super) fn len_of(&self, redundancy: usize) -> usize {
        self.0.get(&redundancy).map_or(0, |queue| queue.chunks.len())
    }

    /// Removes `chunk`, and returns whether it was waiting.
    pub(super) fn remove(&mut self, chunk: ChunkId) -> bool {
        self.0.values_mut().any(|queue| queue.chunks.remove(&chunk))
    }

    /// Puts `chunk` into the queue for `redundancy`. If more than `most` chunks would then wait, the least urgent one is
    /// forgotten, and the result is `false`.
    pub(super) fn insert(&mut self, chunk: ChunkId, redundancy: usize, most: usize) -> bool {
        self.remove(chunk);
        self.0.entry(redundancy).or_default().chunks.insert(chunk);
        self.len() <= most
            || self
                .0
                .values_mut()
                .rev()
                .find_map(|queue| queue.chunks.pop_last())
                .is_none()
    }

    /// Adds those of `chunks` that do not wait yet to the least urgent queue, until `most` chunks wait.
    pub(super) fn add_last(&mut self, chunks: &[ChunkId], most: usize) {
        let is_new = |chunk: &&ChunkId| self.0.values().all(|queue| !queue.chunks.contains(chunk));
        let added = Vec::from_iter(chunks.iter().filter(is_new).take(most.saturating_sub(self.len())));
        self.0.entry(usize::MAX).or_default().chunks.extend(added);
    }

    /// Returns at most `count` chunks, mostly from the most urgent queues. Each queue continues where its last turn ended.
    pub(super) fn next_turn(&mut self, count: usize) -> Vec<ChunkId> {
        let reserve = |queue: &Queue| queue.chunks.len().min(RESERVED);
        let mut reserved: usize = self.0.values().map(reserve).sum();
        let mut turn = Vec::new();
        for queue in self.0.values_mut() {
            reserved -= reserve(queue);
            let left = count - turn.len();
            let share = left
                .saturating_sub(reserved)
                .max(left.min(RESERVED))
                .min(queue.chunks.len());
            let after = queue.last.map_or(Bound::Unbounded, Bound::Excluded);
            let in_turn = queue.chunks.range((after, Bound::Unbounded)).chain(&queue.chunks);
            turn.extend(in_turn.take(share));
            if share > 0 {
                queue.last = turn.last().copied();
            }
        }
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::tests::id;

    #[test]
    fn urgent_chunks_get_most_of_each_turn_and_every_chunk_has_its_turn() {
        let mut backlog = Backlog::default();
        for counter in 0..3000 {
            assert!(backlog.insert(id(counter), 2, 3000));
        }
        for counter in 1000..3000 {
            assert!(backlog.insert(id(counter), 1, 3000), "it only changes its queue");
        }
        let mut seen = BTreeSet::new();
        for _ in 0..1000_usize.div_ceil(RESERVED) {
            let turn = BTreeSet::from_iter(backlog.next_turn(1024));
            assert_eq!((turn.len(), turn.range(..id(1000)).count()), (1024, RESERVED));
            seen.extend(turn);
        }
        assert_eq!(seen.len(), 3000);
    }

    #[test]
    fn a_full_backlog_forgets_its_least_urgent_chunk() {
        let mut backlog = Backlog::default();
        let fits = [(1, 2), (2, 2), (3, 1), (4, 3)].map(|(counter, left)| backlog.insert(id(counter), left, 2));
        assert_eq!(fits, [true, true, false, false]);
        assert_eq!(backlog.next_turn(1024), [id(3), id(1)]);
        backlog.add_last(&[3, 5, 6].map(id), 3);
        assert_eq!(backlog.next_turn(1024), [id(3), id(1), id(5)]);
    }
}
