//! Simulated disks: their latency, space and faults, and what a power cut leaves of their files.
//!
//! The bytes are stored in real files. This module only tracks what a real disk would add: which files are in the page cache, and
//! which writes and names are not synced yet. A disk is identified by its directory rather than by the calling host, because
//! RocksDB's background threads serve all hosts.

mod calls;
mod copy;
mod file;
mod name_calls;
mod names;
mod state;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

pub(crate) use calls::{closed, read, write};
pub use copy::move_to_copy;
use state::{Disk, with_disks};

/// What is wrong with a disk. The default is a healthy disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct Faults {
    /// Each access takes up to this much longer.
    pub delay: Duration,
    /// No access ends before [`crate::now`] has reached this time.
    pub hangs_until: Duration,
    /// The share of reads that fail with `EIO`.
    pub read_error_percent: u8,
    /// The share of syncs and direct writes that fail with `EIO`.
    pub write_error_percent: u8,
    /// Another program fills the disk once, and leaves only this much space.
    pub free_bytes: Option<u64>,
    /// No file can grow, although the disk reports free space.
    pub is_over_quota: bool,
}

/// Makes the empty directory `dir` a disk of `capacity` bytes.
pub fn mount(dir: &Path, capacity: u64) {
    with_disks(|disks| disks.mounted.push(Disk::new(dir.to_owned(), capacity)));
}

/// Replaces the faults of all disks at or below `dir`.
pub fn set_faults(dir: &Path, faults: Faults) {
    with_disks(|disks| {
        let affected = disks.mounted.iter_mut().filter(|disk| disk.dir.starts_with(dir));
        affected.for_each(|disk| disk.set_faults(faults));
    });
}

/// Makes every sync on every disk take `time` longer, whatever faults come and go.
pub fn set_sync_time(time: Duration) {
    with_disks(|disks| disks.sync_time = time);
}

/// Returns how many bytes were ever written to the disks at or below `dir`. The count moves with a disk to its copy.
#[must_use]
pub fn written_bytes(dir: &Path) -> u64 {
    sum_below(dir, |disk| disk.written_bytes)
}

/// Returns how many of the [`written_bytes`] were in a `pwritev` of nothing but zeros, as a log writes them ahead.
#[must_use]
pub fn written_zeros(dir: &Path) -> u64 {
    sum_below(dir, |disk| disk.written_zeros)
}

fn sum_below(dir: &Path, count: fn(&Disk) -> u64) -> u64 {
    with_disks(|disks| {
        let below = disks.mounted.iter().filter(|disk| disk.dir.starts_with(dir));
        below.map(count).sum()
    })
}
