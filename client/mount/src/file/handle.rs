//! One `open` of a program.
//!
//! A handle that was open for writing when edits were given up fails from then on. Reporting that once, as local file
//! systems do, is not enough: the kernel turns an error in the middle of a long `write` into a short count, and a child
//! that closes its copy of the descriptor would take the error from its parent.
//!
//! A handle that only appends is the exception: a log should continue after an outage, and that leaves no gap of zeros. It
//! reports a loss once, with the next write or `fsync`. If a write has reported it, the next `fsync` does so too.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use gabion_client::buffered::ReadAhead;
use nix::fcntl::OFlag;
use nix::libc;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, RwLock};

use super::batch::{Edit, EditOptions};
use super::open::OpenFile;
use super::read_turns::ReaderId;
use super::write_flags::WriteFlags;
use crate::file::space::Room;
use crate::kernel::callers::SystemCall;
use crate::lifecycle::journal::format::{ALL_STORED, ParkedHandle, REPORTED_LOSS, Record, SavedHandle};
use crate::locks::Author;
use crate::posix::errors::{Errno, Result, by_inode};

/// How often a read begins again because another client has changed the file under it.
const READ_ATTEMPTS: usize = 8;

#[derive(Debug)]
pub(crate) struct Handle {
    pub(crate) file: Arc<OpenFile>,
    /// The user who opened it. Its writes count as that user's, because those from a memory map name nobody.
    pub(crate) user: u32,
    /// Its number among the handles of the file.
    id: u64,
    may_read: bool,
    pub(crate) may_write: bool,
    /// Whether it passes the kernel's pages by. Appends must: the kernel does not know where they will land, and would
    /// cut them in two at the end of a page.
    pub(crate) is_direct: bool,
    flags: OFlag,
    /// The losses of the file before it was opened.
    losses_before: u64,
    state: Mutex<State>,
    /// Shared while an edit is on its way to the file.
    editing: RwLock<()>,
    write_flags: Mutex<WriteFlags>,
    /// Whether it has had `O_DIRECT` or has seen a direct write fail. `fcntl` can set that flag after the `open`.
    may_roll_back: AtomicBool,
    read_ahead: ReadAhead,
    /// The room under the file's quotas. Each handle has its own, so that a program sees all that was stored before its `open`.
    pub(crate) quota: Room,
}

#[derive(Debug)]
struct State {
    /// Whether the handle has appended, or was opened to append.
    appends: bool,
    /// Whether it has made any edit.
    has_edited: bool,
    /// Whether it has written at an offset.
    has_overwritten: bool,
    /// Whether closing one of its descriptors has ended a draft.
    has_ended_draft: bool,
    /// The error of a refused write, if the handle keeps failing after it.
    refusal: Option<Errno>,
    /// How many of the file's losses have been reported to a writer that only appends.
    reported: u64,
    /// How many of those `fsync` has reported.
    reported_by_sync: u64,
    /// The handle's number, while it is recorded in the journal.
    number: Option<u64>,
    /// Whether the journal says that a crash would lose none of its writes.
    is_all_stored: bool,
}

impl State {
    /// Returns whether the handle continues after an error.
    fn continues(&self) -> bool {
        self.appends && !self.has_overwritten
    }
}

impl Handle {
    pub(crate) fn new(file: Arc<OpenFile>, flags: OFlag, user: u32) -> Self {
        let access = flags & OFlag::O_ACCMODE;
        let (may_read, may_write) = (access != OFlag::O_WRONLY, access != OFlag::O_RDONLY);
        file.handles.change(|counts| {
            counts.readers += usize::from(may_read);
            counts.writers += usize::from(may_write);
            counts.mappable += usize::from(may_read && may_write);
        });
        if may_read {
            file.keep_readable();
        }
        let (losses, is_direct) = (file.losses(), may_write && flags.contains(OFlag::O_APPEND));
        Self {
            id: file.turns.new_handle(),
            file,
            user,
            may_read,
            may_write,
            is_direct,
            flags: flags - OFlag::O_TRUNC - OFlag::from_bits_retain(ALL_STORED | REPORTED_LOSS),
            losses_before: losses,
            state: Mutex::new(State {
                appends: is_direct,
                has_edited: false,
                has_overwritten: false,
                has_ended_draft: false,
                refusal: None,
                reported: losses,
                reported_by_sync: losses,
                number: None,
                is_all_stored: false,
            }),
            editing: RwLock::default(),
            write_flags: Mutex::default(),
            may_roll_back: AtomicBool::new(flags.contains(OFlag::O_DIRECT)),
            read_ahead: ReadAhead::default(),
            quota: Room::default(),
        }
    }

