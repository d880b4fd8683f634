//! What an open file looks like on this machine: the [cache](crate::cache::metadata)'s answer, together with the edits that it lacks.
//!
//! The view decides nothing about answers. It follows the cache, and works out what each new answer means for the kernel. The
//! kernel's pages already have this machine's edits. They are stale if another client has changed the file, which shows in a
//! generation that is higher than this mount's batches explain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::Metadata;
use gabion_protocol::messages::master::FileTime;

use super::batch::Edit;
use crate::cache::metadata::{Answer, is_older};
use crate::posix::attributes::{Stat, Update};
use crate::posix::nodes::Node;
use crate::posix::times::Times;

/// How long the kernel is assumed to need for taking a shorter length. It silently ignores answers that overlap with others.
const SHRINKING: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct View {
    /// The cache's answer at the last call of [`Self::follow`]. All other fields are relative to it.
    answer: Answer,
    /// The length that the kernel has last asked for and got.
    told_length: u64,
    /// The least and the greatest length that the kernel may have, if it may have missed a change of the length. Only a
    /// truncation ends this doubt, because the kernel ignores other answers during which it gets a notice.
    pub(super) missed: Option<(u64, u64)>,
    /// When the masters were asked for the attributes that the kernel may be relying on.
    told: Option<Instant>,
    /// `None` if every edit is stored.
    unstored: Option<Unstored>,
    /// The generation that the kernel's pages belong to, but for the edits that are not stored.
    pages: u32,
    /// The offset from which the kernel's pages may be wrong.
    pub(super) stale_from: Option<u64>,
    /// Whether the file has become shorter than the kernel knows.
    pub(super) has_shrunk: bool,
    /// When the kernel was last told of a shorter length.
    told_shorter: Option<Instant>,
    /// Whether it has become longer than the kernel knows, whose last page of it ends in zeros.
    pub(super) has_grown: bool,
    /// Whether another client has changed the file while it was open.
    pub(super) is_contended: bool,
    /// The length at the time when pages were last dropped, until the kernel asks for attributes.
    untold: Option<u64>,
    /// Batches that the masters may have committed without this mount knowing.
    in_flight: u32,
    /// Bytes that are known to be in holes, after all edits.
    pub(super) hole_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct Unstored {
    length: u64,
    /// The generation from whose length `length` was computed.
    base: u32,
    times: Times,
    /// The access time, if one was set.
    accessed: Option<FileTime>,
    /// Whether a program may have seen these times.
    is_seen: bool,
    /// Whether the length was set, so that the masters' length says nothing.
    is_truncated: bool,
}

impl View {
    /// Creates the view for a file that is being opened. Its `answer` was asked for at `asked`, and `pages` is the generation of the
    /// kernel's cached pages.
    pub(super) fn new(answer: Answer, asked: Instant, pages: Option<u32>) -> Self {
        let known = &answer.metadata;
        let is_stale = pages != Some(known.generation);
        Self {
            told_length: known.entry.length,
            missed: None,
            told: Some(asked),
            unstored: None,
            pages: known.generation,
            stale_from: is_stale.then_some(0),
            in_flight: 0,
            has_shrunk: false,
            // The kernel may have a length from before an `O_TRUNC` that happened while the file was closed.
            told_shorter: (is_stale && known.entry.length == 0).then(Instant::now),
            has_grown: false,
            is_contended: false,
            untold: None,
            hole_bytes: known.hole_bytes,
            answer,
        }
    }

    pub(super) fn answer(&self) -> &Answer {
        &self.answer
    }

    /// Returns what the masters have last said about the file.
    pub(super) fn known(&self) -> &Metadata {
        &self.answer.metadata
    }

    pub(super) fn length(&self) -> u64 {
        match self.unstored {
            Some(unstored) if unstored.is_truncated => unstored.length,
            Some(unstored) => unstored.length.max(self.known().entry.length),
            None => self.known().entry.length,
        }
    }

    /// Returns whether [`Self::length`] may be wrong, because the file has changed beneath the edits that are not stored.
    pub(super) fn is_length_uncertain(&self) -> bool {
        self.unstored
            .is_some_and(|unstored| !unstored.is_truncated && unstored.base != self.known().generation)
    }

    /// Returns an offset before which no edit that is not stored moves the end of the file.
    pub(super) fn least_end(&self) -> u64 {
        match self.unstored {
            Some(unstored) if unstored.is_truncated => 0,
            _ => self.known().entry.length,
        }
    }

    /// Returns the offset from which the caller must make the kernel drop its pages, if any are stale.
    pub(super) fn take_stale(&mut self) -> Option<u64> {
        let offset = self.stale_from.take()?;
        (self.has_grown, self.untold) = (false, Some(self.length()));
        Some(offset)
    }

    /// Returns the length with which the kernel's question for attributes is to be answered before stale pages are dropped,
    /// or `None` if they go first.
    ///
    /// After a notice the kernel ignores the answer, and the read that has asked ends at the old length. Without one it takes
    /// the new length and then drops its pages itself; in between, another reader could see the zeros in the old last page.
    /// So a file that grows under several readers gets a notice, and the next read gets the length of that moment.
    pub(super) fn length_without_notice(&mut self, has_several_readers: bool, is_for_read: bool) -> Option<u64> {
        let untold = self.untold.take();
        if self.has_shrunk {
            self.told_shorter = Some(Instant::now());
        }
        if self.has_shrunk || (self.has_grown && !has_several_readers) {
            (self.has_shrunk, self.has_grown) = (false, false);
            return Some(self.length());
        }
        untold.filter(|_| is_for_read && self.stale_from.is_some())
    }

    /// Records that the kernel gets `stat`, either because it `has_asked` for attributes or with a lookup.
    ///
    /// The kernel ignores an answer during which it gets a notice, and a read then ends at the old length. So it may not keep the
    /// first answer with a new length. When it asks again, it has that length, and [`Self::notice`] can do no harm.
    pub(super) fn tell(&mut self, stat: &mut Stat, has_asked: bool) {
        let length = stat.metadata.entry.length;
        if length != self.told_length || self.answer.asked().is_none() || self.is_shrinking() {
            stat.lifetime = Duration::ZERO;
        }
        if has_asked {
            self.told_length = length;
        }
        self.told = self.answer.asked().filter(|_| !stat.lifetime.is_zero());
    }

    /// Records that the kernel may keep the length `old`, although the file has another one.
    fn miss(&mut self, old: u64) {
        let (least, greatest) = self.missed.unwrap_or((old, old));
        self.missed = Some((least.min(old), greatest.max(old)));
    }

    /// Returns whether the kernel may wrongly take `length` for that of the file. Its own writes can have added to an old length.
    pub(super) fn may_kernel_assume(&self, length: u64) -> bool {
        self.missed
            .is_some_and(|(least, greatest)| (least..=greatest.max(self.length())).contains(&length))
    }

    /// Prepares a notice that makes the kernel drop its attributes. If that is safe, this returns when the masters were asked for them.
    pub(super) fn notice(&mut self) -> Option<Instant> {
        self.told.take().filter(|_| self.length() == self.told_length)
    }

    /// Returns whether the kernel may read stale pages without asking for attributes first. If not, it must get no notice during a
    /// read. A notice makes it fill a short read with zeros, instead of taking that for the end of the file.
    pub(super) fn may_kernel_use_stale_pages(&self) -> bool {
        self.stale_from.is_some() && self.told.is_some()
    }

    /// Records that the kernel has got `length` from the last lookup, which may be older or newer than the answer to the `open`.
    pub(super) fn looked_up(&mut self, length: u64) {
        if length != self.told_length {
            self.mark_stale(0);
            self.has_shrunk = self.length() < length;
            (self.told_length, self.told) = (length, None);
        }
    }

    /// Returns whether the kernel may still expect bytes that another client has cut off. Every read asks for attributes then.
    pub(super) fn is_shrinking(&self) -> bool {
        self.has_shrunk || self.told_shorter.is_some_and(|told| told.elapsed() < SHRINKING)
    }

    /// Returns whether the file has become shorter, and the kernel was last told of bytes beyond `end`.
    ///
    /// It is not enough that the file has grown and shrunk again in the meantime. The kernel does not read ahead beyond its own length,
    /// so it would not repeat a read that fails there.
    pub(super) fn has_shrunk_unnoticed(&self, end: u64) -> bool {
        self.has_shrunk && self.told_length > end
    }

    /// Returns whether the length has changed in a way that the kernel must learn by asking for attributes.
    pub(super) fn is_resized(&self) -> bool {
        self.has_shrunk || self.has_grown
    }

    /// Returns what programs see of the file, which is `node`.
    pub(super) fn shown(&mut self, node: Node, lifetime: Duration) -> Stat {
        let mut shown = Stat::new(node, Arc::clone(&self.answer.metadata), lifetime);
        let entry = &mut Arc::make_mut(&mut shown.metadata).entry;
        (entry.length, shown.hole_bytes) = (self.length(), self.hole_bytes);
        if let Some(unstored) = &mut self.unstored {
            unstored.is_seen = true;
            (shown.times, shown.accessed) = (unstored.times, unstored.accessed.or(shown.accessed));
            // Nobody knows yet how many chunks it will have.
            entry.children = u64::MAX;
        }
        shown
    }

    /// Returns the generation of the kernel's pages, unless they may be wrong.
    pub(super) fn pages(&self) -> Option<u32> {
        (self.stale_from.is_none() && self.unstored.is_none()).then_some(self.pages)
    }

    /// Continues with the cache's current `answer`, and marks the pages as stale if it shows another client's changes.
    pub(super) fn follow(&mut self, answer: Answer) {
        if Arc::ptr_eq(&answer.metadata, &self.answer.metadata) {
            self.answer = answer;
            return;
        }
        if answer.breaks_with(&self.answer) {
            self.pages = answer.metadata.generation.wrapping_sub(self.in_flight);
            self.mark_stale(0);
        }
        if self.unstored.is_none() {
            self.hole_bytes = answer.metadata.hole_bytes;
        }
        self.keeping_pages_true(|view| view.answer = answer);
    }

    /// Records an edit that was made at `now`.
    pub(super) fn edit(&mut self, edit: &Edit, now: FileTime) {
        let before = self.length();
        self.untold = None;
        self.missed.take_if(|_| matches!(edit, Edit::Truncate(_)));
        // A file that was merely opened while empty must not slow its own writers down.
        self.told_shorter.take_if(|_| !self.is_contended);
        let length = edit.length_after(before);
        if matches!(edit, Edit::Append(_)) {
            // Appends pass the kernel's pages by, and the last of those ends in zeros.
            self.mark_stale(before);
            // The kernel adds them to its own length.
            if let Some((_, greatest)) = &mut self.missed {
                *greatest = greatest.saturating_add(length - before);
            }
        }
        // Whatever the edit replaces or cuts off may have been a hole.
        let lost = before + edit.data_bytes() as u64;
        self.hole_bytes = self.hole_bytes.saturating_add(length).saturating_sub(lost);
        let is_truncated = matches!(edit, Edit::Truncate(_)) || self.is_truncated();
        self.unstored = Some(Unstored {
            length,
            times: Times {
                modified: now,
                changed: now,
            },
            accessed: self.unstored.and_then(|old| old.accessed),
            base: self.unstored.map_or(self.answer.metadata.generation, |old| old.base),
            is_seen: false,
            is_truncated,
        });
    }

    /// Records that attributes were set at `now`, which will be stored with the edits.
    pub(super) fn set_attributes(&mut self, update: &Update, now: FileTime) {
        if let Some(unstored) = &mut self.unstored {
            unstored.times = Times {
                modified: update.modified.unwrap_or(unstored.times.modified),
                changed: now,
            };
            unstored.accessed = update.accessed.or(unstored.accessed);
            unstored.is_seen = false;
        }
    }

    /// Returns the times of the last edit that is not stored, if a program may have seen them.
    pub(super) fn seen_times(&self) -> Option<Times> {
        self.unstored
            .filter(|unstored| unstored.is_seen)
            .map(|unstored| unstored.times)
    }

    /// Returns whether the edits that are not stored include a truncation.
    fn is_truncated(&self) -> bool {
        self.unstored.is_some_and(|unstored| unstored.is_truncated)
    }

    /// Marks the kernel's pages from `offset` on as stale.
    pub(super) fn mark_stale(&mut self, offset: u64) {
        self.stale_from = Some(self.stale_from.map_or(offset, |from| from.min(offset)));
    }

    /// Records that a batch is on its way.
    pub(super) fn sent(&mut self) {
        self.in_flight += 1;
    }

    /// Records that the oldest batch is committed, and continues with the `answer` that the cache has since. The batch has produced
    /// `generation`, if that is known. `is_last` says that no edit is left.
    pub(super) fn stored(&mut self, answer: Answer, generation: Option<u32>, is_last: bool) {
        self.keeping_pages_true(|view| {
            view.in_flight -= 1;
            let next = view.pages.wrapping_add(1);
            // A batch that changes nothing may not count.
            view.pages = generation
                .filter(|generation| is_older(*generation, next))
                .unwrap_or(next);
            view.follow(answer);
            if is_last {
                view.unstored = None;
            }
        });
    }

    /// Records that all edits are given up. The kernel's pages still have them.
    pub(super) fn lost(&mut self) {
        self.hole_bytes = 0;
        self.keeping_pages_true(|view| (view.unstored, view.in_flight, view.stale_from) = (None, 0, Some(0)));
    }

    /// Makes a change that is no edit, and marks the pages as stale if it reveals the work of another client.
    fn keeping_pages_true(&mut self, change: impl FnOnce(&mut Self)) {
        let length = self.length();
        change(self);
        self.has_shrunk |= self.length() < length;
        self.has_grown |= self.length() > length;
        if self.length() != length {
            self.miss(length);
        }
        let without_own = self.known().generation.wrapping_sub(self.in_flight);
        let has_other_changes = without_own != self.pages && !is_older(without_own, self.pages);
        if has_other_changes {
            (self.pages, self.is_contended) = (without_own, true);
        }
        if has_other_changes || self.length() != length {
            self.stale_from = Some(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::metadata::tests::{answer, file};

    /// Returns the view of a file whose pages the kernel has.
    fn opened(generation: u32, length: u64) -> View {
        View::new(answer(generation, length), Instant::now(), Some(generation))
    }

    /// Returns the view of a file of generation 5 and 10 bytes, with `edit` in flight.
    fn sending(edit: &Edit) -> View {
        let mut view = opened(5, 10);
        view.edit(edit, FileTime::from_ms(7));
        view.sent();
        view
    }

    #[test]
    fn pages_outlive_own_changes_only() {
        for (generation, pages) in [(6, Some(6)), (7, None)] {
            let mut view = sending(&Edit::Zero(0..20));
            // Nobody can tell yet whose change this is.
            view.follow(answer(6, 20));
            view.stored(answer(generation, 20), Some(generation), true);
            assert_eq!(view.pages(), pages);
        }
    }

    #[test]
    fn the_kernel_learns_the_length_of_a_file_that_never_stops_growing() {
        for (has_several_readers, expected) in [(false, [1, 2, 3, 4].map(Some)), (true, [None, Some(1), None, Some(3)])]
        {
            let mut view = opened(0, 0);
            let told = [1, 2, 3, 4].map(|step| {
                view.follow(answer(step, step.into()));
                let told = view.length_without_notice(has_several_readers, true);
                assert!(told.is_some() || view.take_stale() == Some(0));
                told
            });
            assert_eq!(told, expected);
        }
    }

    #[test]
    fn pages_are_stale_after_the_generation_has_wrapped_around_or_gone_back() {
        for (first, later) in [(u32::MAX, [0, u32::MAX / 4 * 3]), (9, [3, 4])] {
            let mut view = opened(first, 10);
            for generation in later {
                view.follow(answer(generation, 10));
                assert_eq!((view.take_stale(), view.pages()), (Some(0), Some(generation)));
            }
        }
    }

    #[test]
    fn pages_are_stale_when_a_missing_file_returns() {
        let mut view = opened(5, 10);
        let mut missing = view.answer().clone();
        missing.miss(None, Instant::now());
        view.follow(missing);
        assert_eq!(view.take_stale(), None);
        view.follow(answer(5, 10));
        assert_eq!(view.take_stale(), Some(0));
    }

    #[test]
    fn a_notice_never_makes_the_kernel_ignore_a_new_length() {
        let mut view = opened(0, 0);
        let answer_kernel = |view: &mut View| {
            view.follow(answer(1, 9));
            let mut stat = view.shown(Node(2), Duration::from_secs(1));
            view.tell(&mut stat, true);
            !stat.lifetime.is_zero()
        };
        view.follow(answer(1, 9));
        assert_eq!(view.notice(), None, "the kernel is about to ask");
        assert!(!answer_kernel(&mut view) && view.notice().is_none());
        assert!(answer_kernel(&mut view) && view.notice().is_some());
        assert_eq!(view.notice(), None, "the kernel has nothing left to drop");
    }

    #[test]
    fn the_kernel_gets_no_notice_while_it_may_have_missed_a_truncation() {
        let mut view = opened(1, 0);
        view.looked_up(9);
        assert!(view.is_shrinking());
        assert_eq!(view.length_without_notice(false, true), Some(0));
        let mut stat = view.shown(Node(2), Duration::from_secs(1));
        view.tell(&mut stat, true);
        assert!(stat.lifetime.is_zero() && !view.may_kernel_use_stale_pages());
        assert_eq!(view.notice(), None);
    }

    #[test]
    fn a_truncation_of_bytes_that_the_kernel_never_knew_of_disturbs_no_read() {
        for (told, is_unnoticed) in [(0, false), (99, true)] {
            let mut view = opened(1, told);
            view.follow(answer(2, 99));
            view.follow(answer(3, 0));
            assert_eq!(view.has_shrunk_unnoticed(0), is_unnoticed);
        }
    }

    #[test]
    fn a_late_answer_does_not_undo_an_append() {
        let asked = Instant::now();
        let mut view = sending(&Edit::Append("abc".into()));
        assert_eq!(view.stale_from, Some(10));
        let mut appended = view.answer().clone();
        appended.append(13, Instant::now());
        assert!(!appended.take_query_answer(&file(5, 10).into(), asked, Instant::now()));
        view.stored(appended, None, true);
        assert_eq!((view.length(), view.answer().asked()), (13, None));
    }

    #[test]
    fn a_truncation_shows_until_it_is_lost() {
        let mut view = sending(&Edit::Truncate(3));
        view.follow(answer(5, 10));
        let shown = view.shown(Node(2), Duration::ZERO);
        assert_eq!((shown.metadata.entry.length, shown.times.modified.ms()), (3, 7));
        view.lost();
        assert_eq!((view.length(), view.stale_from), (10, Some(0)));
    }
}
