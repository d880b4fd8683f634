//! Reading an open file: the edits that are not stored yet, and a reader of the rest, even after the file was removed.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use gabion_client::buffered::Overlay;
use gabion_client::{ErrorCode, FileReader};

use super::{Flight, OpenFile, outcome};
use crate::cache::recent_content::{Content, Version};
use crate::file::batch::Batch;
use crate::file::read_turns::ReaderId;
use crate::file::reader::Reader;
use crate::posix::errors::{Errno, Result, by_inode};

impl OpenFile {
    /// Returns the edits of `range` that are not sent yet, once all its other edits are stored. Fails if they cannot be.
    pub(in crate::file) async fn overlay(self: &Arc<Self>, range: &Range<u64>) -> Result<Option<Overlay>> {
        let (awaited, overlay) = {
            let state = &mut *self.state();
            let is_past_end = range.end > state.view.least_end();
            if is_past_end && state.batch.as_ref().is_some_and(Batch::is_append) {
                // Only the masters know where it lands.
                self.send(state);
            }
            let touches =
                |flight: &&Flight| is_past_end || (flight.span.start < range.end && range.start < flight.span.end);
            let awaited = state.flights.iter().rfind(touches).map(|flight| flight.done.clone());
            (awaited, state.batch.as_ref().map(|batch| batch.ranges.overlay(range)))
        };
        outcome(awaited).await.map(|()| overlay)
    }

    pub(crate) fn length(&self) -> u64 {
        self.state().view.length()
    }

    /// Records that the kernel reads pages for `reader`, in case a truncation becomes known before they are there.
    pub(in crate::file) fn begin_read(&self, reader: ReaderId) {
        if !self.state().view.is_shrinking() {
            self.turns.begin(reader, false);
        }
    }

    /// Fails a short read of `range` that stops at `end` with `ESTALE`, if the kernel could fill it with zeros. The kernel then reads the
    /// page once more, and `reader` has a turn for that.
    pub(in crate::file) fn check_end(&self, reader: ReaderId, range: &Range<u64>, end: u64) -> Result<()> {
        let view = &self.state().view;
        if view.has_shrunk_unnoticed(end) {
            // The truncation is newer than the turn, so other callers may have got the old length during this read.
            self.turns.begin(reader, false);
        }
        if view.is_shrinking() && !self.turns.admits_short_read(reader, range, view.length()) {
            return Err(Errno::ESTALE);
        }
        Ok(())
    }

    /// Returns the stored bytes of `range` if this mount has written or fetched them before, and the file has not changed since.
    pub(in crate::file) async fn read_recent(&self, range: &Range<u64>) -> Option<Bytes> {
        let (version, content) = self.recent_content(range.end)?;
        let Some(bytes) = content.in_memory else {
            let read = self.context.client.read_cached(content.on_disk?, range.clone()).await;
            // The first read of a file always misses, but that file has been located already.
            if read.is_some() || self.state().reader.is_none() {
                self.context
                    .recent_content
                    .looked_on_disk(self.node, version, read.is_some());
            }
            return read;
        };
        let within = |offset: u64| offset.min(bytes.len() as u64) as usize;
        Some(bytes.slice(within(range.start)..within(range.end)))
    }

    /// Returns the current version and where its content is, for a read that stops at `end`.
    fn recent_content(&self, end: u64) -> Option<(Version, Content)> {
        let version = {
            let view = &self.state().view;
            // After an append, the view does not know the generation until it has asked.
            (!view.answer().is_gone() && self.context.cache.is_valid(view.answer().asked()))
                .then(|| Version::of(view.known()))?
        };
        Some((version, self.context.recent_content.read(self.node, version, end)))
    }

    /// Returns a reader that has all edits that are stored.
    pub(in crate::file) async fn reader(self: &Arc<Self>) -> Result<Arc<Reader>> {
        let _turn = self.locating.lock().await;
        if let Some(reader) = self.state().reader.clone() {
            return Ok(reader);
        }
        let asked = Instant::now();
        let reader = match self.context.open(&self.place).await.map_err(by_inode) {
            Ok((reader, found)) => {
                self.place.check(&found)?;
                self.learn(found, asked, Some(reader)).expect("a reader was given")
            }
            Err(Errno::ESTALE) => self.outlive_removal(asked).await?,
            Err(errno) => return Err(errno),
        };
        if self.state().view.may_kernel_use_stale_pages() {
            self.context.kernel.drop_attributes(self.node);
        }
        Ok(reader)
    }

    /// Gets a reader for what another client has changed, before the kernel learns the new length. If the read got it instead, the
    /// file could have been truncated by then, and [`Self::check_end`] would fail.
    pub(super) async fn locate_changes(&self) {
        let counts = self.handles.get();
        let is_needed = {
            let state = self.state();
            state.is_unlocated && state.view.length() > 0 && !state.view.answer().is_gone()
        };
        let is_queued = || {
            self.context
                .write_back_says(|write_back| write_back.is_pending(self.place.base))
        };
        let is_at_hand = || {
            self.recent_content(0).is_some_and(|(_, content)| content.is_at_hand())
                || self.context.files_ahead.fetch_of(self.place.base).is_some()
        };
        if is_needed
            && !self.is_in_snapshot()
            && !is_at_hand()
            && counts.readers > 0
            && counts.writers == 0
            && !is_queued()
        {
            let asked = Instant::now();
            // The read reports an error, if it persists.
            if let Ok((reader, found)) = Box::pin(self.context.open(&self.place)).await {
                self.learn(found, asked, Some(reader));
            }
        }
    }

    /// Makes the masters keep the file for reading, even if another client removes it.
    pub(crate) fn keep_readable(&self) {
        let state = &mut *self.state();
        if state.anchor.is_none() && self.writer.is_some() {
            state.anchor = Some(self.context.client.reader(state.view.known()));
        }
    }

    /// Continues with the last content of a file that a question at `asked` has not found, and returns a reader of it.
    /// Fails with `ESTALE` if the file was in a snapshot.
    pub(crate) async fn outlive_removal(&self, asked: Instant) -> Result<Arc<Reader>> {
        if self.writer.is_none() {
            return Err(Errno::ESTALE);
        }
        let anchor = {
            let state = &mut *self.state();
            if let Some(reader) = state.reader.clone().filter(|_| state.view.answer().is_gone()) {
                self.update_answer(state, |answer| answer.miss(None, asked));
                return Ok(reader);
            }
            state.anchor.clone()
        };
        let last = match OptionFuture::from(anchor.as_ref().map(FileReader::reopen)).await {
            Some(Ok(last)) => Some(last),
            Some(Err(error)) if error.code() != ErrorCode::NotFound => return Err(by_inode(error)),
            // The file was empty, or the cluster needed its space. Only a read of its bytes fails.
            Some(Err(_)) | None => None,
        };
        let state = &mut *self.state();
        if self.update_answer(state, |answer| answer.miss(last.as_ref().map(FileReader::entry), asked)) {
            // No generation tells whether the file was changed before its removal.
            state.view.mark_stale(0);
        }
        let last = last.unwrap_or_else(|| self.context.client.reader(state.view.known()));
        let reader = Arc::new(Reader::new(last));
        if state.view.answer().is_gone() {
            state.reader = Some(Arc::clone(&reader));
        }
        Ok(reader)
    }

    /// Makes the next read ask the masters again.
    pub(in crate::file) fn forget_reader(&self) {
        self.state().reader = None;
    }
}
