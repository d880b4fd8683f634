//! What all handles of a file share. There is one queue of changes for each inode, because writes from memory maps
//! come late and through any handle.
//!
//! Edits gather in a batch. A flush hands the batch to a task, which commits it after the one before. So a file that is
//! written from its beginning is always a prefix of itself, for other clients and after a crash. If a batch fails, all
//! later edits are given up with it, and every handle that is open learns of it.
//!
//! Every future here may be dropped: what must be finished runs as a task.

mod reading;
mod resuming;
mod writing;

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, Shared};
use gabion_client::{File, FileReader, Ino, KeptOpen, Metadata};
use gabion_protocol::HolderId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;

use super::batch::Batch;
use super::handle_counts::HandleCounts;
use super::read_turns::{ReadTurns, ReaderId};
use super::reader::Reader;
use super::view::View;
use crate::cache::metadata::Answer;
use crate::context::Context;
use crate::kernel::notices as kernel;
use crate::lifecycle::journal::format::Record;
use crate::locks::Author;
use crate::posix::attributes::{Stat, Update};
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::{Node, Place};

/// The files that have a handle, or a batch on its way.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles(Mutex<HashMap<Node, Weak<OpenFile>>>);

#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(super) context: Arc<Context>,
    table: Arc<OpenFiles>,
    pub(crate) node: Node,
    pub(crate) place: Place,
    /// `None` in a snapshot.
    writer: Option<File>,
    /// The same for the time in which the mount is this holder of file locks.
    fenced_writer: Mutex<Option<(HolderId, File)>>,
    /// Use [`Self::state`], which first brings it up to date.
    state: Mutex<State>,
    pub(crate) handles: HandleCounts,
    pub(super) turns: ReadTurns,
    /// Held while the masters are asked for a reader, so that they are asked once.
    locating: tokio::sync::Mutex<()>,
    /// Held while the kernel drops pages.
    dropping: Arc<tokio::sync::Mutex<()>>,
    /// The generation of which the kernel was told when a lock last came from the masters. It is held while that happens.
    pub(crate) announced: tokio::sync::Mutex<Option<u32>>,
    /// Keeps the file while it has no name, if this mount has removed it or created it that way.
    kept: Mutex<Option<Kept>>,
}

/// How a file without a name is kept.
#[derive(Debug)]
enum Kept {
    /// Its removal is in the write-back queue. A renewal or a release would overtake that.
    Queued,
    ByMasters(KeptOpen),
}

#[derive(Debug)]
struct State {
    view: View,
    /// A reader of the generation that the view knows.
    reader: Option<Arc<Reader>>,
    /// Whether the known generation has had no reader yet, and is not in the kernel's pages.
    is_unlocated: bool,
    /// A reader of any generation. While it exists, the masters keep the file even if another client removes it.
    anchor: Option<FileReader>,
    batch: Option<Batch>,
    flights: VecDeque<Flight>,
    /// Whether there has been any edit other than a truncation.
    is_written: bool,
    /// When bytes were last appended, unless the file was closed since. The answer to an append does not say whether it has begun a draft.
    appended: Option<Instant>,
    /// How often acknowledged edits were given up.
    losses: u64,
    /// Why that happened last.
    loss: Errno,
}

impl State {
    /// Continues with the cache's current `answer`.
    fn follow(&mut self, answer: Answer) {
        if answer.may_differ_from(self.view.answer()) {
            (self.reader, self.is_unlocated) = (None, true);
        }
        self.view.follow(answer);
    }
}

/// A batch on its way.
#[derive(Debug)]
struct Flight {
    /// Where it changes the bytes that the file has.
    span: Range<u64>,
    done: Done,
    /// Whether a program was told that one of its edits has succeeded.
    is_acknowledged: bool,
}

/// The outcome of a batch, which includes that of all before it.
type Done = Shared<BoxFuture<'static, Result<()>>>;

impl OpenFiles {
    pub(crate) fn get(&self, node: Node) -> Option<Arc<OpenFile>> {
        self.0.lock().get(&node)?.upgrade()
    }

