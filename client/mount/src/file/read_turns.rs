//! Keeps the kernel's length of a file still while a program reads, after another client has truncated the file.
//!
//! The kernel pads a short read with zeros, and hides them by lowering its length of the file. It skips that step if it gets a notice or
//! attributes during the read. It also shows the zeros if the length grows before the reader has woken up. So a `read` call takes a
//! *turn*, and news for the kernel waits for the turn to end.
//!
//! FUSE does not report the end of a call. A turn therefore ends with the handle's next call, or after a time limit.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a reader may delay others after its last request.
const TURN_MAX: Duration = Duration::from_millis(250);

/// Identifies a handle among those of its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ReaderId(u64);

#[derive(Debug)]
struct Turn {
    /// The turn outlasts this limit as long as nothing waits for it.
    limit: Instant,
    /// Whether all news has waited since the turn began. News only waits once the truncation is known.
    is_undisturbed: bool,
}

#[derive(Debug, Default)]
pub(super) struct ReadTurns {
    next_id: AtomicU64,
    turns: watch::Sender<HashMap<ReaderId, Turn>>,
    /// The reads that were refused since the kernel last got news of a truncation.
    refused: Mutex<Vec<Range<u64>>>,
}

impl ReadTurns {
    pub(super) fn new_reader(&self) -> ReaderId {
        ReaderId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Begins a turn of `reader`, and returns whether it had an undisturbed one until now.
    pub(super) fn begin(&self, reader: ReaderId, is_undisturbed: bool) -> bool {
        let (limit, mut previous) = (Instant::now() + TURN_MAX, None);
        self.turns
            .send_modify(|turns| previous = turns.insert(reader, Turn { limit, is_undisturbed }));
        previous.is_some_and(|turn| turn.is_undisturbed)
    }

    /// Returns whether `reader` may get a short answer for `range`. If not, the kernel asks for those pages again, on behalf of any
    /// reader that waits for them. That second request is undisturbed.
    pub(super) fn admits_short_read(&self, reader: ReaderId, range: &Range<u64>) -> bool {
        let mut refused = self.refused.lock();
        let is_admitted = self.begin(reader, true) || refused.iter().any(|pages| pages.contains(&range.start));
        if !is_admitted {
            refused.push(range.clone());
        }
        is_admitted
    }

    pub(super) fn end(&self, reader: ReaderId) {
        self.turns.send_if_modified(|turns| turns.remove(&reader).is_some());
    }

    /// Waits until no reader has a turn, or for the length of one turn.
    pub(super) async fn wait(&self) {
        let (mut changes, deadline) = (self.turns.subscribe(), Instant::now() + TURN_MAX);
        loop {
            let end = {
                // No read may be refused between this check and the end of the turns, or its second request would be refused too.
                let mut refused = self.refused.lock();
                let last = changes.borrow_and_update().values().map(|turn| turn.limit).max();
                let Some(end) = last.map(|last| last.min(deadline)).filter(|end| *end > Instant::now()) else {
                    self.turns.send_modify(HashMap::clear);
                    return refused.clear();
                };
                end
            };
            drop(timeout_at(end, changes.changed()).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disturbed_read_is_refused_once_for_all_readers() {
        let turns = ReadTurns::default();
        let [early, waiting, late] = [(); 3].map(|()| turns.new_reader());
        turns.begin(early, false);
        turns.begin(late, true);
        assert!(turns.admits_short_read(late, &(0..8192)));
        assert!(!turns.admits_short_read(early, &(0..8192)));
        assert!(turns.admits_short_read(waiting, &(4096..8192)));
        turns.end(late);
        assert!(!turns.admits_short_read(late, &(8192..12288)));
    }
}
