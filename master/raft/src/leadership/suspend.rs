//! Detects that the machine was suspended: the monotonic clock stands still then, so a lease that looks fresh may be old. A
//! pause by a hypervisor may show in no clock; [`crate::leadership::timings`] describes the consequences.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::process::{boottime, monotonic};

/// Clocks that are read one after the other differ by at most this much on a machine that was not suspended.
const JITTER: Duration = Duration::from_millis(20);

/// Returns how long the machine was suspended since it booted: the boot clock counts that time, the monotonic one does not.
fn slept() -> Duration {
    let monotonic = monotonic();
    boottime().saturating_sub(monotonic)
}

/// Remembers how long the machine had been suspended when the leader's lease was last confirmed.
#[derive(Debug)]
pub(crate) struct SuspendDetector {
    known: AtomicU64,
    /// Milliseconds of suspension that tests add.
    made_up: AtomicU64,
}

impl SuspendDetector {
    pub(crate) fn new() -> Self {
        Self {
            known: AtomicU64::new(Span(slept()).millis()),
            made_up: AtomicU64::new(0),
        }
    }

    /// Returns for how many milliseconds the machine was suspended since it booted, if that is more than at the last call of
    /// [`Self::proven`].
    pub(crate) fn new_sleep(&self) -> Option<u64> {
        self.new_sleep_at(self.now())
    }

    fn now(&self) -> u64 {
        Span(slept()).millis() + self.made_up.load(Ordering::Acquire)
    }

    /// Makes the machine appear to have been suspended for `sleep`. Only tests call this.
    pub(crate) fn make_up(&self, sleep: Duration) {
        self.made_up.fetch_add(Span(sleep).millis(), Ordering::AcqRel);
    }

    /// Like [`Self::new_sleep`], for a machine that was suspended for `now` milliseconds in all.
    fn new_sleep_at(&self, now: u64) -> Option<u64> {
        let known = self.known.load(Ordering::Acquire);
        (now > known.saturating_add(Span(JITTER).millis())).then_some(now)
    }

    /// Records that the lease was confirmed when the machine had been suspended for `slept` milliseconds in all.
    pub(crate) fn proven(&self, slept: u64) {
        self.known.fetch_max(slept, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_is_seen_until_the_lease_is_proven_again() {
        let watch = SuspendDetector::new();
        assert_eq!(watch.new_sleep(), None);
        let later = Span(slept()).millis() + 1000;
        assert_eq!(watch.new_sleep_at(later), Some(later));
        assert_eq!(watch.new_sleep_at(later), Some(later), "until it is proven");
        watch.proven(later);
        assert_eq!(watch.new_sleep_at(later), None);
    }
}
