//! Sends all reports other than heartbeats. Every master gets that of the program. The leader also gets those of the
//! inventory, the disks, the scrub, the traffic, the addresses, the network paths, the clock and the revoked keys.
//!
//! They go beside the heartbeats on the same connection: a leader that is slow to take one, or a failing disk that is
//! slow to list its replicas, must not make this server look dead.

use std::time::Duration;

use gabion_protocol::ServerId;
use gabion_protocol::net::Connection;
use tokio::sync::Notify;

use super::disks::DiskReports;
use super::handle::Masters;
use super::inventory::Round;
use super::revocations::Comparison;
use super::wall_clock;

impl Masters {
    /// Sends all reports on this connection. It never returns.
    pub(super) async fn send_reports(&self, server: ServerId, connection: &Connection, led: &Notify) {
        tokio::join!(
            self.report_program(server, connection),
            self.report_to_leader(server, connection, led)
        );
    }

    /// Sends the reports that are due each time that `led` signals a heartbeat answered by the leader on this
    /// connection. It never returns.
    async fn report_to_leader(&self, server: ServerId, connection: &Connection, led: &Notify) {
        let (mut traffic, mut addresses, mut revocations) = (None, None, Comparison::default());
        let (mut round, mut disks, mut last_scrub) = (Round::default(), DiskReports::default(), None);
        let mut clock_due = Duration::ZERO;
        loop {
            led.notified().await;
            let sent = tokio::join!(
                self.report_inventory(connection, server, &mut round),
                self.report_disks(connection, server, &mut disks),
                self.report_traffic(connection, server, &mut traffic),
                self.report_scrub(connection, server, &mut last_scrub),
                self.report_addresses(connection, server, &mut addresses),
                self.compare_revocations(connection, server, &mut revocations),
                self.report_paths(connection),
                wall_clock::report(connection, &mut clock_due),
            );
            for error in [sent.0, sent.1, sent.2, sent.3, sent.4, sent.5, sent.6, sent.7]
                .into_iter()
                .filter_map(Result::err)
            {
                // If the connection is broken, the heartbeats notice it.
                tracing::debug!(%error, "cannot send a report to a master");
            }
        }
    }
}
