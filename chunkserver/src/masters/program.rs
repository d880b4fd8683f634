//! Tells each master what stays the same while this server runs: its program, and the encryption of its disks.

use std::time::Duration;

use gabion_protocol::ServerId;
use gabion_protocol::messages::master::{
    Call, ChunkserverCall, EncryptionCall, EncryptionReport, Program, ProgramReport,
};
use gabion_protocol::net::Connection;

use super::handle::{ANSWER, Masters, ask};

/// Time between two attempts. A follower refuses the report until it has applied this server's registration.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Masters {
    /// Sends both reports. The master counts the uptime from there, so once is enough.
    pub(super) async fn report_program(&self, server: ServerId, connection: &Connection) {
        let incarnation = self.0.store.identity().incarnation;
        let program = || {
            let program = Program::own(self.0.started.elapsed());
            Call::Chunkserver(ChunkserverCall::Program(ProgramReport {
                server,
                incarnation,
                program,
            }))
        };
        let encryption = || {
            let disks = self.0.options.disk_encryption.clone();
            Call::Encryption(EncryptionCall::Report(EncryptionReport {
                server,
                incarnation,
                disks,
            }))
        };
        tokio::join!(deliver(connection, program), deliver(connection, encryption));
    }
}

/// Sends `report` until the master accepts it.
async fn deliver(connection: &Connection, report: impl Fn() -> Call) {
    while let Err(error) = ask(connection, &report(), ANSWER).await {
        tracing::debug!(%error, "cannot send a report to a master; retrying");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
