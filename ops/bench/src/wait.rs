//! Polls a condition, with a time limit.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// How often a condition is checked, and for how long.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Poll {
    pause: Duration,
    limit: Duration,
}

impl Poll {
    pub(crate) const fn new(pause: Duration, limit: Duration) -> Self {
        Self { pause, limit }
    }

    /// Waits until `holds` returns true. `what` describes the condition, for the error after the time limit.
    pub(crate) async fn until(self, what: &str, mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
        let (Self { pause, limit }, began) = (self, Instant::now());
        while !Box::pin(holds()).await? {
            ensure!(
                began.elapsed() < limit,
                "timed out after {limit:?} waiting until {what}"
            );
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }
}
