//! The time by which a service decides that something has expired. One wrong clock must neither destroy data nor prolong access.

use std::convert::Infallible;

use gabion_protocol::limits::CLOCK_REPORT_PERIOD;
use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::process::wall_ms;

use crate::base::error::{Context as _, unpack};
use crate::{Client, Error};

/// The present on this machine's clock and on the leader's, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    /// This machine's time.
    pub own_ms: i64,
    /// The leader's time. It is this machine's until a leader has told its own.
    pub leader_ms: i64,
}

impl Clocks {
    /// Returns the time by which protection ends, and from which new access is counted.
    #[must_use]
    pub fn earlier_ms(self) -> i64 {
        self.own_ms.min(self.leader_ms)
    }

    /// Returns the time by which access ends.
    #[must_use]
    pub fn later_ms(self) -> i64 {
        self.own_ms.max(self.leader_ms)
    }

    /// Returns how far the leader's clock is ahead.
    #[must_use]
    pub fn lead_ms(self) -> i64 {
        self.leader_ms - self.own_ms
    }
}

impl Client {
    /// Returns the present. It sends no request, because the leader's replies carry its time.
    #[doc(hidden)]
    #[must_use]
    pub fn clocks(&self) -> Clocks {
        let own_ms = wall_ms();
        let leader_ms = self.state.masters.write_clock.leader_ms().unwrap_or(own_ms);
        Clocks { own_ms, leader_ms }
    }

    /// As [`Clocks::earlier_ms`], but asks the leader now. Whatever deletes data by its age uses this.
    ///
    /// # Errors
    /// [`crate::ErrorCode::Protocol`] if the leader is older than release 0.5.0, and any error of reaching the masters ([`Error`]).
    #[doc(hidden)]
    pub async fn agreed_time_ms(&self) -> Result<i64, Error> {
        let leader_ms = self.leader_time_ms().await?;
        Ok(wall_ms().min(leader_ms))
    }

    /// Asks the leader for its time. No change that this client makes afterwards is dated earlier.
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
