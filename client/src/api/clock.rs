//! The time by which a service decides that something has expired. One wrong clock must not destroy data.

use std::convert::Infallible;

use gabion_protocol::limits::CLOCK_REPORT_PERIOD;
use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::process::wall_ms;

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error};

impl Client {
    /// Returns the time that has come on both this machine's clock and the leader's, in milliseconds since 1970.
    ///
    /// # Errors
    /// [`crate::ErrorCode::Protocol`] if the leader is older than release 0.5.0, and any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn agreed_time_ms(&self) -> Result<i64, Error> {
        Ok(self.leader_time_ms().await?.min(wall_ms()))
    }

    /// Returns the time on the leader's clock, in milliseconds since 1970.
    ///
    /// # Errors
    /// As [`Self::agreed_time_ms`].
    #[doc(hidden)]
    pub async fn leader_time_ms(&self) -> Result<i64, Error> {
        let answer = self.state.masters.ask(Call::Clock { wall_ms: wall_ms() }).await;
        unpack!(answer, Response::Clock { wall_ms } => wall_ms).context(|| "cannot read the leader's clock")
    }

    /// Returns the time for the hint of a write that begins now, in microseconds since 1970. It follows the leader's clock.
    #[doc(hidden)]
    #[must_use]
    pub fn write_time_us(&self) -> u64 {
        self.state.masters.write_clock.next_us()
    }

    /// Keeps telling the leader what this machine's clock shows, so that health can name a wrong one.
    #[doc(hidden)]
    pub async fn report_clock_periodically(self) -> Infallible {
        loop {
            if let Err(error) = self.agreed_time_ms().await {
                tracing::debug!(%error, "cannot report the clock");
            }
            tokio::time::sleep(CLOCK_REPORT_PERIOD).await;
        }
    }
}
