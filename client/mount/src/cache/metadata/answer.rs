//! The last answer about one node, and the rules for replacing it. This module does no I/O.
//!
//! Queries, commands and notices about a node overlap, and their answers arrive in any order. Each answer is therefore judged by the
//! time at which its question was sent.

use std::sync::Arc;
use std::time::Instant;

use gabion_client::{Entry, Metadata};

/// The most changes by which an answer can be behind another when it arrives.
const GENERATIONS_BEHIND_MAX: u32 = 1 << 20;

/// Returns whether `generation` came before `other`. Generations wrap around.
pub(crate) fn is_older(generation: u32, other: u32) -> bool {
    (1..=GENERATIONS_BEHIND_MAX).contains(&other.wrapping_sub(generation))
}

/// What the masters have last said about a node.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) metadata: Arc<Metadata>,
    /// When the question was sent, or `None` if a change has outdated the answer.
    asked: Option<Instant>,
    arrived: Instant,
    /// When this mount last changed the node. Answers to earlier questions may lack that change, so they are ignored.
    changed: Option<Instant>,
    /// When the mount last heard that another client may have changed the node. Answers to earlier questions are stored as outdated.
    noticed: Instant,
    /// When the last question was sent, if it did not find the node. The node may only be outside the key's grants, and can return.
    missed: Option<Instant>,
    /// Whether an answer with newer content was ignored, because it overlapped with a change by this mount.
    is_behind: bool,
}

/// Reading.
impl Answer {
    /// Returns when the question was sent, or `None` if a change has outdated the answer.
    pub(crate) fn asked(&self) -> Option<Instant> {
        self.asked
    }

    /// Returns when the mount last asked about the node or changed it.
    pub(crate) fn last_contact(&self) -> Option<Instant> {
        self.asked.max(self.changed)
    }

    /// Returns whether the last question did not find the node.
    pub(crate) fn is_gone(&self) -> bool {
        self.missed.is_some()
    }

    /// Returns whether the masters have reported newer content than this answer describes.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Returns whether the file has returned since the `earlier` answer, or has gone back to an older generation.
    pub(crate) fn breaks_with(&self, earlier: &Self) -> bool {
        (earlier.is_gone() && !self.is_gone()) || is_older(self.metadata.generation, earlier.metadata.generation)
    }

    /// Returns whether this answer may describe other content than the `earlier` one.
    ///
    /// After a restore of the masters, a file can reach the same generation with other content. The kernel then drops its pages
    /// without a notice, because the length or the modification time differs.
    pub(crate) fn may_differ_from(&self, earlier: &Self) -> bool {
        let traits = |file: &Metadata| (file.generation, file.entry.length, file.entry.modified_ms);
        self.breaks_with(earlier) || traits(&self.metadata) != traits(&earlier.metadata)
    }
}

/// Replacing.
impl Answer {
    /// Returns an outdated answer about a node that may have changed until `last_change`.
    pub(crate) fn outdated(metadata: Arc<Metadata>, last_change: Instant, now: Instant) -> Self {
        Self {
            metadata,
            asked: None,
            arrived: now,
            changed: None,
            noticed: last_change,
            missed: None,
            is_behind: false,
        }
    }

    /// Takes the answer to a query that was sent at `asked`. Returns `false` if something newer is known.
    pub(crate) fn take_query_answer(&mut self, metadata: &Arc<Metadata>, asked: Instant, now: Instant) -> bool {
        let (generation, known) = (metadata.generation, self.metadata.generation);
        // A generation can jump far ahead.
        let is_newer = generation != known && !is_older(generation, known);
        // A lock or a seek outdates the answer and asks immediately, so the clock may not have advanced in between.
        let may_lack = |changed| asked < changed || (asked == changed && !is_newer);
        let is_overtaken = self.changed.is_some_and(may_lack) || (generation == known && Some(asked) < self.asked);
        if is_overtaken && is_newer {
            // The answer is ignored, but it proves that the known one is outdated.
            (self.asked, self.is_behind) = (None, true);
        }
        !is_overtaken && self.replace(metadata, asked, asked > self.noticed, now)
    }

    /// Takes the answer to a command that was `sent` at that time and has changed the node.
    pub(crate) fn take_command_answer(&mut self, metadata: &Arc<Metadata>, sent: Instant, now: Instant) {
        // Of two requests that overlap, either may have been the later one. A query came first if it has found older content.
        let follows_queries = self.asked < Some(sent) || is_older(self.metadata.generation, metadata.generation);
        let is_latest = follows_queries && self.changed < Some(sent) && self.noticed < sent;
        self.change(now);
        self.replace(metadata, sent, is_latest, now);
    }

    /// Stores the answer to a request that was sent at `asked`, unless it was delayed. Returns whether it was stored.
    fn replace(&mut self, metadata: &Arc<Metadata>, asked: Instant, is_current: bool, now: Instant) -> bool {
        // If the question was sent after the known answer arrived, a lower generation means that the masters were restored.
        let is_delayed = asked <= self.arrived && is_older(metadata.generation, self.metadata.generation);
        if is_delayed || Some(asked) <= self.missed {
            return false;
        }
        (self.metadata, self.asked) = (Arc::clone(metadata), is_current.then_some(asked));
        (self.arrived, self.missed, self.is_behind) = (now, None, false);
        true
    }

    /// Records that a question at `asked` has not found the file, unless a later one was answered. `last` is the entry that the file
    /// had when it was removed, if that is known. Returns whether this has replaced the known entry.
    pub(crate) fn miss(&mut self, last: Option<&Entry>, asked: Instant) -> bool {
        if self.asked.max(self.missed) > Some(asked) {
            return false;
        }
        let last = last.filter(|_| !self.is_gone());
        let metadata = Arc::make_mut(&mut self.metadata);
        (self.asked, self.missed, metadata.parent) = (Some(asked), Some(asked), None);
        last.inspect(|last| metadata.entry.clone_from(last)).is_some()
    }

    /// Records that this mount has changed the node, and does not know the result.
    pub(crate) fn change(&mut self, now: Instant) {
        (self.asked, self.changed) = (None, Some(now));
    }

    /// Records that this mount has appended to the file, and that the new bytes end at `end`.
    pub(crate) fn append(&mut self, end: u64, now: Instant) {
        self.change(now);
        let entry = &mut Arc::make_mut(&mut self.metadata).entry;
        // The number of chunks is unknown.
        (entry.length, entry.children) = (entry.length.max(end), u64::MAX);
    }

    /// Records that another client may have changed the node.
    pub(crate) fn notice(&mut self, now: Instant) {
        (self.asked, self.noticed) = (None, now);
    }
}
