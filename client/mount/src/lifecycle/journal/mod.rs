//! The journal, in which a mount records what its successor must know. It is a file in memory that the keeper holds, so it survives
//! a crash of the process. A record costs one system call and no round trip.
//!
//! | offset | content |
//! |---|---|
//! | 0 | the version of the [`mod@format`] |
//! | 8 | the offset of the first record |
//! | 16 | the [`Origin`] |
//! | from [`RECORDS`] on | the records |
//!
//! Numbers have 8 bytes and are little-endian. The origin and each record follow their length. A crash can cut off the last record,
//! but nothing depends on that one yet.

pub(crate) mod format;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::OnceLock;

use gabion_protocol::messages::{decode, encode};
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};
use serde::Serialize;

use format::{Origin, Record, Saved, VERSION};

const NUMBER_BYTES: usize = 8;
const START: u64 = 8;
const ORIGIN: u64 = 16;
/// The origin contains two paths of up to 4 KiB.
const RECORDS: u64 = 64 << 10;
/// The records are compacted when they have grown by their own size, plus this many bytes.
const SLACK_BYTES: u64 = 256 << 10;

/// Without a keeper, this records nothing.
#[derive(Debug, Default)]
pub(crate) struct Journal(OnceLock<Mutex<Option<Writer>>>);

#[derive(Debug)]
struct Writer {
    file: File,
    end: u64,
    /// The value of `end` at which the records are compacted.
    limit: u64,
}

impl Journal {
    /// Begins to record in `file`, whose records are replaced with `saved`.
    pub(crate) fn attach(&self, file: &File, saved: Saved) -> io::Result<()> {
        let (file, end) = (file.try_clone()?, replay(file)?.1);
        file.set_len(end)?;
        let mut writer = Writer { file, end, limit: end };
        writer.replace(saved)?;
        self.0.get_or_init(|| Mutex::new(Some(writer)));
        Ok(())
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.0.get().is_some_and(|writer| writer.lock().is_some())
    }

    /// Appends a record. If that fails, the journal is destroyed, because a successor must not trust an incomplete one.
    pub(crate) fn record(&self, record: impl FnOnce() -> Record) {
        let Some(writer) = self.0.get() else { return };
        let (bytes, mut attached) = (frame(&record()), writer.lock());
        if let Some(writer) = attached.as_mut()
            && let Err(error) = writer.append(&bytes).and_then(|()| writer.compact_if_due())
        {
            tracing::error!(%error, "cannot write the journal; open files will not survive a restart of the mount");
            writer.file.set_len(0).expect("a file in memory can be emptied");
            *attached = None;
        }
    }
}

impl Writer {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.end)?;
        self.end += bytes.len() as u64;
        Ok(())
    }

    fn compact_if_due(&mut self) -> io::Result<()> {
        match self.end > self.limit {
            true => self.replace(read(&self.file)?),
            false => Ok(()),
        }
    }

    /// The journal is valid after each of these steps.
    fn replace(&mut self, saved: Saved) -> io::Result<()> {
        let start = self.end;
        self.append(&frame(&Record::All(Box::new(saved))))?;
        self.limit = self.end + (self.end - start) + SLACK_BYTES;
        self.file.write_all_at(&start.to_le_bytes(), START)?;
        if start > RECORDS {
            let frees = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            fallocate(&self.file, frees, RECORDS, start - RECORDS)?;
        }
        Ok(())
    }
}

/// Returns a new journal without records.
pub(crate) fn create(origin: &Origin) -> io::Result<File> {
    let file = File::from(memfd_create("gabion-mount-journal", MemfdFlags::CLOEXEC)?);
    file.set_len(RECORDS)?;
    file.write_all_at([VERSION, RECORDS].map(u64::to_le_bytes).as_flattened(), 0)?;
    file.write_all_at(&frame(origin), ORIGIN)?;
    Ok(file)
}

/// Returns the origin of a journal, to which another process may still be writing.
pub(crate) fn origin(file: &File) -> io::Result<Origin> {
    if number_at(file, 0)? != VERSION {
        return Err(io::Error::other("it was written by a later release"));
    }
    let bytes = bytes_between(file, ORIGIN, RECORDS)?;
    decode(unframe(&bytes).ok_or(io::ErrorKind::InvalidData)?.0).map_err(io::Error::other)
}

/// Returns the sum of the records. No other process may be writing them.
pub(crate) fn read(file: &File) -> io::Result<Saved> {
    Ok(replay(file)?.0)
}

/// Returns the sum of the complete records, and the offset at which they end.
fn replay(file: &File) -> io::Result<(Saved, u64)> {
    let length = file.metadata()?.len();
    let bytes = bytes_between(file, number_at(file, START)?, length)?;
    let (mut saved, mut rest) = (Saved::default(), bytes.as_slice());
    while let Some((record, after)) = unframe(rest) {
        saved.apply(decode(record).map_err(io::Error::other)?);
        rest = after;
    }
    Ok((saved, length - rest.len() as u64))
}

fn frame(value: &impl Serialize) -> Vec<u8> {
    let bytes = encode(value);
    [&(bytes.len() as u64).to_le_bytes()[..], &bytes].concat()
}

/// Returns the content of the first frame and the bytes after it, if that frame is complete.
fn unframe(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<NUMBER_BYTES>()?;
    rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)
}

fn number_at(file: &File, offset: u64) -> io::Result<u64> {
    let mut bytes = [0; NUMBER_BYTES];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(u64::from_le_bytes(bytes))
}

fn bytes_between(file: &File, start: u64, end: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; end.saturating_sub(start) as usize];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}
