//! Decides how much of the log a hard disk loads after a chunk that was not cached.
//!
//! Files that were written together are neighbours in the log, and are often read together. The kernel's read-ahead misses that,
//! because concurrent writers shuffle the files, and because other replicas serve most of them. This module therefore ignores the
//! order of reads, and looks at their density. A seek takes about as long as the transfer of a MiB, so reading ahead pays off
//! where readers want at least one chunk of each MiB.

use std::collections::VecDeque;
use std::ops::Range;

use super::entry::BlobLocation;

/// How many chunks are remembered. This is enough for about sixteen readers on one disk.
const CHUNKS_MAX: usize = 64;
/// The sizes of the windows, each with the number of recently read chunks that must be within that distance.
const WINDOWS: [(u32, usize); 3] = [(4 << 20, 4), (1 << 20, 2), (256 << 10, 1)];

/// The chunks that clients have read most recently, whether from the disk or from the page cache.
#[derive(Debug, Default)]
pub(super) struct RecentReads(VecDeque<BlobLocation>);

impl RecentReads {
    pub(super) fn record(&mut self, chunk: BlobLocation) {
        if !self.0.contains(&chunk) {
            self.0.truncate(CHUNKS_MAX - 1);
            self.0.push_front(chunk);
        }
    }

    /// Returns the range of its segment that should be loaded after `chunk`. It begins under the head, so it costs no seek.
    pub(super) fn window_after(&self, chunk: BlobLocation) -> Option<Range<u64>> {
        let (size, _) = WINDOWS
            .into_iter()
            .find(|(size, needed)| self.neighbours(chunk, *size) >= *needed)?;
        let end = u64::from(chunk.offset) + u64::from(chunk.length);
        Some(end..end + u64::from(size))
    }

    fn neighbours(&self, chunk: BlobLocation, distance: u32) -> usize {
        let others = self.0.iter().filter(|other| other.segment == chunk.segment);
        others
            .filter(|other| (1..=distance).contains(&other.offset.abs_diff(chunk.offset)))
            .count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a chunk at each segment and offset, and returns the sizes of their windows. Offsets and sizes are in KiB.
    fn windows<const N: usize>(reads: [(u32, u32); N]) -> [u64; N] {
        let mut recent = RecentReads::default();
        reads.map(|(segment, offset)| {
            let chunk = BlobLocation {
                segment,
                offset: offset << 10,
                length: 4096,
            };
            recent.record(chunk);
            recent
                .window_after(chunk)
                .map_or(0, |window| (window.end - window.start) >> 10)
        })
    }

    #[test]
    fn the_window_grows_with_dense_reads_in_any_order() {
        let reads = [40, 8, 96, 20, 64].map(|offset| (1, offset));
        assert_eq!(windows(reads), [0, 256, 1024, 1024, 4096]);
    }

    #[test]
    fn sparse_and_repeated_reads_get_no_window() {
        let steps = [1, 2, 3, 4, 5, 6, 7, 8];
        assert_eq!(windows(steps.map(|step| (1, step * 1100))), [0; 8]);
        assert_eq!(windows(steps.map(|step| (step, step * 4))), [0; 8]);
        assert_eq!(windows([(1, 0), (1, 0), (1, 0), (1, 0), (1, 512)]), [0; 5]);
    }
}
