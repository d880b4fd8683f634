//! The log of one disk: every change of its index in order, and the bytes of small chunks, which stay here.
//!
//! A commit is one write and one sync here, whatever it holds. The index's rows follow in RocksDB, which keeps no log of its own,
//! and a start brings them up to date from here ([`replay`]). So a small chunk's bytes are written once. They are in no table of
//! the index: writing such tables would delay commits.
//!
//! The log is a sequence of files, `log/NNNNNNNN`: its segments, numbered in hexadecimal. A segment is recycled or removed when it
//! holds no chunk's bytes and RocksDB has flushed all rows of its entries ([`super::index::reclaim`]).
//!
//! A sync takes a single flush only if its blocks were written before. New segments therefore get zeros first ([`prewrite`]). A
//! recycled segment keeps its old content under a higher number. Its old entries name the old number, so they are never replayed.
//! Its old data cannot pass for an entry either: a segment is not recycled if any other block of it begins like a header.
//!
//! Invariants: one [`Tail`] writes, at the end only, and never to a block that holds an acknowledged byte; after a failed sync
//! nothing is written until the log was read from the disk again; a segment that the index refers to and that is missing is
//! damage, and never counts as empty; the tail never writes where a missing or shortened segment has lost a chunk.

mod correction;
mod entry;
mod prewrite;
mod read_ahead;
mod replay;
mod segments;
mod sync_times;

use std::fs::File;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::fs::{Advice, FallocateFlags};

pub(crate) use entry::{BlobLocation, Entry, Position};
pub(crate) use segments::DIR_NAME;
pub(crate) use segments::{Log, SegmentUsage};

use super::chunks::file::write_all;
use super::error::DiskError;
use sync_times::SyncTimes;

/// The end of a log, where its one writer appends.
#[derive(Debug)]
pub(crate) struct Tail {
    log: Arc<Log>,
    at: Position,
    file: Arc<File>,
    /// The segment takes no further entry from this offset on. The last entry may end beyond it.
    size: u64,
    /// The blocks of the segment are known to have been written up to this offset.
    prewritten: u64,
    /// Whether this writer has seen all entries of the segment, and none of their data imitates a header.
    is_recyclable: bool,
    /// The bytes of all entries that this writer has appended.
    logged_bytes: u64,
    sync_times: SyncTimes,
}

impl Tail {
    /// Opens the end of `log` for appending, at the position `at` that [`Log::replay`] returned.
    ///
    /// # Errors
    /// [`DiskError`] if the segment cannot be opened.
    pub(crate) fn new(log: Arc<Log>, at: Position) -> Result<Self, DiskError> {
        // The index may refer to chunks in a missing segment, so its number is not used again.
        let at = if log.exists(at.segment) { at } else { at.next_segment() };
        let (file, size) = log.to_write(at.segment)?;
        Ok(Self {
            log,
            at,
            file,
            size,
            prewritten: 0,
            is_recyclable: at.offset == 0,
            logged_bytes: 0,
            sync_times: SyncTimes::default(),
        })
    }

    /// Returns how long a sync takes, if the disk is about as slow as a rotating one.
    pub(crate) fn slow_sync_time(&self) -> Option<Duration> {
        self.sync_times.slow()
    }

    /// Returns where the next entry will begin.
    pub(crate) fn at(&self) -> Position {
        self.at
    }

    /// Starts an entry, in a new segment if the current one is full.
    ///
    /// # Errors
    /// [`DiskError::Full`] if there is no space for a new segment; then nothing has changed. Any other error of creating it.
    pub(crate) fn begin(&mut self) -> Result<Entry, DiskError> {
        if u64::from(self.at.offset) >= self.size {
            self.log
                .filled(self.at.segment, u64::from(self.at.offset), self.is_recyclable);
            let next = self.at.next_segment();
            (self.file, self.size) = self.log.to_write(next.segment)?;
            self.at = next;
            self.prewritten = if self.log.take_recycled(next.segment) {
                self.size
            } else {
                0
            };
            self.is_recyclable = true;
        }
        Ok(Entry::new(self.at))
    }

    /// Writes `entry`, which [`Self::begin`] returned last, with `rows`, and syncs it. Returns the position after it.
    ///
    /// # Errors
    /// [`DiskError::Full`] if there was no space: the next entry takes its place. Any other error is final.
    pub(crate) fn append(&mut self, entry: &Entry, rows: &[u8]) -> Result<Position, DiskError> {
        debug_assert_eq!(entry.at(), self.at);
        let path = || self.log.path(self.at.segment);
        let failed = |why: String| DiskError::Index { dir: path(), why };
        let framed = entry
            .frame(rows)
            .ok_or_else(|| failed("a log entry is too long".to_owned()))?;
        self.is_recyclable &= !entry.imitates_header(rows);
        let end = u64::from(framed.after.offset);
        let zeros = self.write_zeros(entry, end);
        if end > self.size {
            // If a write extends a file, XFS reserves up to twice its length for further writes. It never frees that space in a
            // file that was preallocated. If this call fails, the write reports the reason.
            let _ = rustix::fs::fallocate(&self.file, FallocateFlags::empty(), self.size, end - self.size);
        }
        let began = Instant::now();
        let mut parts: Vec<&[u8]> = vec![&framed.head];
        parts.extend(entry.bytes().iter().map(Bytes::as_ref));
        parts.push(&framed.rows);
        write_all(&self.file, u64::from(self.at.offset), parts).map_err(|e| DiskError::io("write", &path(), e))?;
        // Final, whatever the reason: the kernel may have marked pages clean that never reached the disk.
        rustix::fs::fdatasync(&self.file).map_err(|e| failed(format!("cannot sync: {e}")))?;
        self.sync_times.record(began.elapsed());
        if end > self.size {
            self.log.grown(self.at.segment, end);
        }
        if zeros.is_some() {
            // The kernel caches the zeros in large folios, which would slow down each small write to them.
            let _ = rustix::fs::fadvise(&self.file, end, zeros, Advice::DontNeed);
        }
        self.prewritten = self.prewritten.max(end + zeros.map_or(0, NonZeroU64::get));
        self.logged_bytes += end - u64::from(self.at.offset);
        debug_assert!(
            framed.after.offset.is_multiple_of(entry::BLOCK_BYTES),
            "the next entry would share a block with this one"
        );
        self.at = framed.after;
        Ok(self.at)
    }

    /// Writes zeros from `end` on, where `entry` will end, if that is worth it. Returns how many were written.
    fn write_zeros(&self, entry: &Entry, end: u64) -> Option<NonZeroU64> {
        static BLOCK: [u8; entry::BLOCK_BYTES as usize] = [0; entry::BLOCK_BYTES as usize];
        if end <= self.prewritten {
            return None;
        }
        let is_batch_on_fast_disk = entry.bytes().len() > 1 && self.slow_sync_time().is_none();
        let wanted = prewrite::zeros_after(
            end - u64::from(self.at.offset),
            self.logged_bytes,
            is_batch_on_fast_disk,
        );
        let blocks = wanted.min(self.size.saturating_sub(end)) as usize / BLOCK.len();
        // The entry does not depend on the zeros. If the disk is full or broken, its own write or sync reports that.
        write_all(&self.file, end, vec![&BLOCK[..]; blocks]).ok()?;
        NonZeroU64::new((blocks * BLOCK.len()) as u64)
    }
}
