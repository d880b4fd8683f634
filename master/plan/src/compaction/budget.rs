//! Decides which runs of adjacent extents are worth merging into one.
//!
//! The budget needs no counter, because a file's extents show what users have written. A merge removes the extents that have paid
//! for it. There are two ways to pay:
//!
//! * **By count.** A write adds at most two extents, and costs the disks at least one block. A merge may therefore copy one
//!   [`DISK_BLOCK`] for each extent that it removes. This merges tiny writes.
//! * **By bytes.** A merge may copy twice the bytes of its [written](RunExtent::is_written) extents. Such a run must be as long as
//!   a run can be, so that appended bytes reach a large chunk in about two copies.

use std::ops::Range;

use gabion_protocol::limits::COPY_EXTENTS_MAX;

use gabion_state::key::{Content, Extent};

/// The bytes that a disk writes for even the smallest change.
pub(super) const DISK_BLOCK: u64 = 4 << 10;
/// Chunkservers keep shorter chunks in their logs, where cleaning may copy them again. Creating one therefore costs double.
pub(super) const LOGGED_BYTES: u64 = 1 << 20;
/// A run that is paid by bytes must be this many times as long as its longest extent.
const GROWTH: u64 = 8;
/// The number of further extents after which the [`urgent_allowance`] doubles.
const URGENCY_STEP: u64 = 100;

/// An extent of a file as this planner sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RunExtent {
    /// Its position in the file, in bytes.
    pub(super) offset: u64,
    /// Its length in bytes.
    pub(super) length: u64,
    /// Whether it can be compacted at the moment.
    pub(super) is_free: bool,
    /// Whether it stands for a write. The remnants between overwrites do not.
    pub(super) is_written: bool,
}

impl RunExtent {
    /// Describes the `extent` at `offset` of a file with this `content`.
    pub(super) fn new(offset: u64, extent: &Extent, content: &Content, is_free: bool) -> Self {
        // An extent loses its CRC when it is cut. Databases rewrite the last page of their logs, and so cut the end off every write.
        let is_whole_or_head = extent.crc.is_some() || extent.chunk_offset == 0;
        // In a file that is overwritten, the result of a merge will be split again, so it does not pay for another one.
        let is_long_enough = content.crc.is_none() && extent.length >= LOGGED_BYTES;
        Self {
            offset,
            length: extent.length,
            is_free,
            is_written: is_whole_or_head && !is_long_enough,
        }
    }
}

/// Limits for a run of extents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RunLimits {
    /// The fewest extents.
    pub(super) least: usize,
    /// The most extents. This is never more than the file has.
    pub(super) most: usize,
    /// The most bytes.
    pub(super) bytes_max: u64,
    /// The bytes that may be copied for each extent that is removed.
    pub(super) allowance: u64,
}

/// Returns the allowance for a versioned file that approaches [`COPY_EXTENTS_MAX`], beyond which its writers would fail.
///
/// The allowance rises gradually, so that the cheapest runs are merged first. A file that would exceed the limit even in chunks of
/// `bytes_max` gets none.
pub(super) fn urgent_allowance(content: &Content, bytes_max: u64) -> Option<u64> {
    let limit = COPY_EXTENTS_MAX as u64;
    let doublings = content.extents.checked_sub(limit / 2)? / URGENCY_STEP;
    let can_fit = content.length.saturating_sub(content.holes) <= limit * bytes_max;
    can_fit.then(|| DISK_BLOCK << doublings.min(32))
}

/// Returns the first run to merge that begins at the index `from` or later. `parts` are successive extents of a file.
pub(super) fn next_run(parts: &[RunExtent], from: usize, limits: &RunLimits) -> Option<Range<usize>> {
    (from..parts.len()).find_map(|begin| Some(begin..begin + longest_run(&parts[begin..], limits)?))
}

/// Returns the number of extents in the longest run at the beginning of `parts` that is worth merging.
fn longest_run(parts: &[RunExtent], limits: &RunLimits) -> Option<usize> {
    let (start, mut run, mut best) = (parts.first()?.offset, Run::default(), None);
    for part in parts.iter().take(limits.most) {
        if !part.is_free || part.offset != start + run.bytes || run.bytes + part.length > limits.bytes_max {
            break;
        }
        run.extents += 1;
        run.bytes += part.length;
        run.written_bytes += if part.is_written { part.length } else { 0 };
        run.longest = run.longest.max(part.length);
        if run.extents >= limits.least && (run.is_paid_by_count(limits) || run.is_paid_by_bytes(limits)) {
            best = Some(run.extents);
        }
    }
    best
}

/// The totals of adjacent extents.
#[derive(Debug, Default)]
struct Run {
    extents: usize,
    bytes: u64,
    written_bytes: u64,
    longest: u64,
}

impl Run {
    fn is_paid_by_count(&self, limits: &RunLimits) -> bool {
        self.bytes <= limits.allowance * (self.extents as u64 - 1) && 2 * self.longest <= self.bytes
    }

    fn is_paid_by_bytes(&self, limits: &RunLimits) -> bool {
        let is_full = self.extents == limits.most || self.bytes > limits.bytes_max / 2;
        let copies = if self.bytes < LOGGED_BYTES { 2 } else { 1 };
        is_full && GROWTH * self.longest <= self.bytes && copies * self.bytes <= 2 * self.written_bytes
    }
}
