//! The calls on a descriptor, and the page cache. Writes pass through that cache, so no page is ever dirty.

use std::ops::RangeInclusive;
use std::sync::Arc;

use fuser::{FopenFlags, WriteFlags};
use rustix::fs::{Access, FlockOperation, OFlags};
use rustix::io::{Errno, Result};
use rustix::process::FlockType;

use super::channel::Caller;
use super::inode::{Inode, PAGE_BYTES};
use super::wire::{Answer, Body, Change, Opcode, Stat, body};
use crate::workload::next_number;

/// The most bytes that one request reads or writes.
const REQUEST_BYTES: u64 = 256 * PAGE_BYTES;
const READ_AHEAD_PAGES_MAX: u64 = 32;
const LOCK_FLOCK: u32 = 1;

/// An open file or directory. Dropping it releases the handle without the flush that [`Self::close`] sends.
pub(crate) struct File {
    pub(super) inode: Arc<Inode>,
    caller: Caller,
    flags: OFlags,
    handle: u64,
    options: FopenFlags,
}

fn access(flags: OFlags) -> Access {
    let mut access = Access::empty();
    access.set(Access::READ_OK, !flags.contains(OFlags::WRONLY));
    access.set(
        Access::WRITE_OK,
        flags.intersects(OFlags::WRONLY | OFlags::RDWR | OFlags::TRUNC),
    );
    access
}

impl File {
    pub(super) async fn open(inode: Arc<Inode>, caller: Caller, flags: OFlags) -> Result<Self> {
        let opcode = match inode.cached().is_directory() {
            true if flags.contains(OFlags::CREATE) || access(flags).contains(Access::WRITE_OK) => {
                return Err(Errno::ISDIR);
            }
            true => Opcode::Opendir,
            false if flags.contains(OFlags::DIRECTORY) => return Err(Errno::NOTDIR),
            false => Opcode::Open,
        };
        inode.check(caller, access(flags)).await?;
        let drops_privileges = flags.contains(OFlags::TRUNC) && !caller.is_root();
        let arguments = body().u32s([(flags - OFlags::CREATE - OFlags::EXCL).bits(), drops_privileges.into()]);
        let opened = inode.ask(caller, opcode, arguments).await?;
        Ok(Self::new(inode, caller, flags, opened).await)
    }

    pub(super) async fn new(inode: Arc<Inode>, caller: Caller, flags: OFlags, mut opened: Answer) -> Self {
        let ([handle], [options]) = (opened.u64s(), opened.u32s());
        let options = FopenFlags::from_bits_retain(options);
        if flags.contains(OFlags::TRUNC) {
            inode.modify(|stat| stat.size = 0);
        }
        if flags.contains(OFlags::TRUNC) || !options.contains(FopenFlags::FOPEN_KEEP_CACHE) {
            inode.pages.lock().await.clear();
        }
        let flags = flags - OFlags::CREATE - OFlags::EXCL - OFlags::TRUNC;
        Self {
            inode,
            caller,
            flags,
            handle,
            options,
        }
    }

    /// Runs a system call for which the file must have been opened with the `needed` access.
    async fn call<T>(&self, needed: Access, call: impl Future<Output = Result<T>>) -> Result<T> {
        if !access(self.flags).contains(needed) {
            return Err(Errno::BADF);
        }
        self.inode.channel.while_connected(call).await
    }

    async fn ask(&self, opcode: Opcode, arguments: Body) -> Result<Answer> {
        self.call(Access::empty(), self.inode.ask(self.caller, opcode, arguments))
            .await
    }

    /// Returns a `fuse_read_in` or a `fuse_write_in`.
    pub(super) fn transfer(&self, offset: u64, length: u64, flags: u32) -> Body {
        body()
            .u64s([self.handle, offset])
            .u32s([length as u32, flags])
            .u64s([0])
            .u32s([self.flags.bits(), 0])
    }

    fn is_direct(&self) -> bool {
        self.options.contains(FopenFlags::FOPEN_DIRECT_IO)
    }

    pub(crate) async fn read_all(&self) -> Result<Vec<u8>> {
        self.read_at(0, usize::MAX).await
    }