    /// Returns whether it was opened to create its file. The kernel passes `O_CREAT` on only if it has found none.
    pub(crate) fn is_creator(&self) -> bool {
        self.flags.contains(OFlag::O_CREAT)
    }

    /// Returns how many of the file's losses a call ignores; `reported` is that number for a handle that continues. Fails
    /// if the handle keeps failing after a refused write.
    fn ignored_losses(&self, reported: impl FnOnce(&State) -> u64) -> Result<u64> {
        let state = &*self.state.lock();
        match state.refusal {
            Some(errno) => Err(errno),
            None if state.continues() => Ok(reported(state)),
            None => Ok(self.losses_before),
        }
    }

    /// Identifies `thread` as a reader of this handle.
    pub(crate) fn reader(&self, thread: Option<u32>) -> ReaderId {
        ReaderId {
            handle: self.id,
            thread,
        }
    }

    /// Returns the bytes of `range` for `thread`, or fewer at the end of the file.
    pub(crate) async fn read(&self, range: Range<u64>, thread: Option<u32>) -> Result<Bytes> {
        let (reader, _running) = (self.reader(thread), self.file.turns.run_request(range.start));
        if !self.is_direct {
            self.file.begin_read(reader);
        }
        let bytes = self.read_once(&range, reader).await?;
        // The kernel fills a short read with zeros, and may have learnt meanwhile that the file is longer.
        let is_outdated = range.start + (bytes.len() as u64) < range.end.min(self.file.length());
        if is_outdated {
            self.read_once(&range, reader).await
        } else {
            Ok(bytes)
        }
    }

    async fn read_once(&self, range: &Range<u64>, reader: ReaderId) -> Result<Bytes> {
        let overlay = self.file.overlay(range).await?;
        if self.may_write {
            // The program must not take the old bytes for those that it wrote.
            self.file.check(self.ignored_losses(|state| state.reported)?)?;
        }
        let mut bytes = self.read_stored(range).await?;
        if let Some(overlay) = overlay {
            bytes = overlay.over(bytes);
        }
        let end = range.start + bytes.len() as u64;
        if !self.is_direct && range.start > self.file.length() {
            Box::pin(self.file.turns.await_requests_before(range.start)).await;
            Box::pin(self.file.turns.await_threads()).await;
        }
        if !self.is_direct
            && end < range.end
            && let Err(errno) = self.file.check_end(reader, range, end)
        {
            // Attributes that another thread hands to the kernel during the second request would disturb that one too.
            Box::pin(self.file.turns.await_threads()).await;
            return Err(errno);
        }
        Ok(bytes)
    }

    async fn read_stored(&self, range: &Range<u64>) -> Result<Bytes> {
        // With `O_DIRECT`, a program asks for the bytes that the cluster has.
        if !self.flags.contains(OFlag::O_DIRECT)
            && let Some(bytes) = self.file.read_recent(range).await
        {
            return Ok(bytes);
        }
        for _ in 0..READ_ATTEMPTS {
            let reader = self.file.reader().await?;
            let read = self
                .read_ahead
                .read(&reader.file, range.clone(), &self.file.context.read_memory);
            // A reader remembers which replicas were damaged, and they may be repaired by the next read.
            match read.await.inspect_err(|_| self.file.forget_reader()) {
                Err(error) if error.is_conflict() => {}
                read => return read.map_err(by_inode),
            }
        }
        Err(Errno::EIO)
    }

    /// Returns whether a write of `range` by `thread` belongs at the end of the file. `is_default` says whether the descriptor appends.
    pub(crate) async fn is_append(&self, range: Range<u64>, is_default: bool, thread: Option<u32>) -> bool {
        let continues_batch = self.file.has_batch();
        let may_have_flag = self.write_flags.lock().note(range, is_default, continues_batch);
        if !may_have_flag {
            return is_default;
        }
        let call = Box::pin(SystemCall::of(thread)).await;
        self.write_flags.lock().is_append(call.as_ref(), is_default)
    }

