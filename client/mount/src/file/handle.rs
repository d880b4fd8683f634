//! One `open` of a program.
//!
//! A handle that was open for writing when edits were given up fails from then on. Reporting that once, as local file
//! systems do, is not enough: the kernel turns an error in the middle of a long `write` into a short count, and a child
//! that closes its copy of the descriptor would take the error from its parent.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use nix::fcntl::OFlag;
use tokio::sync::OwnedSemaphorePermit;

use super::batch::Edit;
use super::open::OpenFile;
use super::read_ahead::ReadAhead;
use crate::errors::{Errno, Result, by_inode};

/// How often a read begins again because another client has changed the file under it.
const READ_ATTEMPTS: usize = 8;

#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) file: Arc<OpenFile>,
    may_read: bool,
    pub(crate) may_write: bool,
    /// Whether it passes the kernel's pages by. Appends must: the kernel does not know where they will land, and would
    /// cut them in two at the end of a page.
    pub(crate) is_direct: bool,
    /// The losses of the file before it was opened.
    losses_before: u64,
    /// The losses that an append has reported. A log goes on after an outage, because that leaves no gap of zeros.
    losses_reported: AtomicU64,
    read_ahead: ReadAhead,
}

impl Handle {
    pub(crate) fn new(file: Arc<OpenFile>, flags: OFlag) -> Self {
        let access = flags & OFlag::O_ACCMODE;
        let (may_read, may_write) = (access != OFlag::O_WRONLY, access != OFlag::O_RDONLY);
        file.readers.fetch_add(may_read.into(), Ordering::SeqCst);
        file.writers.fetch_add(may_write.into(), Ordering::SeqCst);
        let losses = file.losses();
        Self {
            file,
            may_read,
            may_write,
            is_direct: may_write && flags.contains(OFlag::O_APPEND),
            losses_before: losses,
            losses_reported: AtomicU64::new(losses),
            read_ahead: ReadAhead::default(),
        }
    }

    /// Returns the bytes of `range`, or fewer at the end of the file.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let bytes = self.read_once(&range).await?;
        // The kernel fills a short read with zeros, and may have learnt meanwhile that the file is longer.
        let is_outdated = range.start + (bytes.len() as u64) < range.end.min(self.file.length());
        if is_outdated {
            self.read_once(&range).await
        } else {
            Ok(bytes)
        }
    }

    async fn read_once(&self, range: &Range<u64>) -> Result<Bytes> {
        let overlay = self.file.overlay(range).await?;
        if self.may_write {
            // The program must not take the old bytes for those that it wrote.
            self.file.check(self.losses_before)?;
        }
        let mut bytes = self.read_stored(range).await?;
        if let Some(overlay) = overlay {
            bytes = overlay.over(bytes);
        }
        if !self.is_direct && (bytes.len() as u64) < range.end - range.start {
            self.file.check_end()?;
        }
        Ok(bytes)
    }

    async fn read_stored(&self, range: &Range<u64>) -> Result<Bytes> {
        for _ in 0..READ_ATTEMPTS {
            let reader = self.file.reader().await?;
            let read = self
                .read_ahead
                .read(&reader, range.clone(), &self.file.context.read_memory);
            // A reader remembers which replicas were damaged, and they may be repaired by the next read.
            match read.await.inspect_err(|_| self.file.forget_reader()) {
                Err(error) if error.is_conflict() => {}
                read => return read.map_err(by_inode),
            }
        }
        Err(Errno::EIO)
    }

    /// Returns the next offset of data, or else of a hole, as `lseek` does.
    pub(crate) async fn seek(&self, offset: u64, wants_data: bool) -> Result<u64> {
        self.file.flush().await?;
        let reader = self.file.reader().await?;
        reader
            .seek(offset, wants_data)
            .await
            .map_err(by_inode)?
            .ok_or(Errno::ENXIO)
    }

    /// Buffers an edit. Fails if earlier ones were given up.
    pub(crate) async fn edit(&self, edit: Edit, memory: OwnedSemaphorePermit) -> Result<()> {
        if !matches!(edit, Edit::Append(_)) {
            return self.file.edit(edit, memory, self.losses_before).await;
        }
        let appended = self
            .file
            .edit(edit, memory, self.losses_reported.load(Ordering::SeqCst))
            .await;
        appended.inspect_err(|_| self.losses_reported.store(self.file.losses(), Ordering::SeqCst))?;
        if self.is_direct && self.file.has_readers() {
            self.file.drop_stale_pages().await;
        }
        Ok(())
    }

    /// Stores all edits of the file. Fails if any was given up since the handle was opened.
    pub(crate) async fn sync(&self) -> Result<()> {
        self.file.flush().await?;
        self.file.check(self.losses_before)
    }

    /// Does what is due after some time: sends edits, and frees read-ahead.
    pub(crate) fn sweep(&self) {
        self.file.write_back(false);
        self.read_ahead.free_if_idle();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.file.readers.fetch_sub(self.may_read.into(), Ordering::SeqCst);
        if self.may_write {
            self.file.writers.fetch_sub(1, Ordering::SeqCst);
            // A memory map is written after the last `close`.
            drop(self.file.flush());
        }
    }
}
