//! The log of one disk: every change of its index in order, and the bytes of small chunks, which stay here.
//!
//! A commit is one write and one sync here, whatever it holds. The index's rows follow in RocksDB, which keeps no log of its own,
//! and a start brings them up to date from here ([`replay`]). So a small chunk's bytes are written once. They are in no table of
//! the index: writing such tables would delay commits.
//!
//! The log is a sequence of files, `log/NNNNNNNN`: its segments, numbered in hexadecimal. A segment is removed when it holds no
//! chunk's bytes and RocksDB has flushed all rows of its entries ([`super::index::reclaim`]).
//!
//! Invariants: one [`Tail`] writes, at the end only, and never to a block that holds an acknowledged byte; after a failed sync
//! nothing is written until the log was read from the disk again; a segment that the index refers to and that is missing is
//! damage, and never counts as empty.

mod entry;
mod replay;
mod segments;

use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;

pub(crate) use entry::{BlobLocation, Entry, Position};
pub(crate) use segments::DIR_NAME;
pub(crate) use segments::{Log, SegmentUsage};

use super::chunks::file::write_all;
use super::error::DiskError;

/// The end of a log, where its one writer appends.
#[derive(Debug)]
pub(crate) struct Tail {
    log: Arc<Log>,
    at: Position,
    file: Arc<File>,
    /// The segment takes no further entry from this offset on. The last entry may end beyond it.
    size: u64,
}

impl Tail {
    /// Opens the end of `log` for appending, at the position `at` that [`Log::replay`] returned.
    ///
    /// # Errors
    /// [`DiskError`] if the segment cannot be opened.
    pub(crate) fn new(log: Arc<Log>, at: Position) -> Result<Self, DiskError> {
        let (file, size) = log.to_write(at.segment, false)?;
        Ok(Self { log, at, file, size })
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
            self.log.filled(self.at.segment, u64::from(self.at.offset));
            let next = self.at.next_segment();
            (self.file, self.size) = self.log.to_write(next.segment, true)?;
            self.at = next;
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
        let mut parts: Vec<&[u8]> = vec![&framed.head];
        parts.extend(entry.bytes().iter().map(Bytes::as_ref));
        parts.push(&framed.rows);
        write_all(&self.file, u64::from(self.at.offset), parts).map_err(|e| DiskError::io("write", &path(), e))?;
        // Final, whatever the reason: the kernel may have marked pages clean that never reached the disk.
        rustix::fs::fdatasync(&self.file).map_err(|e| failed(format!("cannot sync: {e}")))?;
        debug_assert!(
            framed.after.offset.is_multiple_of(entry::BLOCK_BYTES),
            "the next entry would share a block with this one"
        );
        self.at = framed.after;
        Ok(self.at)
    }
}
