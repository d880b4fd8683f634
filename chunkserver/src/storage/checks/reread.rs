//! Re-reading a chunk from its disk and checking every block, for scrub, repair and the verification tools.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;

use gabion_protocol::buffer::{ALIGNMENT, Pool};
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};
use gabion_protocol::messages::data::ReplicaCheck;
use gabion_protocol::{ChunkId, checksum};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::io::Errno;

use crate::storage::chunks::page_cache::drop_cache;
use crate::storage::error::{DiskError, is_lack};
use crate::storage::index::Index;
use crate::storage::index::record::Record;

/// Compares the bytes of a small chunk with its record.
pub(crate) fn check_blob(index: &Index, chunk: ChunkId, record: &Record) -> Result<ReplicaCheck, DiskError> {
    match index.whole_blob(chunk, record.length) {
        Ok(bytes) => Ok(bad_block(record, 0, &bytes).unwrap_or_else(|| check_whole(record))),
        Err(DiskError::Damaged { what, .. }) => Ok(ReplicaCheck::Damaged { offset: 0, what }),
        Err(DiskError::SetAside { what, .. }) => Ok(ReplicaCheck::Unreadable { what }),
        Err(e) => Err(e),
    }
}

/// Re-reads a sealed chunk's file and compares it with its record.
///
/// # Errors
/// [`DiskError::ResourceExhausted`] if this process lacked resources, which says nothing about the file.
pub(crate) fn check_file(path: PathBuf, record: &Record, pool: &Pool) -> Result<ReplicaCheck, DiskError> {
    let mut reread = Reread::new(path);
    loop {
        if let Some(verdict) = reread.step(record, pool)? {
            return Ok(verdict);
        }
    }
}

/// Returns what is wrong with a replica whose bytes have been checked.
pub(crate) fn damage_in(verdict: ReplicaCheck) -> Option<String> {
    match verdict {
        ReplicaCheck::Damaged { what, .. } | ReplicaCheck::Unreadable { what } => Some(what),
        ReplicaCheck::Good { .. } | ReplicaCheck::Missing | ReplicaCheck::Unsealed { .. } => None,
    }
}

/// The re-reading of a sealed chunk's file, one [`PACKET_BYTES`] at a time.
#[derive(Debug)]
pub(crate) struct Reread {
    path: PathBuf,
    /// Opened by the first step.
    file: Option<File>,
    /// The offset up to which all blocks have been checked.
    at: u64,
}

impl Reread {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            path,
            file: None,
            at: 0,
        }
    }

    /// Reads and checks the next piece. Returns the result after the last one, or at the first damage; `None` if there is more to
    /// read.
    ///
    /// # Errors
    /// [`DiskError::ResourceExhausted`] if this process lacked resources.
    pub(crate) fn step(&mut self, record: &Record, pool: &Pool) -> Result<Option<ReplicaCheck>, DiskError> {
        match self.read_next(record, pool) {
            Ok(verdict) => Ok(verdict),
            Err(error) if is_lack(&error) => Err(DiskError::io("read", &self.path, error)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Some(damaged(0, "the chunk file is missing"))),
            Err(error) => Ok(Some(ReplicaCheck::Unreadable {
                what: format!("cannot read the chunk file at offset {}: {error}", self.at),
            })),
        }
    }

    fn read_next(&mut self, record: &Record, pool: &Pool) -> std::io::Result<Option<ReplicaCheck>> {
        let Some(file) = &self.file else {
            return match self.open(record)? {
                None => self.read_next(record, pool),
                damage => Ok(damage),
            };
        };
        let mut buffer = pool.take(PACKET_BYTES);
        let len = match read_full(file, buffer.as_mut(), self.at, record.length) {
            // Some file systems accept O_DIRECT, and then refuse the read.
            Err(Errno::INVAL) => {
                fcntl_setfl(file, OFlags::empty())?;
                drop_cache(file);
                read_full(file, buffer.as_mut(), self.at, record.length)?
            }
            read => read?,
        };
        let end = self.at + len as u64;
        let verdict = match bad_block(record, self.at, &buffer.as_ref()[..len]) {
            None if end == record.length => Some(check_whole(record)),
            None if len == 0 => Some(damaged(end, "the chunk file is truncated")),
            bad => bad,
        };
        if verdict.is_some() && !fcntl_getfl(file)?.contains(OFlags::DIRECT) {
            drop_cache(file);
        }
        self.at = end;
        Ok(verdict)
    }

    /// Opens the file so that reads come from the disk. Returns the damage if the file has the wrong length.
    fn open(&mut self, record: &Record) -> std::io::Result<Option<ReplicaCheck>> {
        let file = &*self.file.insert(File::open(&self.path)?);
        if fcntl_setfl(file, OFlags::DIRECT).is_err() {
            drop_cache(file);
        }
        let len = file.metadata()?.len();
        let offset = len.min(record.length) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        let what = || format!("the chunk file has {len} bytes instead of {}", record.length);
        Ok((len != record.length).then(|| damaged(offset, &what())))
    }
}

/// Fills `buffer` from offset `at` on, up to `end`; fewer bytes only at the end of the file.
fn read_full(file: &File, buffer: &mut [u8], at: u64, end: u64) -> Result<usize, Errno> {
    let wanted = buffer.len().min((end - at) as usize);
    let mut done = 0;
    while done < wanted {
        // The whole aligned rest of the buffer: direct reads need whole sectors also at the end.
        match rustix::io::pread(file, &mut buffer[done..], at + done as u64) {
            Ok(0) => break,
            Ok(len) => done += len,
            Err(Errno::INTR) => {}
            Err(e) => return Err(e),
        }
        if !done.is_multiple_of(ALIGNMENT) {
            break;
        }
    }
    Ok(done.min(wanted))
}

/// Returns the first damage in `bytes`, which are the chunk's blocks from the offset `at` on.
fn bad_block(record: &Record, at: u64, bytes: &[u8]) -> Option<ReplicaCheck> {
    let bad = checksum::first_bad_block(bytes, record.crcs_in(&(at..at + bytes.len() as u64)))?;
    Some(damaged(at + (bad * BLOCK_BYTES) as u64, "block checksum mismatch"))
}

/// Returns the result for a replica in which every block matches its CRC.
fn check_whole(record: &Record) -> ReplicaCheck {
    let Record { length, crc, .. } = *record;
    if checksum::combine_blocks(&record.crcs, length) == crc {
        return ReplicaCheck::Good { length, crc };
    }
    damaged(
        length,
        "the block checksums do not match the checksum of the whole chunk",
    )
}

fn damaged(offset: u64, what: &str) -> ReplicaCheck {
    let what = what.to_owned();
    ReplicaCheck::Damaged { offset, what }
}
