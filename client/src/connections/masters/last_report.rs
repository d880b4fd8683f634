//! Limits how often a client reports failures.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// When this client has last sent a report.
#[derive(Debug, Default)]
pub(super) struct LastReport(Mutex<Option<Instant>>);

impl LastReport {
    /// Returns whether `pause` has passed since then. Only one caller is told so.
    pub(super) fn is_older_than(&self, pause: Duration) -> bool {
        let mut last = self.0.lock();
        let is_older = last.is_none_or(|last| last.elapsed() >= pause);
        if is_older {
            *last = Some(Instant::now());
        }
        is_older
    }
}
