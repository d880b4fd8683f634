//! What an open file looks like on this machine: what the masters said last, with the edits that they lack.
//!
//! The kernel's pages get the edits of this machine by themselves. They are stale if anybody else has changed the file,
//! which shows in a generation that is higher than the own batches explain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Entry, Metadata};
use gabion_protocol::messages::master::FileTime;

use super::batch::Edit;
use super::changes::Stored;
use crate::attributes::{Stat, Update};
use crate::nodes::Node;
use crate::times::Times;

/// The most changes by which an answer can be behind another when it arrives.
const GENERATIONS_BEHIND_MAX: u32 = 1 << 20;

/// How long the kernel is assumed to need for taking a shorter length. It silently ignores answers that overlap with others.
const SHRINKING: Duration = Duration::from_secs(1);

/// Returns whether `generation` came before `other`. Generations wrap around.
fn is_older(generation: u32, other: u32) -> bool {
    (1..=GENERATIONS_BEHIND_MAX).contains(&other.wrapping_sub(generation))
}

#[derive(Debug)]
pub(super) struct View {
    /// What the masters said last.
    pub(super) known: Metadata,
    /// When that answer arrived.
    learnt: Instant,
    /// When they were asked for it; `None` if it is known to be outdated.
    pub(super) asked: Option<Instant>,
    /// Whether an answer with newer content could not be taken, because it overlapped with another call on this mount.
    pub(super) is_behind: bool,
    /// When this mount last changed the file in the cluster. Answers to earlier questions may lack that.
    changed: Option<Instant>,
    /// When the leader last reported a change by another client. Answers to earlier questions are taken, but do not count.
    noticed: Option<Instant>,
    /// The length that the kernel has last asked for and got.
    told_length: u64,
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
    /// When the masters were last asked, if they did not find the file. It may only be outside the key's grants, and can return.
    missed: Option<Instant>,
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
    /// Creates the view for a file that is being opened. `pages` is the generation of the kernel's cached pages.
    pub(super) fn new(known: Metadata, asked: Instant, pages: Option<u32>) -> Self {
        let is_stale = pages != Some(known.generation);
        Self {
            asked: Some(asked),
            is_behind: false,
            changed: None,
            noticed: None,
            told_length: known.entry.length,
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
            hole_bytes: known.hole_bytes(),
            missed: None,
            learnt: Instant::now(),
            known,
        }
    }

    pub(super) fn length(&self) -> u64 {
        match self.unstored {
            Some(unstored) if unstored.is_truncated => unstored.length,
            Some(unstored) => unstored.length.max(self.known.entry.length),
            None => self.known.entry.length,
        }
    }

    /// Returns whether [`Self::length`] may be wrong, because the file has changed beneath the edits that are not stored.
    pub(super) fn is_length_uncertain(&self) -> bool {
        self.unstored
            .is_some_and(|unstored| !unstored.is_truncated && unstored.base != self.known.generation)
    }

