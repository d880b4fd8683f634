//! Paces the rounds in which a leader looks for background work.

use std::time::Duration;

use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

/// A round that begins so much too late means that this process stood still.
const PAUSE: Duration = Duration::from_secs(1);
/// A round that reads many rows is followed by a rest of this many times as long as it took.
const REST_TIMES: u32 = 4;

/// Waits for `rest`, and then until `wake` is notified, at most for `interval`. Returns whether it was notified; `None` if this
/// process stood still meanwhile and received no heartbeats. Silence counts again when all servers have had the time to send one.
pub(super) async fn next_round(rest: Duration, interval: Duration, wake: &Notify) -> Option<bool> {
    let before = monotonic();
    tokio::time::sleep(rest).await;
    let is_notified = tokio::select! {
        () = tokio::time::sleep(interval) => false,
        () = wake.notified() => true,
    };
    (monotonic().saturating_sub(before) <= rest + interval + PAUSE).then_some(is_notified)
}

/// Returns how long to rest after a round that began at `began`.
pub(super) fn rest_after(began: Duration) -> Duration {
    monotonic().saturating_sub(began) * REST_TIMES
}
