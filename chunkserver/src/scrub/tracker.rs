//! The progress of the scrub on all disks of a server, as it is reported to the masters, and the requests of operators.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::messages::master::{ScrubPass, ScrubProgress};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::mark::{Kind, ScrubCursor};

/// The progress of each disk, and the latest request.
#[derive(Debug, Default)]
pub(crate) struct ScrubTracker {
    /// By the number of the disk; `None` until its cursor is read.
    disks: Mutex<BTreeMap<usize, Option<Shown>>>,
    gave_way: AtomicU64,
    /// The latest request of an operator; 0 if there was none.
    asked: watch::Sender<u64>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Shown {
    mark: ScrubCursor,
    stored: u64,
    /// The latest request whose pass is stored in the disk's cursor.
    obeyed: u64,
}

impl ScrubTracker {
    /// Passes an operator's request for a pass on to all disks; a repeated one is ignored.
    pub(crate) fn ask(&self, request: u64) {
        self.asked
            .send_if_modified(|asked| std::mem::replace(asked, request) != request);
    }

    /// Returns a receiver for the requests of operators.
    pub(super) fn asked(&self) -> watch::Receiver<u64> {
        self.asked.subscribe()
    }

    /// Announces `disks` disks, whose progress is not known yet.
    pub(super) fn expect(&self, disks: usize) {
        self.disks.lock().extend((0..disks).map(|disk| (disk, None)));
    }

    /// Updates the progress of `disk`, which has `stored` bytes to read.
    pub(super) fn show(&self, disk: usize, mark: ScrubCursor, stored: u64) {
        let mut disks = self.disks.lock();
        let shown = disks.entry(disk).or_default().get_or_insert_default();
        (shown.mark, shown.stored) = (mark, stored);
    }

    /// Records that the cursor of `disk` with the pass for `request` is durable.
    pub(super) fn durable(&self, disk: usize, request: u64) {
        let mut disks = self.disks.lock();
        disks.entry(disk).or_default().get_or_insert_default().obeyed = request;
    }

    /// Removes a disk that is out of service.
    pub(super) fn leave(&self, disk: usize) {
        self.disks.lock().remove(&disk);
    }

    /// Adds `times` to the number of waits for foreground work.
    pub(super) fn gave_way(&self, times: u64) {
        self.gave_way.fetch_add(times, Ordering::Relaxed);
    }

    /// Returns the request that all disks have accepted (0 if none) and their progress together; `None` before the progress of
    /// each is known, as just after a start, or if no disk is in service.
    pub(crate) fn report(&self) -> Option<(u64, ScrubProgress)> {
        let disks: Vec<Shown> = self.disks.lock().values().copied().collect::<Option<_>>()?;
        let mut obeyed = disks.iter().map(|shown| shown.obeyed);
        let first = obeyed.next()?;
        let all = if obeyed.all(|other| other == first) { first } else { 0 };
        let mut progress = ScrubProgress {
            yields: self.gave_way.load(Ordering::Relaxed),
            ..ScrubProgress::default()
        };
        for Shown { mark, stored, .. } in &disks {
            progress.started = [progress.started, mark.started].into_iter().flatten().min();
            progress.asked |= mark.kind == Kind::Asked;
            progress.running |= !mark.ended;
            progress.bytes_done += mark.bytes;
            progress.bytes_total += mark.bytes.max(*stored);
            progress.chunks_done += mark.chunks;
            progress.damaged += mark.damaged;
        }
        let last: Option<Vec<ScrubPass>> = disks.iter().map(|shown| shown.mark.last).collect();
        progress.last = last.and_then(|last| last.into_iter().reduce(both));
        Some((all, progress))
    }
}

/// Combines the last passes of two disks: it lasts from the earlier start to the end on the disk that completed its pass the
/// longest ago.
fn both(a: ScrubPass, b: ScrubPass) -> ScrubPass {
    ScrubPass {
        started: a.started.min(b.started),
        ended: a.ended.min(b.ended),
        bytes: a.bytes + b.bytes,
        chunks: a.chunks + b.chunks,
        damaged: a.damaged + b.damaged,
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::StateTime;

    use super::*;

    fn last(ended: u64) -> Option<ScrubPass> {
        Some(ScrubPass {
            started: StateTime(1),
            ended: StateTime(ended),
            bytes: 10,
            chunks: 2,
            damaged: 1,
        })
    }

    #[test]
    fn a_request_is_obeyed_when_it_is_on_every_disk() {
        let tracker = ScrubTracker::default();
        let obeyed = || tracker.report().map(|(obeyed, _)| obeyed);
        assert_eq!(obeyed(), None);
        tracker.expect(2);
        tracker.durable(0, 7);
        assert_eq!(obeyed(), None, "nothing is known of the other disk");
        tracker.durable(1, 0);
        assert_eq!(obeyed(), Some(0), "one disk has not");
        tracker.durable(1, 7);
        assert_eq!(obeyed(), Some(7));
        tracker.durable(2, 3);
        assert_eq!(obeyed(), Some(0));
        tracker.leave(2);
        assert_eq!(obeyed(), Some(7), "a disk out of service does not count");
        let mut asked = tracker.asked();
        tracker.ask(8);
        assert!(asked.has_changed().unwrap());
        assert_eq!(*asked.borrow_and_update(), 8);
        tracker.ask(8);
        assert!(!asked.has_changed().unwrap(), "the same again is no news");
    }

    #[test]
    fn disks_are_reported_together() {
        let tracker = ScrubTracker::default();
        let mark = |bytes, ended, last| ScrubCursor {
            started: Some(StateTime(5 + bytes)),
            bytes,
            ended,
            last,
            chunks: 1,
            damaged: 1,
            ..ScrubCursor::default()
        };
        tracker.show(0, mark(30, true, last(9)), 20);
        tracker.show(1, mark(10, false, None), 40);
        tracker.gave_way(3);
        let report = tracker.report().unwrap().1;
        assert_eq!((report.bytes_done, report.bytes_total, report.chunks_done), (40, 70, 2));
        assert_eq!(
            (report.started, report.running, report.yields),
            (Some(StateTime(15)), true, 3)
        );
        assert_eq!(report.last, None, "not every replica has been read yet");
        tracker.show(1, mark(40, true, last(8)), 40);
        let report = tracker.report().unwrap().1;
        let last = report.last.unwrap();
        assert_eq!((last.ended, last.bytes, last.damaged), (StateTime(8), 20, 2));
        assert!(!report.running);
    }
}
