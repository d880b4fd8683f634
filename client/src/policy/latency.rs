//! How long an answer usually takes, and how long to wait before another chunkserver is asked.

use std::time::Duration;

/// Shortest hedge delay: a scheduler or a disk may well pause for this long.
pub(crate) const HEDGE_DELAY_MIN: Duration = Duration::from_millis(200);
/// Longest hedge delay: people notice a second.
pub(crate) const HEDGE_DELAY_MAX: Duration = Duration::from_millis(700);
/// The longest hedge delay for bulk reads. A hard disk gives about 30 streams a turn in this time.
const BULK_HEDGE_DELAY_MAX: Duration = Duration::from_secs(2);
const SAMPLES: usize = 64;
/// The 95th percentile is computed again after this many answers: readers ask for it more often than that, and it
/// changes slowly.
const AFRESH: usize = 8;

/// The times that the last answers took.
#[derive(Debug, Clone)]
pub(crate) struct Latency {
    samples: [Duration; SAMPLES],
    count: usize,
    /// As of the last multiple of [`AFRESH`] answers.
    p95: Option<Duration>,
}

impl Default for Latency {
    fn default() -> Self {
        Self {
            samples: [Duration::ZERO; SAMPLES],
            count: 0,
            p95: None,
        }
    }
}

impl Latency {
    /// Records that an answer took `took`.
    pub(crate) fn record(&mut self, took: Duration) {
        self.samples[self.count % SAMPLES] = took;
        self.count += 1;
        if self.count.is_multiple_of(AFRESH) {
            let known = self.count.min(SAMPLES);
            let mut known = self.samples[..known].to_vec();
            let at = known.len() * 19 / 20;
            self.p95 = Some(*known.select_nth_unstable(at).1);
        }
    }

    /// Returns the time within which nineteen of twenty answers came, or `None` before there were enough of them.
    pub(crate) fn p95(&self) -> Option<Duration> {
        self.p95
    }

    /// Returns how long to wait for an answer before another chunkserver is asked too.
    pub(crate) fn hedge_delay(&self) -> Duration {
        self.p95()
            .map_or(HEDGE_DELAY_MAX, |p95| (p95 * 3).clamp(HEDGE_DELAY_MIN, HEDGE_DELAY_MAX))
    }
}

/// Returns the hedge delay of a bulk read from a chunkserver with the latency `p95`.
///
/// Most such reads find their data in memory, but some wait while a hard disk serves its other streams. Asking another replica then
/// makes two busy disks read the same data.
pub(crate) fn bulk_hedge_delay(p95: Option<Duration>) -> Duration {
    (p95.unwrap_or_default() * 3).clamp(HEDGE_DELAY_MAX, BULK_HEDGE_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_follows_experience_within_bounds() {
        let mut latency = Latency::default();
        assert_eq!(latency.hedge_delay(), HEDGE_DELAY_MAX, "no experience");
        (0..20).for_each(|_| latency.record(Duration::from_millis(2)));
        assert_eq!(latency.hedge_delay(), HEDGE_DELAY_MIN);
        (0..SAMPLES).for_each(|_| latency.record(Duration::from_millis(100)));
        assert_eq!(latency.hedge_delay(), Duration::from_millis(300));
        (0..SAMPLES).for_each(|_| latency.record(Duration::from_secs(9)));
        assert_eq!(latency.hedge_delay(), HEDGE_DELAY_MAX);
    }
}