    pub(crate) fn all(&self) -> Vec<Arc<OpenFile>> {
        self.0.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the open file `node`, for which the masters were asked at `asked` and have returned `found`.
    pub(crate) fn open(
        self: &Arc<Self>,
        context: &Arc<Context>,
        node: Node,
        found: &Metadata,
        asked: Instant,
    ) -> Result<Arc<OpenFile>> {
        let place = context.nodes.place(node)?;
        place.check(found)?;
        let mut table = self.0.lock();
        if let Some(file) = table.get(&node).and_then(Weak::upgrade) {
            return Ok(file);
        }
        let directory = || context.probable_path(found.parent?);
        let writer = (!place.is_in_snapshot()).then(|| context.writer.file_in(found, directory()));
        let writer = writer.transpose().map_err(by_inode)?;
        let answer = context.cache.open(node, found.clone(), asked);
        let mut view = View::new(answer, asked, context.history.take_pages(node));
        if let Some(lookup) = context.cache.recent_lookup(node) {
            view.looked_up(lookup.found.entry.length);
        }
        let file = Arc::new(OpenFile {
            writer,
            fenced_writer: Mutex::default(),
            context: Arc::clone(context),
            table: Arc::clone(self),
            node,
            place,
            state: Mutex::new(State {
                is_unlocated: view.stale_from.is_some(),
                view,
                reader: None,
                anchor: None,
                batch: None,
                flights: VecDeque::new(),
                is_written: false,
                appended: None,
                losses: 0,
                loss: Errno::EIO,
            }),
            handles: HandleCounts::default(),
            turns: ReadTurns::default(),
            locating: tokio::sync::Mutex::default(),
            dropping: Arc::default(),
            announced: tokio::sync::Mutex::default(),
            kept: Mutex::default(),
        });
        table.insert(node, Arc::downgrade(&file));
        Ok(file)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if self.kept.get_mut().is_some() {
            self.context.journal.record(|| Record::Kept(self.node.0, false));
        }
        if let (Some(Kept::Queued), Some(write_back)) = (self.kept.get_mut(), &self.context.write_back) {
            write_back.close_removed(self.place.base);
        }
        let mut table = self.table.0.lock();
        // The file may have been opened again since its last reference went.
        if table
            .get(&self.node)
            .is_some_and(|entry| std::ptr::eq(entry.as_ptr(), self))
        {
            let view = &mut self.state.get_mut().view;
            view.follow(self.context.cache.close(self.node));
            table.remove(&self.node);
            // The pages of a contended file were probably dropped, so the next open must locate the content.
            if let Some(generation) = view.pages().filter(|_| !view.is_contended) {
                self.context.history.keep_pages(self.node, generation);
            }
        }
    }
}

/// Attributes, and the kernel's pages.
impl OpenFile {
    /// Locks the state, and brings it up to date with the cache.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.follow(self.answer());
        state
    }

    fn answer(&self) -> Answer {
        self.context.cache.with_open(self.node, |answer| answer.clone())
    }

    /// Applies `update` to the cache's answer about this file, and lets `state` follow it.
    fn update_answer<T>(&self, state: &mut State, update: impl FnOnce(&mut Answer) -> T) -> T {
        let (result, answer) = self
            .context
            .cache
            .with_open(self.node, |answer| (update(answer), answer.clone()));
        state.follow(answer);
        result
    }

    /// Returns what programs see of the file, without asking the masters.
    pub(crate) fn stat(&self) -> Stat {
        // A memory map may hold bytes that we have not seen, and `tar` skips a file that has no blocks.
        let unseen = u64::from(self.handles.may_be_mapped());
        let view = &mut self.state().view;
        let lifetime = self.context.cache.time_left(view.answer().asked());
        let mut stat = view.shown(self.node, lifetime);
        stat.hole_bytes = stat.hole_bytes.min(view.length().saturating_sub(unseen));
        if view.known().parent.is_none() && self.writer.is_some() {
            stat.links = 0;
        }
        stat
    }

    /// Returns the same as an answer to the kernel, and sees to it that its pages agree. It waits as
    /// [`Self::drop_stale_pages`] does. The kernel names a `reader` if it asks at the start of a `read` call.
    pub(crate) async fn stat_for_kernel(self: &Arc<Self>, reader: Option<ReaderId>) -> Stat {
        self.locate_changes().await;
        let guard = self.lock_pages().await;
        let mut stat = self.stat();
        let has_several_readers = self.handles.get().readers > 1;
        let length = self
            .state()
            .view
            .length_without_notice(has_several_readers, reader.is_some());
        match length {
            // The next read asks again, and the notice follows then.
            Some(length) => (Arc::make_mut(&mut stat.metadata).entry.length, stat.lifetime) = (length, Duration::ZERO),
            None => self.drop_locked_pages(&guard).await,
        }
        let view = &mut self.state().view;
        view.tell(&mut stat, true);
        if let Some(reader) = reader {
            self.turns.begin(reader, view.is_shrinking());
        }
        stat
    }

    /// Records that the kernel may have any length for the file.
    pub(crate) fn doubt_kernel_length(&self) {
        self.state().view.missed = Some((0, u64::MAX));
    }

