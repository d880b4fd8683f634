//! Decides which ranges of a file to load before its readers ask for them. This module does no I/O.
//!
//! A stream that misses the page cache opens a *window*, which is loaded in one turn of the disk. When the stream reaches that
//! window, the next one is opened. A file may have several streams, and their requests may arrive out of order. A long
//! random read gets a window for its own range only.
//!
//! Invariant: windows do not overlap, and none is longer than a turn.

use std::collections::VecDeque;
use std::ops::Range;

use super::turns::TURN_BYTES;

/// A read of at least this length is probably part of a stream.
pub(in crate::storage) const LONG_BYTES: u64 = 512 << 10;
/// A window is this many times as long as the read or window before it.
const GROWTH: u64 = 4;
/// The most streams that are followed in one file. Encoding has one for each data shard.
const STREAMS_MAX: usize = 16;
/// A stream may have requests in two windows while a third is loaded.
const WINDOWS_MAX: usize = 3 * STREAMS_MAX;

#[derive(Debug)]
struct Window<Load> {
    range: Range<u64>,
    load: Load,
    /// Whether the next read in this window opens the following one.
    opens_next: bool,
}

/// The read-ahead of one file. With a `Load`, the caller can wait until a window is in memory.
#[derive(Debug, Default)]
pub(in crate::storage) struct ReadAhead<Load> {
    /// Where the latest reads outside any window have ended.
    miss_ends: VecDeque<u64>,
    windows: VecDeque<Window<Load>>,
}

impl<Load: Clone> ReadAhead<Load> {
    /// Records a read of `wanted` in a file of `length` bytes, and returns the loads that it should wait for. `start` begins to
    /// load a new window. `is_cached` is called only outside the windows, because asking for a missing page costs a seek.
    pub(in crate::storage) fn begin_read(
        &mut self,
        wanted: &Range<u64>,
        length: u64,
        is_cached: impl FnOnce() -> bool,
        start: impl FnOnce(Range<u64>) -> Load,
    ) -> Vec<Load> {
        let bytes = wanted.end - wanted.start;
        let grown = |from: u64, bytes: u64| from..length.min(from + TURN_BYTES.min(GROWTH * bytes));
        if let Some(window) = self
            .windows
            .iter_mut()
            .find(|window| window.range.contains(&wanted.start))
        {
            if std::mem::take(&mut window.opens_next) {
                let next = grown(window.range.end, window.range.end - window.range.start);
                self.open(next, true, start);
            }
        } else if let Some(from) = self.overtaken_from(wanted).filter(|_| bytes >= LONG_BYTES) {
            self.open(grown(from, TURN_BYTES), true, start);
        } else if is_cached() {
            return Vec::new();
        } else if self.add_miss(wanted) {
            self.open(grown(wanted.start, bytes), true, start);
        } else if bytes >= LONG_BYTES {
            self.open(wanted.clone(), false, start);
        }
        self.overlapping(wanted).map(|window| window.load.clone()).collect()
    }

    /// Forgets the windows whose end `wanted` has reached. The kernel may evict them before the file is read again.
    pub(in crate::storage) fn end_read(&mut self, wanted: &Range<u64>) {
        self.windows.retain(|window| !wanted.contains(&(window.range.end - 1)));
    }

    /// Returns the end of a window shortly before `wanted`. The requests in between are probably on their way.
    fn overtaken_from(&self, wanted: &Range<u64>) -> Option<u64> {
        let ahead = wanted.end..wanted.end + TURN_BYTES;
        if self.overlapping(&ahead).next().is_some() {
            // This read is late rather than early, so its data has probably been loaded.
            return None;
        }
        let ends = self.windows.iter().map(|window| window.range.end);
        ends.filter(|end| *end <= wanted.start && wanted.end <= end + TURN_BYTES)
            .max()
    }

    /// Records a read that has to go to the disk, and returns whether it belongs to a stream.
    fn add_miss(&mut self, wanted: &Range<u64>) -> bool {
        let is_stream = self.miss_ends.contains(&wanted.start) || (wanted.start == 0 && wanted.end >= LONG_BYTES);
        self.miss_ends.truncate(STREAMS_MAX - 1);
        self.miss_ends.push_front(wanted.end);
        is_stream
    }

