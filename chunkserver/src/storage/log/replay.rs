//! Reading a log from a position on: it gives a start, and the inspection of a stopped server's disk, the rows that the index's
//! tables lack.
//!
//! **Its end.** A crash may leave a last entry of which some blocks were written and some not. It was never acknowledged, and
//! the next entry takes its place. An entry is written only after the one before it is durable: so one that is damaged and
//! has another behind it was acknowledged, and that is damage of the disk, not an end. To tell one from the other, the rest of
//! the log is searched. Only damage of the very last entry cannot be told from a write that was cut short.
//!
//! **Damage.** A single flipped bit in the header or the rows of an entry is corrected. An entry with worse damage is skipped, as
//! are those of a missing segment. The index then lacks their changes, which the masters notice when they compare the inventory.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use gabion_protocol::checksum;
use rustix::fs::SeekFrom;
use rustix::io::Errno;

use super::correction::correct;
use super::entry::{BLOCK_BYTES, Header, Position};
use super::segments::Log;
use crate::storage::chunks::page_cache::{drop_cache, without_read_ahead};
use crate::storage::disks::durable::sync_parent;
use crate::storage::error::DiskError;

/// Bytes read at a time in a search for entries.
const SEARCH_BYTES: usize = 1 << 20;

/// An entry whose header and rows have their checksums.
struct Found {
    header: Header,
    rows: Vec<u8>,
    after: Position,
}

/// What to do about an entry that does not have its checksums.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnMismatch {
    Reject,
    /// Only for an entry that is known to have been written completely.
    Correct,
}

impl Log {
    /// Calls `apply` with the rows of each entry from `from` on and the position after the entry. `from` is the beginning of an
    /// entry or the end of the log. Returns the end of the log.
    ///
    /// # Errors
    /// Any error of reading the disk, and of `apply`.
    pub(crate) fn replay(
        &self,
        from: Position,
        mut apply: impl FnMut(&[u8], Position) -> Result<(), DiskError>,
    ) -> Result<Position, DiskError> {
        self.read_from_disk(from.segment)?;
        let mut at = from;
        let mut last: Option<Found> = None;
        loop {
            let mut next = self.following(at, OnMismatch::Reject)?;
            if next.is_none() {
                let Some(later) = self.later_entry(at)? else { break };
                next = self.following(at, OnMismatch::Correct)?;
                match &next {
                    Some(found) => self.record_damage(found.header.at, "has a flipped bit, which can be corrected"),
                    None => self.record_damage(
                        at,
                        &format!("is damaged or missing; the log continues with entry {}", later.number),
                    ),
                }
                at = later;
            }
            at = next.as_ref().map_or(at, |next| next.after);
            if let Some(before) = std::mem::replace(&mut last, next) {
                apply(&before.rows, before.after)?;
            }
        }
        if !self.exists(at.segment) {
            self.record_damage(at, "cannot be read, because its segment is missing");
        }
        let Some(last) = last else { return Ok(at) };
        if self.has_its_bytes(&last.header)? {
            apply(&last.rows, last.after)?;
            return Ok(at);
        }
        tracing::warn!(
            log = %self.path(at.segment).display(), number = last.header.at.number,
            "discarding an incomplete entry at the end of the log"
        );
        Ok(last.header.at)
    }

    /// Describes the damage that replays have met.
    pub(crate) fn damage(&self) -> Vec<String> {
        self.damage.lock().clone()
    }

    fn record_damage(&self, at: Position, what: &str) {
        let (number, offset, path) = (at.number, at.offset, self.path(at.segment));
        let what = format!("log entry {number} at offset {offset} of {} {what}", path.display());
        tracing::error!(what, "found damage in the log of a disk");
        self.damage.lock().push(what);
    }

    /// Syncs the segments from `segment` on and drops them from the page cache. So what a killed process left in the cache
    /// reaches the disk, what a failed sync left there is forgotten, and all that is read afterwards survives a power cut.
    fn read_from_disk(&self, segment: u32) -> Result<(), DiskError> {
        for number in self.from(segment) {
            if let Some(file) = self.file(number)? {
                let synced = rustix::fs::fdatasync(&file);
                synced.map_err(|e| DiskError::io("sync", &self.path(number), e))?;
                drop_cache(&file);
            }
        }
        // The process may have been killed while it was creating a segment.
        sync_parent(&self.path(segment))
    }

    /// Reads the entry that follows the position `at`, in the same segment or at the beginning of the next one.
    fn following(&self, at: Position, mismatch: OnMismatch) -> Result<Option<Found>, DiskError> {
        match self.entry(at, mismatch)? {
            None => self.entry(at.next_segment(), mismatch),
            found => Ok(found),
        }
    }

