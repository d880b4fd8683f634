//! Measures the path to a server with a padded probe. The probe has its own connection, so that it does not queue behind
//! data, and no request suffers if it fails.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use crate::error::WireError;
use crate::frame::Kind;
use crate::messages::data::Request;
use crate::net::{Connection, Observer, PathStats, Progress};
use crate::process::monotonic;

/// One test of a path. Its figures can be read while it runs. Dropping it closes its connection.
#[derive(Debug, Default)]
pub struct PathTest {
    connecting: Arc<Connecting>,
    connection: OnceLock<Connection>,
}

/// The wait until the peer's kernel accepts the connection.
#[derive(Debug, Default)]
struct Connecting {
    began: OnceLock<Duration>,
    ended: OnceLock<Duration>,
}

impl Connecting {
    fn record(&self, progress: Progress, now: Duration) {
        let moment = match progress {
            Progress::Unanswered => &self.began,
            Progress::Connected | Progress::Failed => &self.ended,
        };
        moment.get_or_init(|| now);
    }

    fn duration(&self, now: Duration) -> Duration {
        let [began, ended] = [&self.began, &self.ended].map(|moment| moment.get().copied().unwrap_or(now));
        ended.saturating_sub(began)
    }
}

impl PathTest {
    /// Returns the observer that a dial needs for [`Self::connecting_time`].
    #[must_use]
    pub fn observer(&self) -> Observer {
        let connecting = Arc::clone(&self.connecting);
        Arc::new(move |progress| connecting.record(progress, monotonic()))
    }

    /// Sends `bytes` of padding over a new `connection` to a chunkserver, and waits for the answer.
    ///
    /// # Errors
    /// As [`Connection::call_raw`].
    pub async fn run(&self, connection: Connection, bytes: usize, timeout: Duration) -> Result<(), WireError> {
        self.run_with(connection, (Kind::DataRequest, &Request::Probe), bytes, timeout)
            .await
    }

    /// As [`Self::run`], with any request whose payload the peer ignores.
    pub(super) async fn run_with(
        &self,
        connection: Connection,
        (kind, request): (Kind, &(impl Serialize + Sync)),
        bytes: usize,
        timeout: Duration,
    ) -> Result<(), WireError> {
        let (connection, padding) = (self.connection.get_or_init(|| connection), Bytes::from(vec![0; bytes]));
        let call = connection.call_raw(kind, crate::messages::encode(request), padding, timeout);
        call.await.map(drop)
    }

    /// Returns how long the peer's kernel has taken to accept the connection. This reveals a distant server several round trips
    /// before its handshake ends.
    #[must_use]
    pub fn connecting_time(&self) -> Duration {
        self.connecting.duration(monotonic())
    }

    /// Returns the kernel's figures, or `None` if the probe has not been sent yet.
    #[must_use]
    pub fn stats(&self) -> Option<PathStats> {
        self.connection.get().map(Connection::path_stats)
    }
}

impl Drop for PathTest {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.get() {
            connection.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wait_for_the_peers_kernel_counts_as_connecting() {
        use Progress::{Connected, Failed, Unanswered};
        let after_a_second = |steps: &[(Progress, u64)]| {
            let connecting = Connecting::default();
            for (progress, millis) in steps {
                connecting.record(*progress, Duration::from_millis(*millis));
            }
            connecting.duration(Duration::from_secs(1)).as_millis()
        };
        assert_eq!(after_a_second(&[(Unanswered, 1), (Unanswered, 251)]), 999);
        assert_eq!(after_a_second(&[(Unanswered, 1), (Connected, 301)]), 300);
        assert_eq!(after_a_second(&[(Unanswered, 1), (Failed, 3)]), 2);
        assert_eq!(after_a_second(&[(Connected, 1)]), 0, "a paused process");
        assert_eq!(after_a_second(&[]), 0, "a slow name lookup");
    }
}
