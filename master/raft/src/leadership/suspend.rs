//! Detects that the machine was suspended: the monotonic clock stands still then, so a lease that looks fresh may be old. A
//! pause by a hypervisor may show in no clock; [`crate::leadership::timings`] describes the consequences.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::process::{boottime, monotonic};

/// The longest time that one reading of the two clocks may take.
const READING_MAX: Duration = Duration::from_millis(5);
/// Two readings differ by at most this much on a machine that was not suspended.
const JITTER: Duration = READING_MAX.saturating_mul(2);

/// Returns for how many milliseconds the machine was suspended since it booted. The boot clock counts that time, and the monotonic
/// one does not.
///
/// A thread can be preempted between the two clocks, which looks like a suspend. The monotonic clock is therefore read before and
/// after the boot clock, and a slow reading is repeated. The result is never too high, so it cannot hide a later suspend.
fn slept(monotonic: impl Fn() -> Duration, boottime: impl Fn() -> Duration) -> u64 {
    loop {
        let (before, boot, after) = (monotonic(), boottime(), monotonic());
        if after.saturating_sub(before) <= READING_MAX {
            return Span(boot.saturating_sub(after)).millis();
        }
    }
}

/// Remembers how long the machine had been suspended when the leader's lease was last confirmed.
#[derive(Debug)]
pub(crate) struct SuspendDetector {
    known: AtomicU64,
}

impl SuspendDetector {
    pub(crate) fn new() -> Self {
        Self {
            known: AtomicU64::new(slept(monotonic, boottime)),
        }
    }

    /// Returns for how many milliseconds the machine was suspended since it booted, if that is more than at the last call of
    /// [`Self::proven`].
    pub(crate) fn new_sleep(&self) -> Option<u64> {
        self.new_sleep_at(slept(monotonic, boottime))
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
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_preemption_between_any_two_clock_reads_is_no_suspend() {
        let suspended = Duration::from_secs(7);
        for preempted_at in 0..4 {
            let reads = Cell::new(0);
            let monotonic = || match reads.replace(reads.get() + 1) < preempted_at {
                true => Duration::from_secs(100),
                false => Duration::from_secs(103),
            };
            assert_eq!(slept(monotonic, || monotonic() + suspended), 7000, "{preempted_at}");
        }
    }

    #[test]
    fn a_sleep_is_seen_until_the_lease_is_proven_again() {
        let watch = SuspendDetector::new();
        assert_eq!(watch.new_sleep(), None);
        let later = slept(monotonic, boottime) + 1000;
        assert_eq!(watch.new_sleep_at(later), Some(later));
        assert_eq!(watch.new_sleep_at(later), Some(later), "until it is proven");
        watch.proven(later);
        assert_eq!(watch.new_sleep_at(later), None);
    }
}
