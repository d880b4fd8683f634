//! Reports how fast the disks are. The leader's reply says which of them to avoid.

use gabion_protocol::messages::master::{Call, ChunkserverCall, DiskSpeedReport, Response};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, WireError};

use super::handle::{ANSWER, Masters, ask, unexpected};

impl Masters {
    /// Sends a report, and avoids the disks that the leader names.
    pub(super) async fn report_disk_speeds(&self, connection: &Connection, server: ServerId) -> Result<(), WireError> {
        let store = &self.0.store;
        let call = Call::Chunkserver(ChunkserverCall::DiskSpeeds(DiskSpeedReport {
            server,
            incarnation: store.identity().incarnation,
            disks: store.disk_speeds(),
        }));
        let Response::AvoidedDisks(avoided) = ask(connection, &call, ANSWER).await? else {
            return Err(unexpected(connection));
        };
        store.avoid_disks(&avoided);
        Ok(())
    }
}
