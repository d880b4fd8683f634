//! The last overview, and what takes several of them to know: how long findings have stood, and the pace of repair.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_plan::clocks::Clocks;
use gabion_protocol::health::{FailureLog, Overview};
use parking_lot::Mutex;

use super::activity::ActivityLog;

/// What a master keeps in memory of the cluster's health. All times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct HealthMemory {
    /// The lock is held while an overview is made or confirmed, so that concurrent requests share the work.
    pub(crate) kept: tokio::sync::Mutex<Option<KeptOverview>>,
    /// Whether that overview is known to be outdated.
    pub(crate) has_changed: AtomicBool,
    /// Since when this master has seen each finding without a break, by code.
    pub(crate) since: Mutex<BTreeMap<String, Duration>>,
    /// The progress of repair; `None` while it has no work.
    pub(crate) repair: Mutex<Option<RepairPace>>,
    pub(crate) activity: Mutex<ActivityLog>,
    pub(crate) failures: Mutex<FailureLog>,
    pub(crate) clocks: Mutex<Clocks>,
}

/// The last overview that was asked for.
#[derive(Debug)]
pub(crate) struct KeptOverview {
    pub(crate) overview: Arc<Overview>,
    /// When its last confirmation began. Requests that arrived earlier need no other one.
    pub(crate) confirmed: Duration,
    pub(crate) expires: Duration,
}

impl HealthMemory {
    /// Makes the next request get a new overview.
    pub(crate) fn outdate_overview(&self) {
        self.has_changed.store(true, Ordering::Release);
    }

    /// Forgets what was observed, because another master leads and this one stops looking.
    pub(crate) fn forget(&self) {
        self.since.lock().clear();
        *self.activity.lock() = ActivityLog::default();
        *self.repair.lock() = None;
        *self.failures.lock() = FailureLog::default();
    }

    /// Records that chunkservers have made `replicas` new replicas.
    pub(crate) fn record_replicas(&self, replicas: usize, now: Duration) {
        if let Some(pace) = self.repair.lock().as_mut().filter(|_| replicas > 0) {
            if pace.made == 0 {
                pace.first = now;
            }
            (pace.last, pace.was_stuck) = (now, false);
            pace.made += replicas as u64;
        }
    }
}

/// The progress of repair since it has had work.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RepairPace {
    /// When the first replica was made.
    first: Duration,
    /// When the last replica was made, or else when the work began.
    last: Duration,
    made: u64,
    /// Whether repair was stuck under an earlier leader, and has made nothing since.
    was_stuck: bool,
}

impl RepairPace {
    /// Returns the pace of work that this master sees from `now` on.
    pub(crate) fn new(now: Duration, was_stuck: bool) -> Self {
        Self {
            first: now,
            last: now,
            made: 0,
            was_stuck,
        }
    }

    /// Returns for how long no replica was made, at least.
    pub(crate) fn stalled(&self, now: Duration) -> Duration {
        let before = if self.was_stuck {
            gabion_protocol::health::REPAIR_STALL_MAX
        } else {
            Duration::ZERO
        };
        before + now.saturating_sub(self.last)
    }

    /// Returns how long `replicas` more take at the pace so far; `None` until a pace can be told.
    pub(crate) fn time_for(&self, replicas: u64, now: Duration) -> Option<Duration> {
        let seconds = now.saturating_sub(self.first).as_secs_f64() * replicas as f64 / self.made as f64;
        Duration::try_from_secs_f64(seconds)
            .ok()
            .filter(|_| self.last > self.first && replicas > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stuck_repair_stays_stuck_under_a_new_leader_until_a_replica_is_made() {
        let (at, memory) = (Duration::from_secs, HealthMemory::default());
        *memory.repair.lock() = Some(RepairPace::new(at(100), true));
        let pace = || memory.repair.lock().unwrap();
        memory.record_replicas(0, at(101));
        assert_eq!((pace().stalled(at(102)), pace().time_for(5, at(102))), (at(602), None));
        memory.record_replicas(10, at(200));
        memory.record_replicas(10, at(208));
        assert_eq!(
            (pace().stalled(at(210)), pace().time_for(40, at(210))),
            (at(2), Some(at(20)))
        );
    }
}
