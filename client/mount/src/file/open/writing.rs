//! Writing an open file: its queue of batches, and what is lost if one of them fails.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join;
use futures_util::{FutureExt as _, TryFutureExt as _};
use gabion_client::{Defaults, Error, File, Metadata};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::DRAFT_MS;
use tokio::sync::OwnedSemaphorePermit;

use super::{Done, Flight, OpenFile, State, outcome};
use crate::file::batch::{Batch, Edit, EditOptions};
use crate::file::changes::Stored;
use crate::file::space::{Demand, Room};
use crate::locks::{Author, Clients};
use crate::posix::attributes::Update;
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::times::{SeenTimes, Times};
use crate::write_back::WriteBack;

/// After a longer pause, a draft may have ended by the time that the next append arrives.
const DRAFT_PAUSE: Duration = Duration::from_millis(DRAFT_MS / 2);
/// Full batches of one file on their way: one is pushed while the other is synced.
const FLIGHTS_MAX: usize = 2;
/// The size of the kernel's pages is a multiple of this.
const PAGE_BYTES_MIN: u64 = 4096;

impl OpenFile {
    /// Returns how often edits were given up.
    pub(in crate::file) fn losses(&self) -> u64 {
        self.state().losses
    }

    /// Returns whether there has been any edit other than a truncation.
    pub(in crate::file) fn is_written(&self) -> bool {
        self.state().is_written
    }

    /// Returns whether there are edits that have not been sent yet.
    pub(in crate::file) fn has_batch(&self) -> bool {
        self.state.lock().batch.is_some()
    }

    /// Returns whether all edits are stored, except for those of the first `losses` losses.
    pub(in crate::file) fn is_stored(&self, losses: u64) -> bool {
        let state = self.state();
        state.batch.is_none() && state.flights.is_empty() && state.losses == losses
    }

    /// Fails if edits were given up more than `losses` times.
    pub(in crate::file) fn check(&self, losses: u64) -> Result<()> {
        self.state().check(losses)
    }

    /// Returns whether the masters will probably accept an edit: the file still exists, its old version can be kept, and the edit fits
    /// the quotas and the disks.
    pub(crate) async fn probably_accepts(&self, edit: &Edit, quota: &Room) -> bool {
        let context = &self.context;
        if context.write_back_says(WriteBack::has_failed) {
            return false;
        }
        let (mut demand, has_several_names) = {
            let view = &self.state().view;
            if view.known().parent.is_none() && !self.is_kept() {
                return false;
            }
            let counted = view.length().max(view.known().entry.length);
            let demand = Demand {
                bytes: edit.data_bytes() as u64,
                growth: edit.length_after(view.length()).saturating_sub(counted),
                layout: Defaults {
                    replicas: view.known().entry.replicas,
                    chunk_bytes: view.known().entry.chunk_bytes,
                },
                margin: 0,
                counted_in: view.known().parent,
                versioned: None,
                quota,
            };
            (demand, view.known().posix.is_some_and(|posix| posix.links > 1))
        };
        if let Some(write_back) = &context.write_back {
            let is_small = edit.length_after(self.length()) <= SMALL_CHUNK_BYTES;
            // The masters may not know the file's directory yet.
            let directory = demand.counted_in.map(|directory| write_back.anchor(directory));
            let may_be_queued = is_small && write_back.is_new(self.place.base);
            demand.counted_in = directory.filter(|_| !may_be_queued);
            demand.margin = if may_be_queued { WriteBack::BYTES_LEFT_MIN } else { 0 };
        }
        // No file in a delegated directory is versioned, unless it has another name.
        let file = self.place.base;
        let is_delegated = |write_back: &WriteBack| {
            write_back.is_new(file) || !has_several_names && write_back.knows(file, &self.place.path)
        };
        if !context.write_back_says(is_delegated) {
            demand.counted_in = demand.counted_in.and(Some(file));
            demand.versioned = demand.counted_in;
        }
        // The other edits are stored immediately anyway, or need no space.
        demand.bytes == 0
            || context
                .space
                .fits(&context.client, demand, context.buffered_bytes())
                .await
    }

