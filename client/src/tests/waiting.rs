//! How these tests wait.

use std::time::Duration;

/// The deadline for anything that must happen. It only ends a test that hangs, and says nothing about speed.
pub(super) const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// The `wait` of a client in a test that needs a call to time out.
pub(super) const SHORT_WAIT: Duration = Duration::from_secs(2);

/// Returns the result of `work`, and panics if it hangs.
pub(super) async fn unless_hung<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(HANG_TIMEOUT, work).await.expect("the test hangs")
}

/// Waits until `holds` returns true. `what` describes the condition.
pub(super) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let polling = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let polled = tokio::time::timeout(HANG_TIMEOUT, polling).await;
    polled.unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

/// Runs `call` until `holds` returns true, and then cancels it. Panics if the call returns first.
pub(super) async fn cancel_when(call: impl Future, what: &str, holds: impl FnMut() -> bool) {
    tokio::select! {
        _ = call => panic!("the call returned before {what}"),
        () = until(what, holds) => {}
    }
}
