//! Remembers which chunks the latest log entries have changed.

use std::collections::VecDeque;

use gabion_protocol::ids::ChunkId;

/// The latest changes of chunk rows, in the order of the log.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Each change has the index of its log entry.
    changes: VecDeque<(u64, ChunkId)>,
    /// No change after this log index has been forgotten.
    complete_after: u64,
}

impl Journal {
    /// Records that the log entry `index` changes `chunks`, and keeps at most the last `limit` changes.
    pub(super) fn record(&mut self, index: u64, chunks: impl Iterator<Item = ChunkId>, limit: usize) {
        self.changes.extend(chunks.map(|chunk| (index, chunk)));
        self.forget_oldest(self.changes.len().saturating_sub(limit));
    }

    /// Returns whether all changes after the log entry `index` are known.
    pub(super) fn reaches_back_to(&self, index: u64) -> bool {
        self.complete_after <= index
    }

    /// Forgets the changes up to the log entry `to`. Returns the chunks that changed after the entry `from` and up to `to`, unless
    /// some of these changes were forgotten earlier.
    pub(super) fn take(&mut self, from: u64, to: u64) -> Option<Vec<ChunkId>> {
        let end = self.changes.partition_point(|(index, _)| *index <= to);
        let taken = self.changes.range(..end).filter(|(index, _)| *index > from);
        let chunks = self
            .reaches_back_to(from)
            .then(|| taken.map(|(_, chunk)| *chunk).collect());
        self.forget_oldest(end);
        chunks
    }

    fn forget_oldest(&mut self, count: usize) {
        if let Some((index, _)) = self.changes.drain(..count).next_back() {
            self.complete_after = index;
        }
        // This returns the memory that a long scan has needed.
        if self.changes.capacity() > 4 * self.changes.len().max(1024) {
            self.changes.shrink_to(2 * self.changes.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::ids::{Timeline, VolumeId};

    fn chunk(counter: u64) -> ChunkId {
        ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter,
        }
    }

    #[test]
    fn a_change_that_a_view_does_not_show_yet_stays_for_the_next_count() {
        let mut journal = Journal::default();
        for index in 1..=4 {
            journal.record(index, [chunk(index)].into_iter(), 10);
        }
        assert_eq!(journal.take(1, 3), Some(vec![chunk(2), chunk(3)]));
        assert_eq!(journal.take(3, 3), Some(vec![]));
        assert_eq!(journal.take(3, 9), Some(vec![chunk(4)]));
        assert_eq!(journal.take(3, 9), None);
    }

    #[test]
    fn an_entry_that_is_partly_forgotten_is_a_gap() {
        let mut journal = Journal::default();
        journal.record(5, [chunk(1), chunk(2)].into_iter(), 2);
        assert!(journal.reaches_back_to(4));
        journal.record(6, [chunk(3)].into_iter(), 2);
        assert!(!journal.reaches_back_to(4));
        assert_eq!(journal.take(5, 6), Some(vec![chunk(3)]));
    }
}