    /// Buffers an edit, and waits if too much is on its way. A durable edit waits until it is stored. Fails as
    /// [`Self::check`] does, and when the mount ends.
    pub(in crate::file) async fn edit(
        self: &Arc<Self>,
        edit: Edit,
        author: Author,
        memory: OwnedSemaphorePermit,
        losses: u64,
        options: EditOptions,
    ) -> Result<()> {
        let is_durable = options.is_durable;
        let stored = loop {
            let oldest = {
                let state = &mut *self.state();
                state.check(losses)?;
                if self.writer.is_none() || self.context.is_ending() {
                    return Err(Errno::EROFS);
                }
                let bytes_max = self.context.flush_bytes_max.min(state.view.known().entry.chunk_bytes);
                let fits = state
                    .batch
                    .as_ref()
                    .is_none_or(|batch| batch.takes(&edit, options.writer, bytes_max));
                if fits || state.flights.len() < FLIGHTS_MAX {
                    if !fits {
                        self.send(state);
                    }
                    let now = crate::posix::times::now();
                    state.view.edit(&edit, now);
                    state.is_written |= !matches!(edit, Edit::Truncate(_));
                    self.context.history.set_seen_times(self.node, None);
                    options.cached_at.inspect(|offset| state.view.mark_stale(*offset));
                    let batch = state.batch.get_or_insert_with(Batch::new);
                    let ends_page = |offset| u64::is_multiple_of(offset + edit.data_bytes() as u64, PAGE_BYTES_MIN);
                    batch.may_end_in_mid_write = options.cached_at.is_some_and(ends_page);
                    if batch.actor.is_none() || matches!(edit, Edit::Truncate(_)) {
                        batch.actor = options.actor;
                    }
                    batch.add(edit, author, now, memory);
                    batch.writer = batch.writer.or(options.writer);
                    // Another client may have set the bits since this mount last saw the mode.
                    if options.drops_privileges {
                        batch.update(Update::dropping_privileges(), author);
                    }
                    batch.is_acknowledged |= !is_durable;
                    batch.is_awaited |= is_durable;
                    break if is_durable { self.send(state) } else { None };
                }
                state.flights[0].done.clone()
            };
            oldest.await?;
        };
        outcome(stored).await
    }

    /// Sends the buffered edits at once. The future says whether they and all before them are stored, and may be dropped.
    pub(crate) fn flush(self: &Arc<Self>) -> impl Future<Output = Result<()>> + use<> {
        outcome(self.send(&mut self.state()))
    }

    /// Does what [`Self::flush`] does, and ends the draft of a versioned file. Returns whether there was anything to end.
    pub(in crate::file) async fn close(self: &Arc<Self>) -> Result<bool> {
        let (flushed, is_in_batch) = {
            let state = &mut *self.state();
            let can_end = self.context.client.is_upgraded() && state.view.length() > 0;
            let batch = state.batch.as_mut().filter(|batch| can_end && !batch.is_append());
            let is_in_batch = batch.map(|batch| batch.ends_draft = true).is_some();
            (self.send(state), is_in_batch)
        };
        outcome(flushed).await?;
        // A shell closes a copy of its descriptor before it writes. The draft of an empty file therefore ends with the release.
        let has_content = {
            let state = self.state();
            state.appended.is_some() || state.view.length() > 0
        };
        Ok(is_in_batch || has_content && self.end_draft().await)
    }

    /// Ends the draft that the stored edits have begun, and returns whether there was one. If that fails, it ends after a minute.
    pub(crate) async fn end_draft(&self) -> bool {
        let may_be_draft = {
            let state = &mut *self.state();
            let version = state.view.known().version_info();
            let is_draft = version.is_some_and(|version| version.is_draft);
            state.appended.take().is_some() || is_draft
        };
        match self.writer.as_ref().filter(|_| may_be_draft) {
            Some(writer) => writer.end_draft().await.unwrap_or(false),
            None => false,
        }
    }

    /// Sends the buffered edits if they have waited long enough or `is_urgent`, unless too much is on its way.
    pub(crate) fn write_back(self: &Arc<Self>, is_urgent: bool) {
        let state = &mut *self.state();
        if state.flights.len() < FLIGHTS_MAX && (is_urgent || state.batch.as_ref().is_some_and(Batch::is_due)) {
            self.send(state);
        }
    }

