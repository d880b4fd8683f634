//! Tells a restarted chunkserver whether repair has finished.

use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::messages::master::Response;
use gabion_protocol::process::wall_ms;

use crate::server::shared::Master;

/// Longest wait for a new count. The chunkserver asks again with its next probe.
const COUNT_WAIT: Duration = Duration::from_millis(500);

impl Master {
    /// Returns the number of chunks that need repair, if they were counted in the last `within_ms` milliseconds.
    pub(in crate::server) async fn count_degraded(&self, within_ms: u64) -> Result<Response, WireError> {
        let earliest_ms = wall_ms().saturating_sub_unsigned(within_ms);
        // This read fails with a redirect if another master leads.
        drop(self.view().await?);
        let counts = self.count_chunks(COUNT_WAIT).await;
        let summary = counts.summary();
        let is_recent = summary.counted_at_ms >= Some(earliest_ms);
        let at_risk = summary.at_risk(counts.confirmed_damage.values().sum());
        Ok(Response::DegradedChunks(is_recent.then_some(at_risk)))
    }
}
