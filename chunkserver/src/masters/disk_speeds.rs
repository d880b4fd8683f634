//! Reports how fast the disks are. The leader's reply says which of them to avoid.

use gabion_protocol::messages::master::{
    Call, ChunkserverCall, DiskSpeedReport, Envelope, Request, RequestFields, Response,
};
use gabion_protocol::net::Connection;
use gabion_protocol::{Feature, ServerId, WireError};

use super::handle::{ANSWER, Masters, ask, unexpected};

impl Masters {
    /// Sends a report if the leader understands it. Otherwise no disk is avoided.
    pub(super) async fn report_disk_speeds(&self, connection: &Connection, server: ServerId) -> Result<(), WireError> {
        let store = &self.0.store;
        if connection.peer().introduction.level < Feature::BusyDisks.level() {
            store.avoid_disks(&[]);
            return Ok(());
        }
        let call = Call::Chunkserver(ChunkserverCall::DiskSpeeds(DiskSpeedReport {
            server,
            incarnation: store.identity().incarnation,
            disks: store.disk_speeds(),
        }));
        let request = Request::Envelope(Envelope {
            call,
            fields: RequestFields::default(),
        });
        let Response::AvoidedDisks(avoided) = ask(connection, &request, ANSWER).await? else {
            return Err(unexpected(connection));
        };
        store.avoid_disks(&avoided);
        Ok(())
    }
}
