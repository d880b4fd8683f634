//! Keeps a client waiting while the leader is only overloaded. Its timeout is meant for masters that do not work.

use std::pin::pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The leader counts as overloaded for this long after it has said so.
const LASTS: Duration = Duration::from_secs(30);

/// When the leader has last told this client that it is overloaded.
#[derive(Debug, Default)]
pub(super) struct Overload(Mutex<Option<Instant>>);

impl Overload {
    pub(super) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(super) fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|noted| noted.elapsed() < LASTS)
    }

    /// Returns how much is left of a `wait` that has `started`. It starts again whenever the leader reports overload.
    pub(super) fn left(&self, started: Instant, wait: Duration) -> Duration {
        let started = self.0.lock().map_or(started, |noted| noted.max(started));
        wait.saturating_sub(started.elapsed())
    }

    /// Awaits `future`, which depends on other requests of this client, until nothing is [left](Self::left) of `wait`.
    pub(super) async fn timeout<T>(&self, wait: Duration, future: impl Future<Output = T>) -> Option<T> {
        let (started, mut future) = (Instant::now(), pin!(future));
        loop {
            match tokio::time::timeout(self.left(started, wait), &mut future).await {
                Ok(output) => return Some(output),
                Err(_) if self.left(started, wait).is_zero() => return None,
                Err(_) => {}
            }
        }
    }
}