    /// Returns an offset before which no edit that is not stored moves the end of the file.
    pub(super) fn least_end(&self) -> u64 {
        match self.unstored {
            Some(unstored) if unstored.is_truncated => 0,
            _ => self.known.entry.length,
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
        if length != self.told_length || self.asked.is_none() || self.is_shrinking() {
            stat.lifetime = Duration::ZERO;
        }
        if has_asked {
            self.told_length = length;
        }
        self.told = self.asked.filter(|_| !stat.lifetime.is_zero());
    }

    /// Records that another client has changed the file. If the kernel may be told to drop its attributes, returns when the masters
    /// were asked for those.
    pub(super) fn notice(&mut self) -> Option<Instant> {
        (self.asked, self.noticed) = (None, Some(Instant::now()));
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

    /// Returns whether the length has changed in a way that the kernel must learn by asking for attributes.
    pub(super) fn is_resized(&self) -> bool {
        self.has_shrunk || self.has_grown
    }

    /// Returns when the masters were last asked about the file, or it was last changed from here.
    pub(super) fn last_contact(&self) -> Option<Instant> {
        self.asked.max(self.changed)
    }

    /// Returns what programs see of the file, which is `node`.
    pub(super) fn shown(&mut self, node: Node, lifetime: Duration) -> Stat {
        let mut shown = Stat::new(node, self.known.clone(), lifetime);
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

    /// Takes the answer to a question that was sent at `asked`. Returns `false` if something newer is known.
    pub(super) fn learn(&mut self, answer: &Metadata, asked: Instant) -> bool {
        // A generation can jump far ahead.
        let is_newer =
            answer.generation != self.known.generation && !is_older(answer.generation, self.known.generation);
        // A lock or a seek expires the view and asks immediately, so the clock may not have advanced in between.
        let may_miss = |changed| asked < changed || (asked == changed && !is_newer);
        let is_overtaken = self.changed.is_some_and(may_miss)
            || (answer.generation == self.known.generation && self.asked.is_some_and(|other| asked < other));
        if is_overtaken && is_newer {
            // The answer is not taken, but it proves that the view is outdated.
            (self.asked, self.is_behind) = (None, true);
        }
        if is_overtaken || !self.accepts(answer, asked) {
            return false;
        }
        self.asked = Some(asked).filter(|asked| Some(*asked) > self.noticed);
        if self.unstored.is_none() {
            self.hole_bytes = answer.hole_bytes();
        }
        self.replace_known(answer.clone());
        true
    }

    /// Returns whether `answer` may describe other content than what is known.
    ///
    /// After a restore of the masters, a file can reach the same generation with other content. The kernel then drops its pages by
    /// itself, because the length or the modification time differs.
    pub(super) fn may_differ_from(&self, answer: &Metadata) -> bool {
        let traits = |file: &Metadata| (file.generation, file.entry.length, file.entry.modified_ms);
        self.is_gone() || traits(answer) != traits(&self.known)
    }

    /// Returns whether `answer`, to a request that was sent at `asked`, may replace what is known.
    fn accepts(&self, answer: &Metadata, asked: Instant) -> bool {
        // A restore of the masters takes the generation back. Otherwise a lower one belongs to an answer that was delayed.
        let is_later = asked > self.learnt && self.in_flight == 0;
        Some(asked) > self.missed && (is_later || !is_older(answer.generation, self.known.generation))
    }

    fn replace_known(&mut self, answer: Metadata) {
        if self.missed.take().is_some() || is_older(answer.generation, self.known.generation) {
            self.pages = answer.generation.wrapping_sub(self.in_flight);
            self.mark_stale(0);
        }
        (self.learnt, self.is_behind) = (Instant::now(), false);
        self.keeping_pages_true(|view| view.known = answer);
    }

    /// Returns whether the masters did not find the file when they were last asked.
    pub(super) fn is_gone(&self) -> bool {
        self.missed.is_some()
    }

    /// Records that a question at `asked` has not found the file, unless a later one was answered. `last` is its entry, if that is known.
    pub(super) fn removed(&mut self, last: Option<&Entry>, asked: Instant) {
        if self.asked.max(self.missed) > Some(asked) {
            return;
        }
        (self.asked, self.known.parent) = (Some(asked), None);
        if self.missed.replace(asked).is_none()
            && let Some(last) = last
        {
            // No generation tells whether it was changed before that.
            self.stale_from = Some(0);
            self.keeping_pages_true(|view| view.known.entry = last.clone());
        }
    }

    /// Records that this mount has changed the file in the cluster, with an outcome that has to be asked for.
    pub(super) fn expire(&mut self) {
        (self.asked, self.changed) = (None, Some(Instant::now()));
    }

    /// Takes the answer to a command that was sent at `sent`.
    pub(super) fn answered(&mut self, answer: Metadata, sent: Instant) {
        // Of two commands that overlap, either may have been the later one.
        let is_latest = self.changed.is_none_or(|changed| changed < sent);
        self.expire();
        if self.accepts(&answer, sent) {
            self.asked = (is_latest && Some(sent) > self.noticed).then_some(sent);
            // Only the answer to a mutation counts the holes.
            if self.unstored.is_none() && answer.posix().is_some() {
                self.hole_bytes = answer.hole_bytes();
            }
            self.replace_known(answer);
        }
    }

    /// Records an edit that was made at `now`.
    pub(super) fn edit(&mut self, edit: &Edit, now: FileTime) {
        let before = self.length();
        self.untold = None;
        // A file that was merely opened while empty must not slow its own writers down.
        self.told_shorter.take_if(|_| !self.is_contended);
        let length = edit.length_after(before);
        if matches!(edit, Edit::Append(_)) {
            // Appends pass the kernel's pages by, and the last of those ends in zeros.
            self.mark_stale(before);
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
            base: self.unstored.map_or(self.known.generation, |old| old.base),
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

    /// Records that the oldest batch, sent at `sent`, is committed. `is_last` says that no edit is left.
    pub(super) fn stored(&mut self, stored: Stored, sent: Instant, is_last: bool) {
        self.keeping_pages_true(|view| {
            view.in_flight -= 1;
            view.pages = view.pages.wrapping_add(1);
            match stored {
                Stored::Ranges(answer) => {
                    // A batch that changes nothing may not count.
                    if is_older(answer.generation, view.pages) {
                        view.pages = answer.generation;
                    }
                    view.answered(answer, sent);
                }
                Stored::Appended(range) => {
                    view.expire();
                    view.known.entry.length = view.known.entry.length.max(range.end);
                    view.known.entry.children = u64::MAX;
                }
            }
            if is_last {
                view.unstored = None;
            }
        });
    }

    /// Records that all edits are given up. The kernel's pages still have them.
    pub(super) fn lost(&mut self) {
        self.expire();
        self.hole_bytes = 0;
        self.keeping_pages_true(|view| (view.unstored, view.in_flight, view.stale_from) = (None, 0, Some(0)));
    }

    /// Makes a change that is no edit, and marks the pages as stale if it reveals the work of another client.
    fn keeping_pages_true(&mut self, change: impl FnOnce(&mut Self)) {
        let length = self.length();
        change(self);
        self.has_shrunk |= self.length() < length;
        self.has_grown |= self.length() > length;
        let without_own = self.known.generation.wrapping_sub(self.in_flight);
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
    use gabion_client::{Attributes, EntryKind, Ino};

    use super::*;

    fn file(generation: u32, length: u64) -> Metadata {
        let entry = Entry {
            name: "f".to_owned(),
            ino: Ino(2),
            kind: EntryKind::File,
            length,
            crc: 0,
            replicas: 3,
            chunk_bytes: 1 << 20,
            children: 1,
            mode: 0o644,
            modified_ms: 0,
            degraded: false,
        };
        Metadata {
            entry,
            generation,
            changed_ms: 0,
            parent: Some(Ino::ROOT),
            attributes: Attributes::default(),
        }
    }

    /// Returns the view of a file of generation 5 and 10 bytes, with `edit` on its way.
    fn sending(edit: &Edit) -> View {
        let mut view = View::new(file(5, 10), Instant::now(), Some(5));
        view.edit(edit, FileTime::from_ms(7));
        view.sent();
        view
    }

    #[test]
    fn pages_outlive_own_changes_only() {
        for (generation, pages) in [(6, Some(6)), (7, None)] {
            let mut view = sending(&Edit::Zero(0..20));
            // Nobody can tell yet whose change this is.
            assert!(view.learn(&file(6, 20), Instant::now()));
            view.stored(Stored::Ranges(file(generation, 20)), Instant::now(), true);
            assert_eq!(view.pages(), pages);
        }
    }

    #[test]
    fn the_kernel_learns_the_length_of_a_file_that_never_stops_growing() {
        for (has_several_readers, expected) in [(false, [1, 2, 3, 4].map(Some)), (true, [None, Some(1), None, Some(3)])]
        {
            let mut view = View::new(file(0, 0), Instant::now(), Some(0));
            let told = [1, 2, 3, 4].map(|step| {
                view.learn(&file(step, step.into()), Instant::now());
                let told = view.length_without_notice(has_several_readers, true);
                assert!(told.is_some() || view.take_stale() == Some(0));
                told
            });
            assert_eq!(told, expected);
        }
    }

    #[test]
    fn newer_content_is_taken_after_an_expiry_or_leaves_the_view_behind() {
        for generation in [6, u32::MAX / 2] {
            let mut view = View::new(file(5, 10), Instant::now(), Some(5));
            view.expire();
            let expired = view.changed.unwrap();
            assert!(!view.learn(&file(generation, 20), expired - Duration::from_millis(1)));
            assert_eq!((view.length(), view.is_behind), (10, true));
            assert!(view.learn(&file(generation, 20), expired));
            assert_eq!((view.length(), view.is_behind), (20, false));
        }
    }

    #[test]
    fn changes_are_noticed_when_the_generation_wraps_around() {
        let mut view = View::new(file(u32::MAX, 10), Instant::now(), Some(u32::MAX));
        let asked = Instant::now();
        assert!(view.learn(&file(0, 10), asked));
        assert_eq!(view.take_stale(), Some(0));
        assert!(!view.learn(&file(u32::MAX, 10), asked));
        assert!(view.learn(&file(u32::MAX / 4 * 3, 10), Instant::now()));
        assert_eq!(view.take_stale(), Some(0));
    }

    #[test]
    fn the_latest_question_decides_whether_a_file_is_gone() {
        let [opened, early, missed, late] = [0, 1, 2, 3].map(|step| Instant::now() + Duration::from_secs(step));
        let mut view = View::new(file(5, 10), opened, Some(5));
        view.removed(None, missed);
        assert!(!view.learn(&file(6, 10), early) && view.is_gone());
        assert!(view.learn(&file(5, 10), late));
        view.removed(None, missed);
        assert_eq!((view.is_gone(), view.known.parent), (false, Some(Ino::ROOT)));
    }

    #[test]
    fn a_file_follows_a_restore_of_the_masters() {
        let mut view = View::new(file(9, 10), Instant::now(), Some(9));
        for generation in [3, 4] {
            assert!(view.learn(&file(generation, 10), Instant::now() + Duration::from_secs(1)));
            assert_eq!((view.take_stale(), view.pages()), (Some(0), Some(generation)));
        }
        let mut rewritten = file(4, 10);
        assert!(!view.may_differ_from(&rewritten));
        rewritten.entry.modified_ms += 1;
        assert!(view.may_differ_from(&rewritten));
    }

    #[test]
    fn a_notice_never_makes_the_kernel_ignore_a_new_length() {
        let mut view = View::new(file(0, 0), Instant::now(), Some(0));
        let answer_kernel = |view: &mut View| {
            view.learn(&file(1, 9), Instant::now() + Duration::from_millis(1));
            let mut stat = view.shown(Node(2), Duration::from_secs(1));
            view.tell(&mut stat, true);
            !stat.lifetime.is_zero()
        };
        let asked = Instant::now();
        view.learn(&file(1, 9), asked);
        assert_eq!(view.notice(), None, "the kernel is about to ask");
        assert!(view.learn(&file(1, 9), asked) && view.asked.is_none());
        assert!(!answer_kernel(&mut view) && view.notice().is_none());
        assert!(answer_kernel(&mut view) && view.notice().is_some());
        assert_eq!(view.notice(), None, "the kernel has nothing left to drop");
    }

    #[test]
    fn the_kernel_gets_no_notice_while_it_may_have_missed_a_truncation() {
        let mut view = View::new(file(1, 0), Instant::now(), Some(1));
        view.looked_up(9);
        assert!(view.is_shrinking());
        assert_eq!(view.length_without_notice(false, true), Some(0));
        let mut stat = view.shown(Node(2), Duration::from_secs(1));
        view.tell(&mut stat, true);
        assert!(stat.lifetime.is_zero() && !view.may_kernel_use_stale_pages());
        assert_eq!(view.notice(), None);
    }

    #[test]
    fn a_late_answer_does_not_undo_an_append() {
        let asked = Instant::now();
        let mut view = sending(&Edit::Append("abc".into()));
        assert_eq!(view.stale_from, Some(10));
        view.stored(Stored::Appended(10..13), asked, true);
        assert!(!view.learn(&file(5, 10), asked));
        assert_eq!((view.length(), view.asked), (13, None));
    }

    #[test]
    fn a_truncation_shows_until_it_is_lost() {
        let mut view = sending(&Edit::Truncate(3));
        view.learn(&file(5, 10), Instant::now());
        let shown = view.shown(Node(2), Duration::ZERO);
        assert_eq!((shown.metadata.entry.length, shown.times.modified.ms()), (3, 7));
        view.lost();
        assert_eq!((view.length(), view.stale_from), (10, Some(0)));
    }
}
