//! Paces the rounds in which a leader looks for background work.

use std::time::Duration;

use gabion_protocol::process::monotonic;
use tokio::sync::Notify;

/// A round that begins so much too late means that this process stood still.
const PAUSE: Duration = Duration::from_secs(1);
/// A round that reads many rows is followed by a rest of this many times as long as it took.
const REST_TIMES: u32 = 4;
/// Looking at one chunkserver takes about a hundredth of this.
const REST_PER_SERVER: Duration = Duration::from_micros(400);

/// Waits for `rest`, and then until `wake` is notified, at most for `interval`. Returns whether it was notified; `None` if this
/// process stood still meanwhile and received no heartbeats. Silence counts again when all servers have had the time to send one.
pub(in crate::server) async fn next_round(rest: Duration, interval: Duration, wake: &Notify) -> Option<bool> {
    let before = monotonic();
    tokio::time::sleep(rest).await;
    let is_notified = tokio::select! {
        () = tokio::time::sleep(interval) => false,
        () = wake.notified() => true,
    };
    (monotonic().saturating_sub(before) <= rest + interval + PAUSE).then_some(is_notified)
}

/// Returns the least rest after a round that has looked at so many `servers`. Each of their reports may start a round, so the rounds
/// of a large cluster would otherwise never pause.
pub(in crate::server) fn rest_for(servers: usize) -> Duration {
    REST_PER_SERVER * servers as u32
}

/// Returns how long to rest after a round that began at `began`.
pub(in crate::server) fn rest_after(began: Duration) -> Duration {
    monotonic().saturating_sub(began) * REST_TIMES
}
