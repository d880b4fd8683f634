//! The file of one large chunk: aligned writes past the page cache, and what makes them durable.
//!
//! **Why `O_DIRECT`.** Storing then overlaps with receiving, a seal does not wait for gigabytes of page cache, and the
//! cache is left to readers. Where a file system refuses it, writes go through the page cache instead.
//!
//! **Lengths.** While a chunk is open its file may be longer than the chunk: preallocated, and padded to the alignment
//! at its tail; space is taken only through [`crate::storage::disks::disk::Disk::allocate_space`], so that preallocation leaves the disk's
//! reserve whole. [`ChunkFile::finish`] cuts it to exactly the chunk's bytes, then syncs; only after that the index calls
//! the chunk sealed.
//!
//! Invariant: after a failed sync or a failed write nothing is tried again on that file; the caller sets it aside. The
//! kernel marks pages clean when a write-back fails, so a second sync would succeed without the data.

use std::fs::File;
use std::io::IoSlice;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use gabion_protocol::buffer::{ALIGNMENT, Pool};
use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;

use crate::storage::disks::durable::{new_file, sync_parent};
use crate::storage::error::DiskError;

/// First step of preallocation: most files are small, and need no more.
const PREALLOCATE_FIRST: u64 = 4 << 20;

/// An open chunk's file.
#[derive(Debug)]
pub(crate) struct ChunkFile {
    file: File,
    path: PathBuf,
    direct: AtomicBool,
    allocated: AtomicU64,
    bytes_max: u64,
}

impl ChunkFile {
    /// Creates or truncates the file at `path` for at most `bytes_max` bytes. It is written past the page cache if `direct_io` is
    /// set and the file system allows it.
    pub(crate) fn create(path: PathBuf, bytes_max: u64, direct_io: bool) -> Result<Self, DiskError> {
        let open = |flags: OFlags| new_file().custom_flags(flags.bits() as i32).open(&path);
        let first = if direct_io { OFlags::DIRECT } else { OFlags::empty() };
        let (file, direct) = match open(first) {
            Err(e) if e.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => (open(OFlags::empty()), false),
            opened => (opened, direct_io),
        };
        Ok(Self {
            file: file.map_err(|e| DiskError::io("create", &path, e))?,
            path,
            direct: AtomicBool::new(direct),
            allocated: AtomicU64::new(0),
            bytes_max,
        })
    }

    /// Returns how many bytes of disk a write up to `end` will newly allocate.
    pub(crate) fn growth(&self, end: u64) -> u64 {
        end.saturating_sub(self.allocated.load(Ordering::Relaxed))
    }

    /// Allocates disk space up to at least `end`, in few large steps: extents stay long, and writes inside the
    /// allocated size need no exclusive lock of the inode. Takes at most `spare` bytes, which cover [`Self::growth`].
    /// Where the file system cannot allocate, writes do. One call runs at a time.
    pub(crate) fn allocate(&self, end: u64, spare: u64) -> Result<(), DiskError> {
        let allocated = self.allocated.load(Ordering::Acquire);
        if end <= allocated {
            return Ok(());
        }
        let target = if end <= PREALLOCATE_FIRST {
            PREALLOCATE_FIRST
        } else {
            self.bytes_max
        };
        let most = self.bytes_max.min(allocated.saturating_add(spare));
        let target = target.min(most).max(end);
        let reached = match self.extend(allocated, target) {
            // The rest of the chunk may not fit where this write still does.
            Err(Errno::NOSPC | Errno::DQUOT) if target > end => self.extend(allocated, end).map(|()| end),
            other => other.map(|()| target),
        };
        let reached = match reached {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => end,
            other => other.map_err(|e| DiskError::io("allocate space for", &self.path, e))?,
        };
        self.allocated.store(reached, Ordering::Release);
        Ok(())
    }

    /// Allocates the range between `from` and `to`, or nothing: a file system that ran out of space keeps what it had found so
    /// far.
    fn extend(&self, from: u64, to: u64) -> Result<(), Errno> {
        let result =
            rustix::io::retry_on_intr(|| rustix::fs::fallocate(&self.file, FallocateFlags::empty(), from, to - from));
        if matches!(result, Err(Errno::NOSPC | Errno::DQUOT))
            && let Err(error) = rustix::fs::ftruncate(&self.file, from)
        {
            // It is freed when the chunk is sealed or dropped.
            tracing::warn!(path = %self.path.display(), %error, "cannot release preallocated space");
        }
        result
    }

