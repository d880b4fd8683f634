//! Measures how much time has passed for the cluster, even if this machine was suspended.

use std::time::{Duration, Instant, SystemTime};

/// A point in time by two clocks. The monotonic clock stops while the machine is suspended, and the wall clock may be set
/// back, so the larger of their readings counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timestamp {
    monotonic: Instant,
    wall: SystemTime,
}

impl Timestamp {
    pub(crate) fn now() -> Self {
        Self {
            monotonic: Instant::now(),
            wall: SystemTime::now(),
        }
    }

    /// Returns the time since then. It is too long if the wall clock was set forward.
    pub(crate) fn elapsed(&self) -> Duration {
        self.monotonic.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_in_suspend_counts_and_a_clock_that_is_set_back_does_not() {
        let hour = Duration::from_secs(3600);
        let mut suspended = Timestamp::now();
        suspended.wall -= hour;
        assert!(suspended.elapsed() >= hour);
        let mut set_back = Timestamp::now();
        (set_back.monotonic, set_back.wall) = (set_back.monotonic - Duration::from_secs(1), set_back.wall + hour);
        assert!(set_back.elapsed() >= Duration::from_secs(1));
    }
}
