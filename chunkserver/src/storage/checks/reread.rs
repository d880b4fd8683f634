//! Re-reading a chunk from its disk and checking every block, for scrub, repair and the verification tools.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use gabion_protocol::buffer::{ALIGNMENT, Pool};
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES};
use gabion_protocol::messages::data::ReplicaCheck;
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::storage::chunks::page_cache::drop_cache;
use crate::storage::error::{DiskError, is_lack};
use crate::storage::index::record::Record;

/// Compares the bytes of a small chunk with its record.
pub(crate) fn check_blob(blob: Result<bytes::Bytes, DiskError>, record: &Record) -> Result<ReplicaCheck, DiskError> {
    match blob {
        Ok(bytes) if bytes.len() as u64 == record.length => {
            let mut check = Check::default();
            Ok(check.take(record, &bytes).unwrap_or_else(|| check.end(record)))
        }
        Ok(bytes) => Ok(ReplicaCheck::Damaged {
            offset: 0,
            what: format!("its stored data has {} bytes instead of {}", bytes.len(), record.length),
        }),
        Err(DiskError::Damaged { what, .. }) => Ok(ReplicaCheck::Damaged { offset: 0, what }),
        Err(DiskError::SetAside { what, .. }) => Ok(ReplicaCheck::Unreadable { what }),
        Err(e) => Err(e),
    }
}

/// Re-reads a sealed chunk's file and compares it with its record.
///
/// # Errors
/// [`DiskError::ResourceExhausted`] if this process lacked resources, which says nothing about the file.
pub(crate) fn check_file(path: &Path, record: &Record, pool: &Pool) -> Result<ReplicaCheck, DiskError> {
    let mut reread = match Reread::open(path, record)? {
        Ok(reread) => reread,
        Err(verdict) => return Ok(verdict),
    };
    loop {
        if let Some(verdict) = reread.step(record, pool)? {
            return Ok(verdict);
        }
    }
}

/// The re-reading of a sealed chunk's file, one [`PACKET_BYTES`] at a time.
#[derive(Debug)]
pub(crate) struct Reread {
    path: PathBuf,
    file: File,
    /// Whether it is read past the page cache; else the file is dropped from the cache before and after.
    direct: bool,
    check: Check,
}

impl Reread {
    /// Opens the file, or returns the result at once if it is missing, has a wrong length or cannot be read.
    ///
    /// # Errors
    /// [`DiskError::ResourceExhausted`] if this process lacked resources.
    pub(crate) fn open(path: &Path, record: &Record) -> Result<Result<Self, ReplicaCheck>, DiskError> {
        let damaged = |offset, what: String| Ok(Err(ReplicaCheck::Damaged { offset, what }));
        let (file, direct) = match open_past_cache(path) {
            Ok(opened) => opened,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                return damaged(0, "the chunk file is missing".to_owned());
            }
            Err(e) => return unreadable(path, 0, e).map(Err),
        };
        match file.metadata() {
            Ok(meta) if meta.len() == record.length => {}
            Ok(meta) => {
                let offset = meta.len().min(record.length) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
                let what = format!("the chunk file has {} bytes instead of {}", meta.len(), record.length);
                return damaged(offset, what);
            }
            Err(e) => return unreadable(path, 0, e).map(Err),
        }
        Ok(Ok(Self {
            path: path.to_owned(),
            file,
            direct,
            check: Check::default(),
        }))
    }

    /// Reads and checks the next piece. Returns the result after the last one, or at the first damage; `None` if there is more to
    /// read.
    ///
    /// # Errors
    /// [`DiskError::ResourceExhausted`] if this process lacked resources.
    pub(crate) fn step(&mut self, record: &Record, pool: &Pool) -> Result<Option<ReplicaCheck>, DiskError> {
        let at = self.check.at;
        if at >= record.length {
            return Ok(Some(self.check.end(record)));
        }
        let mut buffer = pool.take(PACKET_BYTES);
        let read = match read_full(&self.file, buffer.as_mut(), at, record.length) {
            // Some file systems take the flag at open and refuse the read.
            Err(Errno::INVAL) if self.direct => match File::open(&self.path) {
                Ok(file) => {
                    drop_cache(&file);
                    (self.file, self.direct) = (file, false);
                    read_full(&self.file, buffer.as_mut(), at, record.length)
                }
                Err(e) => return unreadable(&self.path, at, e).map(Some),
            },
            read => read,
        };
        let verdict = match read {
            Ok(0) => Some(ReplicaCheck::Damaged {
                offset: at,
                what: "the chunk file is truncated".to_owned(),
            }),
            Ok(len) => {
                let bad = self.check.take(record, &buffer.as_ref()[..len]);
                bad.or_else(|| (self.check.at >= record.length).then(|| self.check.end(record)))
            }
            Err(e) => Some(unreadable(&self.path, at, e.into())?),
        };
        if verdict.is_some() && !self.direct {
            drop_cache(&self.file);
        }
        Ok(verdict)
    }
}

/// Returns the result for a system call that failed on the file, or an error if this process lacked resources.
fn unreadable(path: &Path, at: u64, error: std::io::Error) -> Result<ReplicaCheck, DiskError> {
    if is_lack(&error) {
        return Err(DiskError::io("read", path, error));
    }
    let what = format!("cannot read the chunk file at offset {at}: {error}");
    Ok(ReplicaCheck::Unreadable { what })
}

fn open_past_cache(path: &Path) -> std::io::Result<(File, bool)> {
    let direct = OpenOptions::new()
        .read(true)
        .custom_flags(OFlags::DIRECT.bits() as i32)
        .open(path);
    match direct {
        Ok(file) => Ok((file, true)),
        Err(e) if e.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => {
            let file = File::open(path)?;
            drop_cache(&file);
            Ok((file, false))
        }
        Err(e) => Err(e),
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

/// The state of comparing a chunk's bytes, in order, with its record.
#[derive(Debug, Default)]
struct Check {
    at: u64,
    running: RunningCrc,
}

impl Check {
    /// Checks the next bytes, which are whole blocks except for the chunk's last. Returns what is wrong with them, if anything.
    fn take(&mut self, record: &Record, bytes: &[u8]) -> Option<ReplicaCheck> {
        for block in bytes.chunks(BLOCK_BYTES) {
            let stored = record.crcs.get((self.at / BLOCK_BYTES as u64) as usize);
            let crc = checksum::crc(block);
            if stored != Some(&crc) {
                return Some(ReplicaCheck::Damaged {
                    offset: self.at,
                    what: "block checksum mismatch".to_owned(),
                });
            }
            self.running.append(crc, block.len() as u64);
            self.at += block.len() as u64;
        }
        None
    }

    fn end(&self, record: &Record) -> ReplicaCheck {
        if (self.running.len(), self.running.crc()) == (record.length, record.crc) {
            return ReplicaCheck::Good {
                length: record.length,
                crc: record.crc,
            };
        }
        ReplicaCheck::Damaged {
            offset: self.at,
            what: "the block checksums do not match the checksum of the whole chunk".to_owned(),
        }
    }
}