    /// Records the outcome of a write whose descriptor has `flags`.
    pub(crate) fn note_write(&self, flags: OFlag, has_failed: bool) {
        if flags.contains(OFlag::O_DIRECT) || (self.is_direct && has_failed) {
            self.may_roll_back.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether a truncation may come from the kernel, and not from the program of `thread`. If a direct write fails to extend a
    /// file, the kernel cuts it to the length that this machine knows. The request is the same as that of `ftruncate`, and the write
    /// may have failed before it reached the mount. Fails with `EIO` if the thread is known to be writing.
    pub(crate) async fn may_be_rollback(&self, thread: Option<u32>) -> Result<bool> {
        match Box::pin(SystemCall::of(thread)).await.map(|call| call.number) {
            Some(
                libc::SYS_write
                | libc::SYS_writev
                | libc::SYS_pwrite64
                | libc::SYS_pwritev
                | libc::SYS_pwritev2
                | libc::SYS_io_submit,
            ) => Err(Errno::EIO),
            Some(libc::SYS_ftruncate) => Ok(false),
            // Newer kernels treat an asynchronous append as a direct write, whatever the flags are.
            Some(libc::SYS_io_uring_enter) => Ok(true),
            _ => Ok(self.may_roll_back.load(Ordering::Relaxed)),
        }
    }

    /// Returns the next offset of data, or else of a hole, among the bytes that are stored.
    pub(crate) async fn seek(&self, offset: u64, wants_data: bool) -> Result<u64> {
        let reader = self.file.reader().await?;
        reader
            .seek(offset, wants_data)
            .await
            .map_err(by_inode)?
            .ok_or(Errno::ENXIO)
    }

    /// Buffers an edit, or stores it if it must be durable. Fails if earlier ones were given up.
    pub(crate) async fn edit(
        &self,
        edit: Edit,
        author: Author,
        memory: OwnedSemaphorePermit,
        options: EditOptions,
    ) -> Result<()> {
        let is_append = matches!(edit, Edit::Append(_));
        let _editing = self.editing.read().await;
        {
            let mut state = self.state.lock();
            self.set_all_stored(&mut state, false);
            state.has_edited = true;
            state.appends |= is_append;
            state.has_overwritten |= matches!(edit, Edit::Write { .. } | Edit::Zero(_) | Edit::Allocate(_));
        }
        if options.is_durable {
            // Earlier edits are acknowledged, and must not fail with this one. If they fail, the edit says so.
            let _ = self.file.flush().await;
        }
        let ignored = self.ignored_losses(|state| state.reported)?;
        if let Err(errno) = self.file.edit(edit, author, memory, ignored, options).await {
            self.refuse_write(errno);
            return Err(errno);
        }
        if is_append && self.is_direct && self.file.handles.has_readers() {
            self.file.drop_stale_pages().await;
        }
        Ok(())
    }

    /// Records that a write fails with `errno`.
    pub(crate) fn refuse_write(&self, errno: Errno) {
        let state = &mut *self.state.lock();
        self.set_all_stored(state, false);
        match state.continues() {
            true => state.reported = self.file.losses(),
            false => state.refusal = Some(errno),
        }
    }

    /// Records that `O_TRUNC` has not found the file. Even appends keep failing, because the file can return with its old content.
    pub(crate) fn miss_truncation(&mut self) {
        self.flags |= OFlag::O_TRUNC;
        self.state.get_mut().refusal = Some(Errno::ESTALE);
    }

    /// Stores all edits of the file, as `fsync` does. Fails if any was given up.
    pub(crate) async fn sync(&self) -> Result<()> {
        let flushed = self.file.flush().await;
        self.update_journal();
        let (losses, ignored) = (self.file.losses(), self.ignored_losses(|state| state.reported_by_sync)?);
        flushed.and_then(|()| self.file.check(ignored)).inspect_err(|_| {
            let mut state = self.state.lock();
            (state.reported, state.reported_by_sync) = (losses, losses);
            drop(state);
            self.update_journal();
        })
    }

    /// Stores all edits of the file when a descriptor is closed. Fails if an acknowledged one may have been given up.
    pub(crate) async fn close(&self) -> Result<()> {
        if !self.may_write {
            return Ok(());
        }
        // Every child of a program closes the log that it has inherited. Only the first close and the release therefore end a draft.
        let has_ended_draft = self.state.lock().has_ended_draft;
        let flushed = match has_ended_draft {
            true => self.file.flush().await,
            false => (self.file.close().await).map(|is_ended| self.state.lock().has_ended_draft |= is_ended),
        };
        self.update_journal();
        let has_edited = self.state.lock().has_edited;
        match flushed.and_then(|()| self.file.check(self.ignored_losses(|_| self.losses_before)?)) {
            // Only someone else's truncation has failed. A write through any handle could have come from a memory map of this one.
            Err(Errno::ESTALE) if !has_edited && !self.file.is_written() => Ok(()),
            Ok(()) if self.flags.bits() & REPORTED_LOSS != 0 => Err(Errno::EIO),
            closed => closed,
        }
    }

    /// Does what is due after some time: sends edits, and frees read-ahead.
    pub(crate) fn sweep(&self) {
        self.file.write_back(false);
        self.update_journal();
        self.read_ahead.free_if_idle();
    }
}

/// The state across a restart of the mount.
impl Handle {
    /// Records the new handle in the journal as `number`, if the mount has a journal.
    pub(crate) fn enter_journal(&self, number: u64) {
        if self.file.context.journal.is_attached() {
            let state = &mut *self.state.lock();
            (state.number, state.is_all_stored) = (Some(number), self.is_all_stored(state));
            self.record(state);
        }
    }

    /// Stops recording the handle, and waits for its last writes. A crash could otherwise hide their loss from the file's other handles.
    pub(crate) async fn leave_journal(&self) {
        let may_have_writes = {
            let state = &mut *self.state.lock();
            state.number.take().is_some() && self.may_write && !state.is_all_stored
        };
        if may_have_writes {
            // A failure is reported to the other handles.
            let _ = self.file.flush().await;
        }
    }

    fn is_all_stored(&self, state: &State) -> bool {
        let ignored = if state.continues() {
            state.reported_by_sync
        } else {
            self.losses_before
        };
        self.may_write && state.refusal.is_none() && self.file.is_stored(ignored)
    }

    /// Records whether a crash would lose writes, unless an edit has just recorded that it would.
    fn update_journal(&self) {
        let state = &mut *self.state.lock();
        if state.number.is_some() && self.editing.try_write().is_ok() {
            let is_all_stored = self.is_all_stored(state);
            self.set_all_stored(state, is_all_stored);
        }
    }

    fn set_all_stored(&self, state: &mut State, is_all_stored: bool) {
        if std::mem::replace(&mut state.is_all_stored, is_all_stored) != is_all_stored {
            self.record(state);
        }
    }

    fn record(&self, state: &State) {
        let Some(number) = state.number else { return };
        let has_reported_loss = state.reported_by_sync > self.losses_before;
        let saved = SavedHandle {
            node: self.file.node.0,
            flags: self.flags.bits()
                | if state.is_all_stored { ALL_STORED } else { 0 }
                | if has_reported_loss { REPORTED_LOSS } else { 0 },
            user: self.user,
            file: self.file.known(),
        };
        self.file
            .context
            .journal
            .record(|| Record::Opened(number, Box::new(saved)));
    }

    pub(crate) fn park(&self) -> ParkedHandle {
        let state = &mut *self.state.lock();
        // A successor of release 0.3.0 would leave the mark in place while it buffers writes.
        self.set_all_stored(state, false);
        state.number = None;
        ParkedHandle {
            losses_before: self.losses_before,
            appends: state.appends,
            has_edited: state.has_edited,
            has_overwritten: state.has_overwritten,
            is_closed: false,
            refusal: state.refusal.map(|errno| errno as i32),
            reported: state.reported,
            reported_by_sync: state.reported_by_sync,
        }
    }

    /// Returns the handle `number` of a predecessor. Unless it was `parked`, writes that were not known to be stored count as lost.
    pub(crate) fn resume(file: Arc<OpenFile>, number: u64, saved: &SavedHandle, parked: Option<ParkedHandle>) -> Self {
        let (flags, is_all_stored) = (OFlag::from_bits_retain(saved.flags), saved.flags & ALL_STORED != 0);
        let (mut handle, was_parked) = (Self::new(file, flags, saved.user), parked.is_some());
        if !was_parked && handle.may_write && !is_all_stored {
            handle.file.assume_loss();
        }
        let parked = parked.unwrap_or_else(|| ParkedHandle {
            appends: handle.is_direct,
            // After a lost truncation, appends would follow the old content.
            refusal: (handle.may_write && flags.contains(OFlag::O_TRUNC)).then_some(Errno::EIO as i32),
            ..ParkedHandle::default()
        });
        handle.flags |= OFlag::from_bits_retain(saved.flags & REPORTED_LOSS);
        handle.losses_before = parked.losses_before;
        *handle.state.get_mut() = State {
            appends: parked.appends,
            has_edited: parked.has_edited,
            has_overwritten: parked.has_overwritten,
            has_ended_draft: false,
            refusal: parked.refusal.map(Errno::from_raw),
            reported: parked.reported,
            reported_by_sync: parked.reported_by_sync,
            number: Some(number),
            is_all_stored,
        };
        if was_parked {
            handle.update_journal();
        }
        handle
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.file.turns.end_handle(self.id);
        self.file.handles.change(|counts| {
            counts.readers -= usize::from(self.may_read);
            counts.writers -= usize::from(self.may_write);
            counts.mappable -= usize::from(self.may_read && self.may_write);
        });
        if self.may_write {
            // A memory map is written after the last `close`.
            drop(self.file.flush());
        }
    }
}
