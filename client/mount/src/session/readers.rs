//! Keeps the requests of a lone program on one thread.
//!
//! The kernel gives each request to the thread that has waited longest, even if another one is about to ask for it. A program that
//! makes one call after the other would thus wake a thread with cold caches for each. So while all requests come from one caller, the other
//! threads rest instead of reading.
//!
//! Invariant: one of the threads stops resting whenever no request has begun for a whole [`CHECK_INTERVAL`]. A request that waits or
//! blocks can therefore delay others only briefly.

use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// How many requests in a row must come from one caller before threads rest.
const STREAK_MIN: u64 = 32;
/// How often one resting thread checks that requests are still being read.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Where a request comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A thread that waits for the answer. The number is 0 if the mount cannot see that thread.
    Thread(u32),
    /// The kernel, which tidies up after a call. That is quick, and says nothing about who is calling.
    Kernel,
    /// Read-ahead, or anything else that has several requests in progress.
    Parallel,
}

/// The threads that read requests.
#[derive(Debug)]
pub(super) struct Readers {
    state: Mutex<State>,
    /// Notified when a streak ends, or when another thread must take over the checks.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The number of threads that neither serve a request nor rest.
    reading: usize,
    /// The number of requests so far.
    begun: u64,
    /// The caller of the latest requests, and how many in a row it has made.
    caller: u32,
    streak: u64,
    /// Whether a resting thread checks that requests are being read. One is enough, and the others then sleep without a timer.
    is_checked: bool,
}

impl State {
    /// Counts a request, and returns whether it ends a streak.
    fn begin(&mut self, origin: Origin) -> bool {
        let had_streak = self.has_streak();
        self.reading -= 1;
        self.begun += 1;
        match origin {
            Origin::Thread(caller) if caller != 0 && caller == self.caller => self.streak += 1,
            Origin::Thread(caller) => (self.caller, self.streak) = (caller, 1),
            Origin::Kernel => {}
            Origin::Parallel => self.streak = 0,
        }
        had_streak && !self.has_streak()
    }

    fn has_streak(&self) -> bool {
        self.streak >= STREAK_MIN
    }
}

impl Readers {
    pub(super) fn new(threads: usize) -> Self {
        let state = State {
            reading: threads,
            ..State::default()
        };
        Self {
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }

    /// Runs `serve` for a request that this thread has read, and returns when the thread should read again.
    pub(super) fn serve(&self, origin: Origin, serve: impl FnOnce()) {
        if self.state.lock().begin(origin) {
            self.changed.notify_all();
        }
        serve();
        let mut state = self.state.lock();
        if state.reading > 0 {
            self.rest(&mut state);
        }
        state.reading += 1;
    }

    /// Waits until the streak ends, or until this thread finds that no request is being read.
    fn rest(&self, state: &mut MutexGuard<'_, State>) {
        self.changed
            .wait_while(state, |state| state.has_streak() && state.is_checked);
        if !state.has_streak() {
            return;
        }
        state.is_checked = true;
        let mut seen = None;
        while state.has_streak() && seen.replace(state.begun) != Some(state.begun) {
            self.changed.wait_for(state, CHECK_INTERVAL);
        }
        state.is_checked = false;
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_visible_caller_that_is_alone_has_a_streak() {
        let has_streak = |origins: &[Origin]| {
            let readers = Readers::new(1);
            for origin in origins.repeat(STREAK_MIN as usize) {
                readers.serve(origin, || ());
            }
            readers.state.lock().has_streak()
        };
        assert!(has_streak(&[Origin::Thread(7), Origin::Kernel]));
        assert!(!has_streak(&[Origin::Thread(7), Origin::Thread(8)]));
        assert!(!has_streak(&[Origin::Parallel, Origin::Thread(7)]));
        assert!(!has_streak(&[Origin::Thread(0)]));
    }

    /// The other thread takes a request and blocks, so nobody would read if this one went on resting.
    #[test]
    fn a_thread_stops_resting_if_the_other_one_blocks() {
        let (readers, caller) = (Readers::new(2), Origin::Thread(7));
        (1..STREAK_MIN).for_each(|_| readers.serve(caller, || ()));
        let ((served, was_served), (resumed, has_resumed)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                readers.serve(caller, || served.send(()).unwrap());
                resumed.send(()).unwrap();
            });
            was_served.recv().unwrap();
            let block = || has_resumed.recv_timeout(Duration::from_secs(60));
            readers.serve(caller, || {
                // Ending the streak lets the test fail instead of hanging.
                block().inspect_err(|_| readers.state.lock().streak = 0).unwrap();
            });
        });
        assert_eq!(readers.state.lock().reading, 2);
    }
}
