//! Tracks the size of the log's entries in bytes, to find how many old ones fit into a limit.

use std::collections::VecDeque;

/// Entries are counted together in parts of about this many bytes.
const PART_BYTES: u64 = 256 << 10;

/// Consecutive entries and their size.
#[derive(Debug)]
struct Part {
    /// The index of the part's first entry.
    first: u64,
    bytes: u64,
}

/// The sizes of all entries of a log, in consecutive parts.
#[derive(Debug, Default)]
pub(crate) struct LogSizes(VecDeque<Part>);

impl LogSizes {
    /// Adds the size of the entry that was appended at `index`.
    pub(crate) fn append(&mut self, index: u64, bytes: u64) {
        match self.0.back_mut() {
            Some(part) if part.bytes < PART_BYTES => part.bytes += bytes,
            _ => self.0.push_back(Part { first: index, bytes }),
        }
    }

    /// Adds the sizes of the entries that precede all known ones.
    pub(crate) fn prepend(&mut self, mut earlier: Self) {
        earlier.0.append(&mut self.0);
        *self = earlier;
    }

    /// Forgets the entries from index `from` on, which were truncated. A part of which some entries are left keeps its whole
    /// size.
    pub(crate) fn truncate(&mut self, from: u64) {
        while self.0.back().is_some_and(|part| part.first >= from) {
            self.0.pop_back();
        }
    }

    /// Forgets the entries before index `first`, which were removed; `is_empty` says that the log has no entries left.
    pub(crate) fn purge(&mut self, first: u64, is_empty: bool) {
        while self.0.get(1).is_some_and(|second| second.first <= first) {
            self.0.pop_front();
        }
        if is_empty {
            self.0.clear();
        }
    }

    /// Returns the smallest index from which on all entries together take at most `bytes_max`, to the precision of a part;
    /// `None` if even the last part is larger.
    pub(crate) fn first_within(&self, bytes_max: u64) -> Option<u64> {
        let mut bytes = 0;
        let within = self.0.iter().rev().take_while(|part| {
            bytes += part.bytes;
            bytes <= bytes_max
        });
        within.last().map(|part| part.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_from_where_on_entries_fit() {
        let mut sizes = LogSizes::default();
        assert_eq!(sizes.first_within(u64::MAX), None);
        for index in 0..100 {
            sizes.append(index, PART_BYTES / 4);
        }
        assert_eq!(sizes.first_within(u64::MAX), Some(0));
        assert_eq!(sizes.first_within(PART_BYTES * 10), Some(60));
        assert_eq!(sizes.first_within(PART_BYTES * 11 - 1), Some(60));
        assert_eq!(sizes.first_within(PART_BYTES - 1), None);
        sizes.truncate(82);
        assert_eq!(
            sizes.first_within(PART_BYTES),
            Some(80),
            "a part that is cut counts as a whole"
        );
        sizes.purge(50, false);
        assert_eq!(sizes.first_within(u64::MAX), Some(48), "so does the first");
        sizes.purge(200, true);
        assert_eq!(sizes.first_within(u64::MAX), None);
        sizes.append(201, 1);
        assert_eq!(sizes.first_within(1), Some(201));
    }
}