    /// Opens a window for `range`, up to the first window that is in the way.
    fn open(&mut self, range: Range<u64>, opens_next: bool, start: impl FnOnce(Range<u64>) -> Load) {
        let obstacle = self.overlapping(&range).map(|window| window.range.start).min();
        let range = range.start..obstacle.unwrap_or(range.end);
        if !range.is_empty() {
            self.windows.truncate(WINDOWS_MAX - 1);
            self.windows.push_front(Window {
                load: start(range.clone()),
                range,
                opens_next,
            });
        }
    }

    fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = &Window<Load>> {
        let windows = self.windows.iter();
        windows.filter(|window| window.range.start < range.end && range.start < window.range.end)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use proptest::prelude::*;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Reads the numbered `pieces` of a cold file of 64 MiB, and returns the ranges that the disk had to read.
    fn accesses(ahead: &mut ReadAhead<()>, size: u64, pieces: impl IntoIterator<Item = u64>) -> Vec<Range<u64>> {
        let loaded = RefCell::new(Vec::<Range<u64>>::new());
        for piece in pieces {
            let wanted = piece * size..(piece + 1) * size;
            let is_cached = || loaded.borrow().iter().any(|range| range.contains(&wanted.start));
            ahead.begin_read(&wanted, 64 * MIB, is_cached, |range| loaded.borrow_mut().push(range));
            ahead.end_read(&wanted);
            if !is_cached() {
                loaded.borrow_mut().push(wanted);
            }
        }
        loaded.into_inner()
    }

    #[test]
    fn each_pass_over_a_cold_file_is_loaded_in_turns() {
        let ahead = &mut ReadAhead::default();
        for _ in 0..2 {
            let ends = Vec::from_iter(accesses(ahead, MIB, 0..64).iter().map(|range| range.end / MIB));
            assert_eq!(ends, [4, 12, 20, 28, 36, 44, 52, 60, 64]);
        }
    }

    #[test]
    fn random_reads_load_nothing_else() {
        for size in [64 << 10, MIB] {
            let pieces = [9, 40, 3, 22, 7, 60];
            let expected = pieces.map(|piece| piece * size..(piece + 1) * size);
            assert_eq!(accesses(&mut ReadAhead::default(), size, pieces), expected);
        }
    }

    #[test]
    fn interleaved_streams_of_short_reads_are_recognised() {
        let pieces = (0..128).flat_map(|piece| [0, 128, 256, 384].map(|start| start + piece));
        let loaded = accesses(&mut ReadAhead::default(), MIB / 8, pieces);
        assert!(loaded.len() <= 4 * 6, "{loaded:?}");
    }

    #[test]
    fn a_burst_in_the_middle_of_a_file_is_loaded_without_gaps() {
        let (mut ahead, mut loaded) = (ReadAhead::default(), Vec::new());
        for piece in [20, 26, 23, 21, 27, 22] {
            let start = |range: Range<u64>| loaded.push(range.start / MIB..range.end / MIB);
            ahead.begin_read(&(piece * MIB..(piece + 1) * MIB), 64 * MIB, || false, start);
        }
        assert_eq!(loaded, [20..21, 21..29, 29..37]);
    }

    #[test]
    fn a_late_request_does_not_reopen_its_window() {
        let loaded = accesses(&mut ReadAhead::default(), MIB, [1, 2, 0, 3, 5, 4]);
        assert_eq!(loaded.last(), Some(&(6 * MIB..14 * MIB)));
    }

    proptest! {
        #[test]
        fn requests_that_overtake_each_other_remain_a_stream(delays in proptest::collection::vec(0..4u64, 64)) {
            let mut pieces = Vec::from_iter(0..64);
            pieces.sort_by_key(|piece| piece + delays[*piece as usize]);
            let loaded = accesses(&mut ReadAhead::default(), MIB, pieces);
            prop_assert!(loaded.len() <= 14, "{loaded:?}");
            prop_assert!(loaded.iter().all(|range| range.end <= (range.start + TURN_BYTES).min(64 * MIB)));
        }
    }
}
