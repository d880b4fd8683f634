//! A histogram of durations. That of `prometheus_client` takes a lock, for which all threads that serve requests would queue.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the buckets in microseconds: from a read in memory to a timeout. Alert rules rely on one at 0.1 s.
const BOUNDS: [u64; 12] = [
    100, 300, 1_000, 3_000, 10_000, 30_000, 100_000, 300_000, 1_000_000, 3_000_000, 10_000_000, 30_000_000,
];

/// Counts how long something took, each time.
#[derive(Debug, Default)]
pub struct Durations {
    buckets: [AtomicU64; BOUNDS.len() + 1],
    micros: AtomicU64,
}

impl Durations {
    /// Counts one duration.
    #[inline]
    pub fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS.partition_point(|bound| *bound < micros)].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns for each bucket its upper bound in microseconds and its own count. The last has the bound of the one before.
    #[must_use]
    pub fn counts(&self) -> Vec<(u64, u64)> {
        let bounds = BOUNDS.iter().chain(BOUNDS.last()).copied();
        bounds
            .zip(self.buckets.iter().map(|count| count.load(Ordering::Relaxed)))
            .collect()
    }

    /// Returns the sum in seconds, and for each bucket its upper bound in seconds and its own count.
    pub(super) fn read(&self) -> (f64, Vec<(f64, u64)>) {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let bounds = BOUNDS.into_iter().map(seconds).chain([f64::INFINITY]);
        let counts = self.buckets.iter().map(|count| count.load(Ordering::Relaxed));
        (
            seconds(self.micros.load(Ordering::Relaxed)),
            bounds.zip(counts).collect(),
        )
    }
}
