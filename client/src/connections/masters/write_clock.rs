//! The clock that follows the leader's. It gives writes the times in their hints, so salvage can compare the writes of all machines.
//! It is also the second opinion on whether something has expired.
//!
//! It runs on the time since boot, which nobody sets. This machine's wall clock only supplies the first guess.

use std::time::{Duration, UNIX_EPOCH};

use gabion_protocol::process::boottime;
use parking_lot::Mutex;

/// How long a reading of the leader's clock is used.
const READING_LIFETIME: Duration = Duration::from_secs(10);

/// A reading that has taken longer may have missed an error of that size, so the next request asks again.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct WriteClock(Mutex<State>);

#[derive(Debug)]
struct State {
    /// A time since boot, and the leader's time since 1970 at that moment.
    anchor: (Duration, Duration),
    /// Whether a leader has told the time. One of release 0.4.0 does not.
    is_read: bool,
    /// The time since boot at which the next reading is due.
    due: Duration,
    /// The last time that a write has got.
    last_us: u64,
}

impl State {
    fn at(&self, now: Duration) -> Duration {
        self.anchor.1 + now.saturating_sub(self.anchor.0)
    }
}

impl Default for WriteClock {
    fn default() -> Self {
        Self(Mutex::new(State {
            anchor: (boottime(), UNIX_EPOCH.elapsed().unwrap_or_default()),
            is_read: false,
            due: Duration::ZERO,
            last_us: 0,
        }))
    }
}

impl WriteClock {
    /// Returns the time since boot if a request should now ask for the leader's time.
    pub(super) fn begin_reading(&self) -> Option<Duration> {
        Some(boottime()).filter(|now| *now >= self.0.lock().due)
    }

    /// Takes the leader's time from the reply to a request that was sent at `asked`.
    pub(super) fn end_reading(&self, asked: Duration, leader_us: u64) {
        let (state, now) = (&mut *self.0.lock(), boottime());
        let (shown, round_trip) = (Duration::from_micros(leader_us), now.saturating_sub(asked));
        // A clock that agrees with the reading is probably more exact than the reading.
        if !(shown..=shown + round_trip).contains(&state.at(now)) {
            state.anchor = (now, shown);
        }
        state.is_read = true;
        if round_trip < ROUND_TRIP_MAX {
            state.due = now + READING_LIFETIME;
        }
    }

    /// Returns the leader's time in milliseconds since 1970, if it is known.
    pub(crate) fn leader_ms(&self) -> Option<i64> {
        let state = self.0.lock();
        i64::try_from(state.at(boottime()).as_millis())
            .ok()
            .filter(|_| state.is_read)
    }

    /// Returns the time of a write that begins now, in microseconds since 1970. It grows with each call, even if the leader's clock is
    /// set back, so the writes of one client keep their order.
    pub(crate) fn next_us(&self) -> u64 {
        let state = &mut *self.0.lock();
        let now_us = u64::try_from(state.at(boottime()).as_micros()).unwrap_or(0);
        state.last_us = now_us.max(state.last_us.saturating_add(1));
        state.last_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_US: u64 = 86_400_000_000;

    #[test]
    fn writes_get_the_time_of_the_leader_and_keep_their_order() {
        let clock = WriteClock::default();
        assert_eq!(clock.leader_ms(), None);
        let mut last_us = 0;
        for (leader_day, day) in [(5, 5), (90_000, 90_000), (7, 90_000)] {
            clock.end_reading(boottime(), leader_day * DAY_US);
            assert_eq!(clock.leader_ms().unwrap().unsigned_abs() * 1000 / DAY_US, leader_day);
            let written_us = clock.next_us();
            assert!(written_us > last_us);
            assert_eq!(written_us / DAY_US, day);
            last_us = written_us;
        }
    }
}
