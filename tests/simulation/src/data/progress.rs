//! Paces the operations, and checks that they complete while only one other host is faulty.

use std::time::Duration;

use gabion_client::Error;
use gabion_protocol::ErrorCode;
use tokio::time::Instant;

use crate::{faults, run, trace, workload};

/// This is shorter than the longest faults, so an operation cannot pass by waiting for their end.
const DURATION_MAX: Duration = Duration::from_secs(15);

/// Returns how long a client keeps trying. Impatient clients produce refusals and unknown outcomes.
pub(super) fn choose_wait() -> Duration {
    match faults::has_one_victim() {
        true => DURATION_MAX,
        false => faults::choose(&[Duration::from_secs(1), Duration::from_secs(3), DURATION_MAX]),
    }
}

/// Runs an operation, counts its outcome under the name `kind`, and checks that it succeeds in time if it has to.
pub(super) async fn watch<T>(kind: &str, operation: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let began = Instant::now();
    let result = operation.await;
    let outcome = match &result {
        Ok(_) => "succeeded",
        Err(error) if error.code() == ErrorCode::OutcomeUnknown => "had an unknown outcome",
        Err(_) => "failed",
    };
    trace::count(&format!("{kind} {outcome}"));
    let (duration, error) = (began.elapsed(), result.as_ref().err());
    assert!(
        !faults::must_succeed() || (error.is_none() && duration <= DURATION_MAX),
        "only one host is faulty, but {kind} {outcome} after {duration:?}: {error:?}"
    );
    result
}

/// Sleeps for up to `millis_max`, and returns whether the workloads should continue.
pub(super) async fn pause(millis_max: u64) -> bool {
    workload::pause(millis_max).await;
    !run::is_over()
}
