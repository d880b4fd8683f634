//! Tracks which workers keep failing or are stuck. All times are arguments, and are monotonic.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Subjects;
use gabion_protocol::text::rough_span;
use parking_lot::Mutex;

/// A worker keeps failing if a series has this many failures, and they span [`FAILING_FOR`].
const FAILURES_MIN: u64 = 3;
const FAILING_FOR: Duration = Duration::from_secs(30);
/// A success ends a series only this long after its last failure. A failed scan restarts from the beginning, and succeeds until it
/// reaches the same row again.
const RECOVERY: Duration = Duration::from_secs(10);

/// A round that takes this long is stuck. Each of its requests and proposals times out after a few seconds.
const ROUND_MAX: Duration = Duration::from_secs(120);

/// The state of each worker. The setting `health.grace_max` caps [`FAILING_FOR`] and [`RECOVERY`].
#[derive(Debug, Default)]
pub(crate) struct WorkerFailures(Mutex<BTreeMap<&'static str, WorkerState>>);

#[derive(Debug, Default)]
struct WorkerState {
    /// When the round in progress began.
    round_began: Option<Duration>,
    failures: Option<Series>,
}

#[derive(Debug)]
struct Series {
    count: u64,
    first: Duration,
    last: Duration,
    last_error: String,
}

/// The beginning or the end of a series.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Began,
    Ended,
}

impl WorkerFailures {
    /// Records that `worker` begins a round.
    pub(super) fn begin(&self, worker: &'static str, now: Duration) {
        self.0.lock().entry(worker).or_default().round_began = Some(now);
    }

    /// Records the result of a round of `worker`.
    pub(super) fn record(
        &self,
        worker: &'static str,
        result: &Result<(), WireError>,
        grace_max: Duration,
        now: Duration,
    ) -> Option<Change> {
        let mut all = self.0.lock();
        let WorkerState { round_began, failures } = all.entry(worker).or_default();
        *round_began = None;
        match result {
            Ok(()) if now < failures.as_ref()?.last + RECOVERY.min(grace_max) => None,
            Ok(()) => failures.take().map(|_| Change::Ended),
            Err(error) if is_ordinary(error) => None,
            Err(error) => {
                let (count, first) = failures.as_ref().map_or((0, now), |of| (of.count, of.first));
                let series = Series {
                    count: count + 1,
                    first,
                    last: now,
                    last_error: error.to_string(),
                };
                failures.replace(series).is_none().then_some(Change::Began)
            }
        }
    }

    /// Forgets the failures of a worker that has ended.
    pub(super) fn forget(&self, worker: &str) {
        self.0.lock().remove(worker);
    }

    /// Returns the workers that keep failing or are stuck, each with a description.
    pub(crate) fn failing(&self, grace_max: Duration, now: Duration) -> Subjects {
        let describe = |(worker, state): (&&str, &WorkerState)| {
            let running = now.saturating_sub(state.round_began.unwrap_or(now));
            if running >= ROUND_MAX {
                return Some(((*worker).to_owned(), format!("stuck for {}", rough_span(running))));
            }
            let series = state.failures.as_ref()?;
            let (count, lasted) = (series.count, series.last.saturating_sub(series.first));
            (count >= FAILURES_MIN && lasted >= FAILING_FOR.min(grace_max)).then(|| {
                let (lasted, error) = (rough_span(lasted), &series.last_error);
                let text = format!("{count} failures in {lasted}, most recently {error}");
                ((*worker).to_owned(), text)
            })
        };
        self.0.lock().iter().filter_map(describe).collect()
    }
}

/// Returns whether `error` describes the state of the cluster and not a fault of the worker. Such a state either passes, or has a
/// health check of its own.
fn is_ordinary(error: &WireError) -> bool {
    use ErrorCode::{Busy, NoLeader, NoQuorum, NoSpace, NotLeader, Timeout, TooFewServers, Unreachable, WrongVersion};
    matches!(
        error.code,
        NotLeader | NoLeader | NoQuorum | Timeout | Unreachable | Busy | NoSpace | TooFewServers | WrongVersion
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one round in each second, and returns the seconds after which the worker counts as failing.
    fn failing_seconds(seconds: u64, error_at: impl Fn(u64) -> Option<ErrorCode>) -> Vec<u64> {
        let failures = WorkerFailures::default();
        let is_failing = |second: &u64| {
            let result = error_at(*second).map_or(Ok(()), |code| Err(WireError::new(code, "x")));
            failures.record("repair", &result, Duration::MAX, Duration::from_secs(*second));
            !failures.failing(Duration::MAX, Duration::MAX).is_empty()
        };
        (0..seconds).filter(is_failing).collect()
    }

    #[test]
    fn a_worker_is_failing_after_half_a_minute_and_until_it_has_recovered() {
        let failing = failing_seconds(100, |second| (second <= 40).then_some(ErrorCode::DiskFailed));
        assert_eq!(failing, Vec::from_iter(30..50));
        let with_successes = failing_seconds(40, |second| (second % 5 == 0).then_some(ErrorCode::Internal));
        assert_eq!(with_successes, Vec::from_iter(30..40));
    }

    #[test]
    fn brief_and_isolated_failures_do_not_count() {
        let brief = |second| (second % 50 < 20).then_some(ErrorCode::Internal);
        let isolated = |second| (second % 20 == 0).then_some(ErrorCode::Internal);
        assert_eq!(failing_seconds(200, brief), [0; 0]);
        assert_eq!(failing_seconds(200, isolated), [0; 0]);
    }

    #[test]
    fn ordinary_errors_are_neither_failures_nor_successes() {
        use ErrorCode::{Busy, Internal, NoQuorum, NoSpace, NotLeader, Timeout, TooFewServers, WrongVersion};
        for code in [NotLeader, NoQuorum, Timeout, Busy, NoSpace, TooFewServers, WrongVersion] {
            let after_failures = |count| failing_seconds(99, |at| Some(if at < count { Internal } else { code }));
            assert_eq!(after_failures(5), [0; 0], "{code}");
            assert_eq!(after_failures(40), Vec::from_iter(30..99), "{code}");
        }
    }

    #[test]
    fn a_series_begins_and_ends_once_and_keeps_its_last_error() {
        let (failures, grace_max) = (WorkerFailures::default(), Duration::from_secs(2));
        let record = |result, second| failures.record("repair", &result, grace_max, Duration::from_secs(second));
        let error = |text| Err(WireError::new(ErrorCode::Internal, text));
        assert_eq!(
            [record(error("a"), 0), record(error("b"), 5)],
            [Some(Change::Began), None]
        );
        assert_eq!(
            failures.failing(grace_max, Duration::MAX),
            [],
            "two failures are too few"
        );
        record(error("c"), 6);
        let text = "3 failures in 6 s, most recently [INTERNAL]: c";
        assert_eq!(
            failures.failing(grace_max, Duration::MAX),
            [("repair".to_owned(), text.to_owned())]
        );
        assert_eq!(
            [7, 8, 9].map(|at| record(Ok(()), at)),
            [None, Some(Change::Ended), None]
        );
    }
}