    /// Writes `parts`, one after the other, at `offset`, which is a multiple of the alignment. All parts but the last are whole
    /// blocks; a tail that is not aligned is padded with zeros. The caller has allocated the space before.
    pub(crate) fn write(&self, pool: &Pool, offset: u64, parts: &[Bytes]) -> Result<(), DiskError> {
        debug_assert!(offset.is_multiple_of(ALIGNMENT as u64));
        let aligned = parts.iter().all(|part| part.as_ptr().align_offset(ALIGNMENT) == 0);
        let failed = |e| DiskError::io("write", &self.path, e);
        if self.direct.load(Ordering::Relaxed) {
            let written = if aligned {
                self.write_direct(pool, offset, parts)
            } else {
                self.write_copied(pool, offset, parts)
            };
            // With this error, the file system does not take direct writes of this alignment.
            if written != Err(Errno::INVAL) {
                return written.map_err(failed);
            }
            tracing::info!(
                path = %self.path.display(),
                "the file system rejected an O_DIRECT write; falling back to buffered writes"
            );
            self.leave_direct()?;
        }
        write_all(&self.file, offset, parts.iter().map(|part| &part[..]).collect()).map_err(failed)
    }

    /// Writes from the parts themselves; only the last part's unaligned tail is copied.
    fn write_direct(&self, pool: &Pool, offset: u64, parts: &[Bytes]) -> Result<(), Errno> {
        let Some((last, whole)) = parts.split_last() else {
            return Ok(());
        };
        let (body, tail) = last.split_at(last.len() / ALIGNMENT * ALIGNMENT);
        let mut slices: Vec<&[u8]> = whole.iter().map(|part| &part[..]).collect();
        slices.push(body);
        let padded = (!tail.is_empty()).then(|| padded(pool, tail));
        slices.extend(padded.as_ref().map(AsRef::<[u8]>::as_ref));
        write_all(&self.file, offset, slices)
    }

    /// Copies the parts to aligned memory first: they did not come from a connection of this server, whose buffers are aligned.
    fn write_copied(&self, pool: &Pool, mut offset: u64, parts: &[Bytes]) -> Result<(), Errno> {
        for part in parts {
            let copy = padded(pool, part);
            write_all(&self.file, offset, vec![copy.as_ref()])?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    /// Turns direct writes off for this file.
    fn leave_direct(&self) -> Result<(), DiskError> {
        let set = rustix::fs::fcntl_getfl(&self.file)
            .and_then(|flags| rustix::fs::fcntl_setfl(&self.file, flags - OFlags::DIRECT));
        set.map_err(|e| DiskError::io("turn off O_DIRECT for", &self.path, e))?;
        self.direct.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Cuts the file to exactly `length` bytes and makes data, length and name durable.
    pub(crate) fn finish(&self, length: u64) -> Result<(), DiskError> {
        rustix::fs::ftruncate(&self.file, length).map_err(|e| DiskError::io("truncate", &self.path, e))?;
        rustix::fs::fdatasync(&self.file).map_err(|e| DiskError::io("sync", &self.path, e))?;
        sync_parent(&self.path)
    }
}

/// Copies `bytes` to an aligned buffer and pads them with zeros to whole blocks.
fn padded(pool: &Pool, bytes: &[u8]) -> gabion_protocol::buffer::Buffer {
    let mut copy = pool.take(bytes.len().next_multiple_of(ALIGNMENT));
    let (body, rest) = copy.as_mut().split_at_mut(bytes.len());
    body.copy_from_slice(bytes);
    rest.fill(0);
    copy
}

/// Most slices that one `pwritev` takes: `IOV_MAX` of Linux.
const SLICES_MAX: usize = 1024;

/// Writes all of `slices` to `file` at `offset`, and continues after short writes.
pub(in crate::storage) fn write_all(file: &File, mut offset: u64, mut slices: Vec<&[u8]>) -> Result<(), Errno> {
    slices.retain(|slice| !slice.is_empty());
    let mut vectors: Vec<_> = slices.into_iter().map(IoSlice::new).collect();
    let mut left = &mut vectors[..];
    while !left.is_empty() {
        let next = &left[..left.len().min(SLICES_MAX)];
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, next, offset))?;
        if written == 0 {
            return Err(Errno::IO);
        }
        offset += written as u64;
        IoSlice::advance_slices(&mut left, written);
    }
    Ok(())
}
