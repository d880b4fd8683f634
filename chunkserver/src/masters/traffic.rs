//! Tells the leader how much this server reads and writes, for the status page.

use std::sync::atomic::Ordering::Relaxed;

use gabion_protocol::messages::master::{Call, ChunkserverCall, TrafficReport};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, WireError};

use super::handle::{ANSWER, Masters, ask};

impl Masters {
    /// Sends a report unless it equals the `last` one, so that an idle server sends none.
    pub(super) async fn report_traffic(
        &self,
        connection: &Connection,
        server: ServerId,
        last: &mut Option<TrafficReport>,
    ) -> Result<(), WireError> {
        let store = &self.0.store;
        let report = TrafficReport {
            server,
            incarnation: store.identity().incarnation,
            read_bytes: self.0.counters.client_bytes.load(Relaxed),
            written_bytes: store
                .disks()
                .iter()
                .map(|disk| disk.counters.written_bytes.load(Relaxed))
                .sum(),
        };
        if last.replace(report) != Some(report) {
            ask(connection, &Call::Chunkserver(ChunkserverCall::Traffic(report)), ANSWER).await?;
        }
        Ok(())
    }
}