    /// Reads until it has `length` bytes, or a read returns none.
    pub(crate) async fn read_at(&self, offset: u64, length: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let reading = self.read(
                offset + bytes.len() as u64,
                REQUEST_BYTES.min((length - bytes.len()) as u64),
            );
            let more = self.call(Access::READ_OK, reading).await?;
            if more.is_empty() {
                break;
            }
            bytes.extend_from_slice(&more);
        }
        Ok(bytes)
    }

    async fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        if self.inode.cached().is_directory() {
            return Err(Errno::ISDIR);
        }
        if self.is_direct() {
            return Ok(self.ask(Opcode::Read, self.transfer(offset, length, 0)).await?.0.into());
        }
        self.inode.stat(self.caller, Some(self.handle)).await?;
        let (mut pages, mut bytes) = (self.inode.pages.lock().await, Vec::new());
        loop {
            let (position, size) = (offset + bytes.len() as u64, self.inode.cached().size);
            let (start, end) = (position - position % PAGE_BYTES, size.min(offset + length));
            if position >= end {
                return Ok(bytes);
            }
            if let Some(page) = pages.get(&start) {
                bytes.extend_from_slice(&page[(position - start) as usize..PAGE_BYTES.min(end - start) as usize]);
                continue;
            }
            let ahead = size.min(end + fastrand::u64(..=READ_AHEAD_PAGES_MAX) * PAGE_BYTES);
            let gap_end = pages.range(start..ahead).next().map_or(ahead, |(cached, _)| *cached);
            let fetched = self
                .fetch(start, (gap_end - start).next_multiple_of(PAGE_BYTES).min(REQUEST_BYTES))
                .await?;
            pages.extend(
                (start..)
                    .step_by(PAGE_BYTES as usize)
                    .zip(fetched.chunks(PAGE_BYTES as usize).map(<[u8]>::to_vec)),
            );
        }
    }

    /// Reads whole pages from the mount. A short answer reveals the end of the file, and is filled up with zeros.
    async fn fetch(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        let asked = next_number();
        let Answer(bytes) = self.ask(Opcode::Read, self.transfer(offset, length, 0)).await?;
        let (state, end) = (&mut *self.inode.state.lock(), offset + bytes.len() as u64);
        if end < state.attributes.stat.size.min(offset + length) && state.version < asked && !state.is_resizing {
            (state.attributes.stat.size, state.version) = (end, next_number());
        }
        let mut pages = vec![0; length as usize];
        pages[..bytes.len()].copy_from_slice(&bytes);
        Ok(pages)
    }

    pub(crate) async fn append(&self, bytes: &[u8]) -> Result<()> {
        assert!(
            self.flags.contains(OFlags::APPEND),
            "the file is not open for appending"
        );
        self.write_at(0, bytes).await
    }

    /// Writes until all bytes are written, or a write fails. As on Linux, `O_APPEND` overrides the offset.
    pub(crate) async fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.call(Access::WRITE_OK, async {
            let (_locked, mut rest) = (self.inode.lock.write().await, bytes);
            let mut offset = if self.flags.contains(OFlags::APPEND) {
                self.inode.cached().size
            } else {
                offset
            };
            while !rest.is_empty() {
                let written = self.write(offset, rest).await?;
                (offset, rest) = (offset + written, &rest[written as usize..]);
            }
            Ok(())
        })
        .await
    }

    /// Sends the beginning of `bytes` in one request, and returns how many of them were written.
    async fn write(&self, offset: u64, bytes: &[u8]) -> Result<u64> {
        let (inode, first) = (&self.inode, offset - offset % PAGE_BYTES);
        let locked = if self.is_direct() {
            None
        } else {
            Some(inode.pages.lock().await)
        };
        // A request ends after a page that it fills only partly, unless that page is cached.
        let is_partial = first < offset && locked.as_ref().is_some_and(|pages| !pages.contains_key(&first));
        let end = (offset + bytes.len() as u64).min(first + if is_partial { PAGE_BYTES } else { REQUEST_BYTES });
        let part = |from: u64, to: u64| &bytes[(from - offset) as usize..(to - offset) as usize];
        let flags = if self.caller.is_root() {
            0
        } else {
            WriteFlags::FUSE_WRITE_KILL_SUIDGID.bits()
        };

        let is_resizing = !self.is_direct() && end > inode.cached().size;
        inode.state.lock().is_resizing = is_resizing;
        let answer = self
            .ask(
                Opcode::Write,
                self.transfer(offset, end - offset, flags).bytes(part(offset, end)),
            )
            .await;
        let written = answer.map(|mut answer| u64::from(answer.u32s::<1>()[0]));
        inode.modify(|stat| stat.size = stat.size.max(written.map_or(0, |written| offset + written)));
        inode.state.lock().is_resizing = false;

        let mut pages = match locked {
            Some(pages) => pages,
            None => inode.pages.lock().await,
        };
        for start in (first..end).step_by(PAGE_BYTES as usize) {
            let (from, to) = (offset.max(start), end.min(start + PAGE_BYTES));
            if self.is_direct() || written != Ok(end - offset) {
                pages.remove(&start);
            } else if to - from == PAGE_BYTES {
                pages.insert(start, part(from, to).to_vec());
            } else if let Some(page) = pages.get_mut(&start) {
                page[(from - start) as usize..(to - start) as usize].copy_from_slice(part(from, to));
            }
        }
        written
    }

    pub(crate) async fn truncate(&self, size: u64) -> Result<()> {
        let change = Change {
            size: Some(size),
            handle: Some(self.handle),
            ..Change::default()
        };
        self.call(Access::WRITE_OK, self.inode.set_attributes(self.caller, change))
            .await
    }

    pub(crate) async fn stat(&self) -> Result<Stat> {
        self.call(Access::empty(), self.inode.stat(self.caller, None)).await
    }

    pub(crate) async fn fsync(&self) -> Result<()> {
        let opcode = if self.inode.cached().is_directory() {
            Opcode::Fsyncdir
        } else {
            Opcode::Fsync
        };
        self.call(Access::empty(), async {
            let _locked = self.inode.lock.write().await;
            self.ask(opcode, body().u64s([self.handle]).u32s([0, 0]))
                .await
                .map(drop)
        })
        .await
    }

    pub(crate) async fn flock(&self, operation: FlockOperation) -> Result<()> {
        self.lock(operation, 0..=i64::MAX as u64, self.handle, LOCK_FLOCK).await
    }

    /// Locks or unlocks `range` for the process, as `fcntl` does.
    pub(crate) async fn lock_range(&self, operation: FlockOperation, range: RangeInclusive<u64>) -> Result<()> {
        self.lock(operation, range, self.caller.pid.into(), 0).await
    }

    async fn lock(&self, operation: FlockOperation, range: RangeInclusive<u64>, owner: u64, flags: u32) -> Result<()> {
        let (opcode, kind) = match operation {
            FlockOperation::LockShared => (Opcode::Setlkw, FlockType::ReadLock),
            FlockOperation::LockExclusive => (Opcode::Setlkw, FlockType::WriteLock),
            FlockOperation::Unlock => (Opcode::Setlkw, FlockType::Unlocked),
            FlockOperation::NonBlockingLockShared => (Opcode::Setlk, FlockType::ReadLock),
            FlockOperation::NonBlockingLockExclusive => (Opcode::Setlk, FlockType::WriteLock),
            FlockOperation::NonBlockingUnlock => (Opcode::Setlk, FlockType::Unlocked),
        };
        let arguments = body().u64s([self.handle, owner, *range.start(), *range.end()]);
        self.ask(opcode, arguments.u32s([kind as u32, self.caller.pid, flags, 0]))
            .await
            .map(drop)
    }

    pub(crate) async fn close(self) -> Result<()> {
        if self.inode.cached().is_directory() || self.options.contains(FopenFlags::FOPEN_NOFLUSH) {
            return Ok(());
        }
        self.ask(Opcode::Flush, body().u64s([self.handle, 0, self.caller.pid.into()]))
            .await
            .map(drop)
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let inode = Arc::clone(&self.inode);
        let opcode = if inode.cached().is_directory() {
            Opcode::Releasedir
        } else {
            Opcode::Release
        };
        let arguments = body().u64s([self.handle]).u32s([self.flags.bits(), 0]).u64s([0]);
        let released = inode.channel.send(Caller::default(), opcode, inode.node, arguments);
        // The program does not wait for the answer, but the node is not forgotten before it.
        tokio::spawn(async move { inode.channel.ended.run_until_cancelled(released).await });
    }
}