    /// Sends the batch, if there is one. Returns the outcome of the last one that is on its way.
    pub(super) fn send(self: &Arc<Self>, state: &mut State) -> Option<Done> {
        let previous = state.flights.back().map(|flight| flight.done.clone());
        let Some(mut batch) = state.batch.take() else {
            return previous;
        };
        batch.continues_draft = state.appended.is_some_and(|last| last.elapsed() < DRAFT_PAUSE);
        let (span, is_acknowledged) = (batch.span(), batch.is_acknowledged);
        let task = tokio::spawn(Arc::clone(self).store(batch, previous));
        let done = task.map(|ended| ended.unwrap_or(Err(Errno::EIO))).boxed().shared();
        state.view.sent();
        state.flights.push_back(Flight {
            span,
            done: done.clone(),
            is_acknowledged,
        });
        Some(done)
    }

    /// Returns a handle that writes the file through `clients`.
    fn writer_for(&self, clients: &Clients) -> File {
        let writer = self.writer.as_ref().expect("only live files take edits");
        let Some(holder) = clients.holder else {
            return writer.clone();
        };
        let mut fenced = self.fenced_writer.lock();
        fenced.take_if(|(other, _)| *other != holder);
        fenced
            .get_or_insert_with(|| (holder, writer.through(&clients.writer)))
            .1
            .clone()
    }

    async fn store(self: Arc<Self>, batch: Batch, previous: Option<Done>) -> Result<()> {
        let turn = outcome(previous.clone()).map_err(|_| Error::interrupted("write"));
        let sent = Instant::now();
        let content = batch.ranges.contiguous(SMALL_CHUNK_BYTES);
        // Outcomes are recorded in order. If an earlier batch fails, it has recorded the loss of this one.
        let storing = Box::pin(batch.store(&self.context, self.place.base, |clients| self.writer_for(clients), turn));
        let ((), stored) = try_join(outcome(previous), storing.map(Ok)).await?;
        let stored = stored.map_err(by_inode);
        if let (Ok(Stored::Ranges(file)), Some(content)) = (&stored, content) {
            self.context
                .recent_content
                .keep(self.node, file, content.concat().into());
        }
        let result = match &stored {
            Ok(stored) => self.result_for_times(stored).await,
            Err(_) => None,
        };
        self.record(stored, result, sent)
    }

    /// Returns the generation and the times that a batch has produced, if they are needed and known.
    async fn result_for_times(&self, stored: &Stored) -> Option<(u32, Times)> {
        let of = |file: &Metadata| (file.generation, Times::of(file));
        match stored {
            Stored::Ranges(file) => Some(of(file)),
            Stored::Appended(range) => {
                self.state().view.seen_times()?;
                let file = self.context.stat(&self.place).await.ok()?;
                (file.entry.length == range.end).then(|| of(&file))
            }
        }
    }

    /// Records the outcome of the oldest batch that is on its way, and the generation and times that it has produced.
    fn record(self: &Arc<Self>, stored: Result<Stored>, result: Option<(u32, Times)>, sent: Instant) -> Result<()> {
        let (cache, state) = (&self.context.cache, &mut *self.state());
        state.reader = None;
        let was_acknowledged = state.flights.pop_front().is_none_or(|flight| flight.is_acknowledged);
        let is_last = state.flights.is_empty() && state.batch.is_none();
        if is_last && let Some((seen, (generation, stored))) = state.view.seen_times().zip(result) {
            let times = SeenTimes {
                seen,
                generation,
                stored,
            };
            self.context.history.set_seen_times(self.node, Some(times));
        }
        let recorded = stored.map(|stored| {
            let generation = match stored {
                Stored::Ranges(file) => Some(cache.store_command_answer(self.node, file, sent).metadata.generation),
                Stored::Appended(range) => {
                    cache.appended(self.node, range.end);
                    state.appended = Some(sent);
                    None
                }
            };
            state.view.stored(self.answer(), generation, is_last);
        });
        if let Err(errno) = recorded {
            cache.outdate(self.node);
            if was_acknowledged || !is_last {
                let name = &state.view.known().entry.name;
                tracing::error!(
                    inode = self.node.0,
                    name,
                    "discarded buffered writes that could not be stored: {errno}"
                );
                (state.losses, state.loss) = (state.losses + 1, errno);
            }
            state.batch = None;
            state.flights.clear();
            state.view.lost();
        }
        self.context.kernel.drop_attributes(self.node);
        recorded
    }
}

impl State {
    fn check(&self, losses: u64) -> Result<()> {
        if self.losses > losses { Err(self.loss) } else { Ok(()) }
    }
}
