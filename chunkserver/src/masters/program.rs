//! Tells each master what stays the same while this server runs: its program, its hardware, and the encryption of its disks.

use std::time::Duration;

use gabion_protocol::hello::LEVEL_MAX;
use gabion_protocol::messages::master::{
    Call, ChunkserverCall, EncryptionCall, EncryptionReport, HardwareReport, Program, ProgramReport,
};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, machine};

use super::handle::{ANSWER, Masters, ask};

/// Time between two attempts. A follower refuses the report until it has applied this server's registration.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Masters {
    /// Sends the reports. The master counts the uptime from there, so once is enough.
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
        let hardware = || {
            Call::Chunkserver(ChunkserverCall::Hardware(HardwareReport {
                server,
                incarnation,
                machine: machine::kernel_id(),
                disks: self.0.store.exclusive_disks(),
            }))
        };
        let if_known = async {
            if connection.peer().introduction.level >= LEVEL_MAX {
                deliver(connection, hardware).await;
            }
        };
        tokio::join!(if_known, deliver(connection, program), deliver(connection, encryption));
    }
}

/// Sends `report` until the master accepts it.
async fn deliver(connection: &Connection, report: impl Fn() -> Call) {
    while let Err(error) = ask(connection, &report(), ANSWER).await {
        tracing::debug!(%error, "cannot send a report to a master; retrying");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