    /// Returns whether the kernel may wrongly take `length` for that of the file.
    pub(crate) fn may_kernel_assume(&self, length: u64) -> bool {
        self.state().view.may_kernel_assume(length)
    }

    /// Records that `thread` makes another call, so its last `read` has returned.
    pub(crate) fn end_turn(&self, thread: Option<u32>) {
        self.turns.end_thread(thread);
    }

    /// Prepares the kernel's pages for the answer to a lookup, and decides whether the kernel may keep `stat`. It waits as
    /// [`Self::drop_stale_pages`] does.
    pub(crate) async fn prepare_lookup(self: &Arc<Self>, stat: &mut Stat) {
        self.drop_stale_pages().await;
        let view = &mut self.state().view;
        // The length may have changed during the wait.
        Arc::make_mut(&mut stat.metadata).entry.length = view.length();
        if view.is_resized() {
            stat.lifetime = Duration::ZERO;
        }
        view.tell(stat, false);
    }

    /// Makes the kernel ask for attributes again, if that is safe. The leader has reported a change by another client.
    pub(crate) fn notice(&self) {
        // The lock keeps the view from learning a new length before the kernel has the notice.
        let view = &mut self.state().view;
        if view
            .notice()
            .is_some_and(|told| self.context.cache.may_kernel_use(told))
        {
            self.context.kernel.drop_attributes(self.node);
        }
    }

    /// Takes the answer to a query that was sent at `asked`, unless something newer is known. Returns the `reader` that came with it.
    pub(crate) fn learn(&self, found: Metadata, asked: Instant, reader: Option<FileReader>) -> Option<Arc<Reader>> {
        let on_disk = reader.as_ref().and_then(FileReader::as_cached);
        self.context.recent_content.keep_on_disk(self.node, &found, on_disk);
        let (found, state) = (Arc::new(found), &mut *self.state());
        state.anchor = reader.clone().or_else(|| state.anchor.take());
        let reader = reader.map(|reader| Arc::new(Reader::new(reader)));
        let is_taken = self.update_answer(state, |answer| answer.take_query_answer(&found, asked, Instant::now()));
        if is_taken && state.reader.is_none() && reader.is_some() {
            (state.reader, state.is_unlocated) = (reader.clone(), false);
        }
        reader
    }

    /// Returns whether this mount has heard nothing about the file for the cache time.
    pub(crate) fn is_out_of_touch(&self) -> bool {
        !self.context.cache.is_valid(self.answer().last_contact())
    }

    /// Returns whether the view includes everything that other clients have stored before `moment`.
    pub(crate) fn is_known_since(&self, moment: Instant) -> bool {
        let state = self.state();
        state.flights.is_empty() && state.view.answer().asked() > Some(moment)
    }

    /// Returns whether the masters have reported newer content than [`Self::stat`] shows.
    pub(crate) fn is_behind(&self) -> bool {
        self.answer().is_behind()
    }

    /// Returns whether only a flush can tell how long the file is.
    pub(crate) fn is_length_uncertain(&self) -> bool {
        self.state().view.is_length_uncertain()
    }

    /// Makes the kernel drop the pages that are stale.
    ///
    /// Requests during which the kernel has locked pages, or holds back their writing, must not wait for this: reads,
    /// cached writes, `setattr` and `flush`.
    pub(crate) async fn drop_stale_pages(self: &Arc<Self>) {
        self.drop_locked_pages(&self.lock_pages().await).await;
    }

    /// Waits until the kernel may be told about the changes of the file. No other request can do so until the result is dropped.
    async fn lock_pages(&self) -> Arc<OwnedMutexGuard<()>> {
        let guard = Arc::clone(&self.dropping).lock_owned().await;
        let must_wait = {
            let view = &self.state().view;
            view.is_shrinking() && (view.stale_from.is_some() || view.is_resized())
        };
        if must_wait {
            self.turns.wait().await;
        }
        if self.context.is_ending() {
            // A thread that waits in the kernel for a request would keep this process from ending, and with it the mount.
            drop(guard);
            return std::future::pending().await;
        }
        Arc::new(guard)
    }

