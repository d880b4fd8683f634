//! Measures for how long at least one of several overlapping activities has been in progress.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::process::monotonic;

/// A stopwatch that runs while any of its [`Busy`] guards exists. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct BusyTime(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    guards: usize,
    /// When the first of the present guards was created.
    since: Duration,
    earlier: Duration,
}

/// Keeps a [`BusyTime`] running until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Busy(BusyTime);

impl BusyTime {
    /// Begins an activity.
    pub fn begin(&self) -> Busy {
        let mut state = self.0.lock();
        if state.guards == 0 {
            state.since = monotonic();
        }
        state.guards += 1;
        Busy(self.clone())
    }

    /// Keeps a guard in `held` exactly while `is_busy`.
    pub fn hold(&self, held: &mut Option<Busy>, is_busy: bool) {
        if is_busy != held.is_some() {
            *held = is_busy.then(|| self.begin());
        }
    }

    /// Returns whether an activity is in progress.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.0.lock().guards > 0
    }

    /// Returns the time so far, including that of the activities in progress.
    #[must_use]
    pub fn total(&self) -> Duration {
        let state = self.0.lock();
        match state.guards {
            0 => state.earlier,
            _ => state.earlier + monotonic().saturating_sub(state.since),
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let state = &mut *self.0.0.lock();
        state.guards -= 1;
        if state.guards == 0 {
            state.earlier += monotonic().saturating_sub(state.since);
        }
    }
}
