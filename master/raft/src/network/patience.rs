//! Decides how long a leader waits for a follower to acknowledge entries.
//!
//! The follower syncs them first, so the leader cannot tell a dead connection from a slow disk. Like TCP, it doubles a timeout that has
//! expired, and lets it follow the answers that it gets.

use std::time::Duration;

/// The timeout while the follower's disk is healthy.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The longest wait for any answer that needs a sync.
pub(super) const SYNC_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The timeout for one follower.
#[derive(Debug)]
pub(crate) struct Patience(Duration);

impl Default for Patience {
    fn default() -> Self {
        Self(TIMEOUT_MIN)
    }
}

impl Patience {
    pub(super) fn timeout(&self) -> Duration {
        self.0
    }

    /// Records an answer. The timeout falls slowly, because many answers can share one sync.
    pub(super) fn record_answer(&mut self, waited: Duration) {
        self.0 = (self.0 * 15 / 16).max(waited * 4).clamp(TIMEOUT_MIN, SYNC_TIMEOUT_MAX);
    }

    pub(super) fn record_timeout(&mut self) {
        self.0 = (self.0 * 2).min(SYNC_TIMEOUT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_follows_the_disk_in_both_directions() {
        let mut patience = Patience::default();
        patience.record_timeout();
        assert_eq!(patience.timeout(), Duration::from_secs(4));
        patience.record_answer(Duration::from_secs(3));
        assert_eq!(patience.timeout(), Duration::from_secs(12));
        (0..100).for_each(|_| patience.record_timeout());
        assert_eq!(patience.timeout(), SYNC_TIMEOUT_MAX);
        (0..60).for_each(|_| patience.record_answer(Duration::from_millis(10)));
        assert_eq!(patience.timeout(), TIMEOUT_MIN);
    }
}
