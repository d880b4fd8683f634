//! Tells each master this server's version and uptime, for the status.

use std::time::Duration;

use gabion_protocol::messages::master::{Program, ProgramReport, Request};
use gabion_protocol::net::Connection;
use gabion_protocol::{Feature, ServerId};

use super::handle::{ANSWER, Masters, ask};

/// Time between two attempts. A follower refuses the report until it has applied this server's registration.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Masters {
    /// Sends the report until the master accepts it. The master counts the uptime from there, so once is enough.
    pub(super) async fn report_program(&self, server: ServerId, connection: &Connection) {
        if connection.peer().introduction.level < Feature::Programs.level() {
            return;
        }
        loop {
            let report = ProgramReport {
                server,
                incarnation: self.0.store.identity().incarnation,
                program: Program::own(self.0.started.elapsed()),
            };
            let Err(error) = ask(connection, &Request::Program(report), ANSWER).await else {
                return;
            };
            tracing::debug!(%error, "cannot report this chunkserver's version to a master; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
