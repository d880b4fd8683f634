//! Paces the operations, and checks that they complete while only one other host is faulty.

use std::time::Duration;

use gabion_client::Error;
use gabion_protocol::ErrorCode;
use tokio::time::timeout;

use crate::faults::victim::{OPERATION_MAX, demand_success};
use crate::{faults, run, trace, workload};

/// Returns how long a client keeps trying. Impatient clients produce refusals and unknown outcomes.
pub(super) fn choose_wait() -> Duration {
    match faults::has_one_victim() {
        true => OPERATION_MAX,
        false => faults::choose(&[Duration::from_secs(1), Duration::from_secs(3), OPERATION_MAX]),
    }
}

/// Runs an operation, counts its outcome under the name `kind`, and checks that it succeeds in time if it has to.
pub(super) async fn watch<T>(kind: &str, operation: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let result = match demand_success().await {
        None => operation.await,
        Some(_fault_continues) => match timeout(OPERATION_MAX, operation).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) => panic!("only one host is faulty, but {kind} failed: {}", error.report()),
            Err(_) => panic!("only one host is faulty, but {kind} has not completed within {OPERATION_MAX:?}"),
        },
    };
    let outcome = match &result {
        Ok(_) => "succeeded",
        Err(error) if error.code() == ErrorCode::OutcomeUnknown => "had an unknown outcome",
        Err(_) => "failed",
    };
    trace::count(&format!("{kind} {outcome}"));
    result
}

/// Sleeps for up to `millis_max`, and returns whether the workloads should continue.
pub(super) async fn pause(millis_max: u64) -> bool {
    workload::pause(millis_max).await;
    !run::is_over()
}