    /// Reads the entry that begins at `at`; returns `None` if there is no valid one.
    fn entry(&self, at: Position, mismatch: OnMismatch) -> Result<Option<Found>, DiskError> {
        let Some(file) = self.file(at.segment)? else {
            return Ok(None);
        };
        let block = self.part(&file, at.segment, u64::from(at.offset), BLOCK_BYTES as usize)?;
        let header = match mismatch {
            OnMismatch::Reject => Header::decode(&block),
            OnMismatch::Correct => Header::decode_correcting(&block),
        };
        let header = header.filter(|header| header.at == at);
        let Some((header, after)) = header.and_then(|header| Some((header, header.after()?))) else {
            return Ok(None);
        };
        let mut rows = self.part(&file, at.segment, header.rows_at(), header.rows_len as usize)?;
        let right = rows.len() == header.rows_len as usize
            && match mismatch {
                OnMismatch::Reject => checksum::crc(&rows) == header.rows_crc,
                OnMismatch::Correct => correct(&mut rows, header.rows_crc),
            };
        Ok(right.then_some(Found { header, rows, after }))
    }

    /// Returns whether the chunks' bytes of an entry have their checksum.
    fn has_its_bytes(&self, header: &Header) -> Result<bool, DiskError> {
        let Some(file) = self.file(header.at.segment)? else {
            return Ok(false);
        };
        let bytes = self.part(&file, header.at.segment, header.bytes_at(), header.bytes_len as usize)?;
        Ok(bytes.len() == header.bytes_len as usize && checksum::crc(&bytes) == header.bytes_crc)
    }

    /// Returns the position of the first entry that is later than the one that should begin at `at`.
    fn later_entry(&self, at: Position) -> Result<Option<Position>, DiskError> {
        let is_younger = |header: &Header| header.at.log == at.log && header.at.number > at.number;
        for (index, segment) in self.from(at.segment).into_iter().enumerate() {
            // The missing entry may belong into either of the first two segments, before other entries. Any further segment
            // begins with an entry.
            let range = match index {
                0 if segment == at.segment => u64::from(at.offset)..u64::MAX,
                0 | 1 => 0..u64::MAX,
                _ => 0..1,
            };
            let Some(file) = self.file(segment)? else { continue };
            let mut found = None;
            // The file system reports cached zeros as data. With read-ahead, the search would read all the unused space
            // of the segment instead of skipping it.
            without_read_ahead(&file, || {
                self.headers(segment, range, |header| {
                    found = Some(header).filter(is_younger);
                    found.is_none()
                })
            })?;
            if let Some(header) = found {
                return Ok(Some(header.at));
            }
        }
        Ok(None)
    }

    /// Calls `see` with the position and the rows of each readable entry of `segment`.
    ///
    /// # Errors
    /// [`DiskError`] if the segment cannot be read; any error of `see`.
    pub(crate) fn rows_in(
        &self,
        segment: u32,
        mut see: impl FnMut(Position, &[u8]) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let mut entries = Vec::new();
        self.headers(segment, 0..u64::MAX, |header| {
            entries.push(header.at);
            true
        })?;
        for at in entries {
            if let Some(found) = self.entry(at, OnMismatch::Reject)? {
                see(at, &found.rows)?;
            }
        }
        Ok(())
    }

    /// Calls `see` with the header of each entry of `segment` that begins in `range`, until it returns false. Where an entry
    /// should begin and does not, the next one is searched.
    fn headers(&self, segment: u32, range: Range<u64>, mut see: impl FnMut(Header) -> bool) -> Result<(), DiskError> {
        let Some(file) = self.file(segment)? else {
            return Ok(());
        };
        let (mut offset, mut len) = (range.start, BLOCK_BYTES as usize);
        while let Some(written) = next_written(&file, offset).filter(|at| *at < range.end) {
            let part = self.part(&file, segment, written, len)?;
            let blocks = part
                .chunks(BLOCK_BYTES as usize)
                .zip((written..).step_by(BLOCK_BYTES as usize));
            let mut headers = blocks.filter_map(|(block, at)| {
                let is_here = |header: &Header| (header.at.segment, u64::from(header.at.offset)) == (segment, at);
                Header::decode(block).filter(is_here)
            });
            match headers.next().and_then(|header| Some((header, header.after()?))) {
                Some((header, after)) => {
                    if !see(header) {
                        break;
                    }
                    (offset, len) = (u64::from(after.offset), BLOCK_BYTES as usize);
                }
                None if part.is_empty() => break,
                None => (offset, len) = (written + part.len() as u64, SEARCH_BYTES),
            }
        }
        Ok(())
    }

    /// Reads up to `len` bytes at `offset`; fewer at the end of the file.
    fn part(&self, file: &File, segment: u32, offset: u64, len: usize) -> Result<Vec<u8>, DiskError> {
        let mut part = vec![0; len];
        let mut done = 0;
        while done < len {
            match file.read_at(&mut part[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(read) => done += read,
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => {}
                Err(e) => return Err(DiskError::io("read", &self.path(segment), e)),
            }
        }
        part.truncate(done);
        Ok(part)
    }
}

/// Returns the offset of the first block from `offset` on that holds data, as far as the file system can tell; `None` if there is
/// none.
fn next_written(file: &File, offset: u64) -> Option<u64> {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Ok(data) => Some(data / u64::from(BLOCK_BYTES) * u64::from(BLOCK_BYTES)),
        Err(Errno::NXIO) => None,
        Err(_) => Some(offset),
    }
}

#[cfg(test)]
mod tests;
