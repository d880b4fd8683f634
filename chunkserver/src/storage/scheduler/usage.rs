//! Compares a disk's busy time with the time that a healthy hard disk would need for the same work. Unlike a latency, this ratio
//! does not grow with the length of the queue. This module has no side effects.

use std::time::Duration;

/// The time in which a typical hard disk reaches another place, or completes a flush.
pub(super) const SEEK: Duration = Duration::from_millis(8);
/// The transfer rate of a typical hard disk.
const BYTES_PER_SECOND: f64 = (150 << 20) as f64;
/// The cost of syncing a new file, which commits the file system's journal.
const FILE_SYNC_SEEKS: u32 = 4;

/// Returns the time in which a typical hard disk transfers `bytes`.
pub(super) fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
}

/// An operation on a disk.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) enum Work {
    /// Reads or writes this many consecutive bytes.
    Transfer(u64),
    /// Writes and syncs one entry of the log, with this many bytes of chunk data.
    Commit(u64),
    /// Makes a new file durable.
    FileSync,
}

/// The work of a disk since the server started.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The time during which at least one operation was in progress.
    pub(crate) busy: Duration,
    /// The time that a healthy hard disk would need for the finished operations.
    pub(crate) expected: Duration,
}

/// Adds up the [`Usage`] of a disk.
#[derive(Debug, Default)]
pub(super) struct Meter {
    usage: Usage,
    updated: Duration,
    running: usize,
}

impl Meter {
    pub(super) fn begin(&mut self, now: Duration) {
        self.advance(now);
        self.running += 1;
    }

    pub(super) fn end(&mut self, work: Work, now: Duration) {
        self.advance(now);
        self.running -= 1;
        self.usage.expected += match work {
            Work::Transfer(bytes) | Work::Commit(bytes) => SEEK + transfer_time(bytes),
            Work::FileSync => FILE_SYNC_SEEKS * SEEK,
        };
    }

    /// Returns the usage up to `now`.
    pub(super) fn advance(&mut self, now: Duration) -> Usage {
        if self.running > 0 {
            self.usage.busy += now.saturating_sub(self.updated);
        }
        self.updated = now.max(self.updated);
        self.usage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_follows_the_speed_of_the_disk_and_not_its_load() {
        for (slowdown, queue) in [(1, 1), (1, 32), (10, 1), (10, 32)] {
            let (mut meter, access) = (Meter::default(), slowdown * SEEK);
            let [reads, commit, end] = [10, 20, 30].map(Duration::from_secs);
            (0..queue).for_each(|_| meter.begin(reads));
            (1..=queue).for_each(|position| meter.end(Work::Transfer(0), reads + position * access));
            meter.begin(commit);
            meter.end(Work::Commit(0), commit + access);
            let Usage { busy, expected } = meter.advance(end);
            assert_eq!((busy, expected), (slowdown * expected, (queue + 1) * SEEK));
        }
    }
}