    async fn drop_locked_pages(self: &Arc<Self>, guard: &Arc<OwnedMutexGuard<()>>) {
        let Some(offset) = self.state().view.take_stale() else {
            return;
        };
        let (file, guard) = (Arc::clone(self), Arc::clone(guard));
        let dropped = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            file.context.kernel.drop_pages(file.node, offset);
        });
        // It fails only while the process ends.
        let _ = dropped.await;
    }

    /// Makes the kernel drop the pages unless they are known to be current. While this mount is changing the file, the view
    /// cannot tell yet whether another client has changed it too. This waits as [`Self::drop_stale_pages`] does.
    pub(crate) async fn drop_doubtful_pages(self: &Arc<Self>) {
        {
            let state = &mut *self.state();
            if state.view.answer().asked().is_none() || state.batch.is_some() || !state.flights.is_empty() {
                state.view.mark_stale(0);
                state.reader = None;
            }
        }
        self.drop_stale_pages().await;
    }

    /// Returns the generation that the file was last known to have.
    pub(crate) fn generation(&self) -> u32 {
        self.answer().metadata.generation
    }

    /// Returns whether the file was last known to have content, apart from its buffered edits.
    pub(crate) fn has_stored_content(&self) -> bool {
        self.answer().metadata.entry.length > 0
    }

    /// Returns the directory and the name that the file was last known to have.
    pub(crate) fn location(&self) -> (Option<Ino>, String) {
        let known = self.answer().metadata;
        (known.parent, known.entry.name.clone())
    }

    pub(crate) fn is_in_snapshot(&self) -> bool {
        self.place.is_in_snapshot()
    }

    /// Waits until the kernel has dropped the pages that it was told to drop.
    pub(crate) async fn settle(&self) {
        drop(self.dropping.lock().await);
    }

    /// Makes the kernel hand over what programs have written through memory maps, from `offset` on. It does so before it
    /// drops a page. Returns `false` if bytes may be missing anyway. This waits as [`Self::drop_stale_pages`] does.
    pub(crate) async fn collect_mapped_writes(self: &Arc<Self>, offset: u64) -> bool {
        if !self.handles.may_be_mapped() {
            return true;
        }
        // An older kernel takes a page for written as soon as its request is queued, and does not wait for that request.
        let is_possible = *kernel::VERSION >= (6, 16);
        if is_possible {
            self.state().view.mark_stale(offset);
            self.drop_stale_pages().await;
        }
        is_possible
    }

    /// Keeps the file, which has no name, until it is closed.
    pub(crate) fn keep(self: &Arc<Self>) {
        let (ino, mut kept) = (self.place.base, self.kept.lock());
        if matches!(*kept, Some(Kept::ByMasters(_))) {
            return;
        }
        self.context.journal.record(|| Record::Kept(self.node.0, true));
        let write_back = self.context.write_back.clone();
        let Some(write_back) = write_back.filter(|write_back| write_back.is_pending(ino)) else {
            *kept = self.writer.as_ref().map(|writer| Kept::ByMasters(writer.keep_open()));
            return;
        };
        *kept = Some(Kept::Queued);
        let file = Arc::downgrade(self);
        tokio::spawn(async move {
            if write_back.sync_patiently(Some(ino)).await
                && let Some(file) = file.upgrade()
            {
                file.keep();
            }
        });
    }

    /// Records that the file has got a name, and needs no keeping.
    pub(crate) fn stop_keeping(&self) {
        self.context.journal.record(|| Record::Kept(self.node.0, false));
        if let Some(Kept::ByMasters(kept)) = self.kept.lock().take() {
            kept.cancel();
        }
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.kept.lock().is_some()
    }

    /// Adds `update` to the buffered edits, and returns whether they have taken it. If not, they are stored, and the caller must send it.
    ///
    /// Times wait for the next flush. So do a mode and an owner that this mount has just created the file with, which `tar` sets for
    /// every file.
    pub(crate) async fn update_with_edits(self: &Arc<Self>, author: Author, update: &Update) -> Result<bool> {
        let (flushed, is_taken) = {
            let state = &mut *self.state();
            let batch = state.batch.as_mut().filter(|batch| !batch.is_append());
            let (history, is_taken) = (&self.context.history, batch.is_some());
            if let Some(batch) = batch {
                let is_current = self.context.cache.is_valid(state.view.answer().asked());
                let can_wait = (update.mode.is_none() && update.changes.is_empty())
                    || (history.is_young(self.node) && is_current && update.changes_only_times_of(state.view.known()));
                state.view.set_attributes(update, crate::posix::times::now());
                batch.update(update.clone(), author);
                if can_wait {
                    return Ok(true);
                }
            }
            (self.send(state), is_taken)
        };
        outcome(flushed).await.map(|()| is_taken)
    }
}

/// Waits for the outcome of a batch, if there is one.
async fn outcome(done: Option<Done>) -> Result<()> {
    match done {
        Some(done) => done.await,
        None => Ok(()),
    }
}
