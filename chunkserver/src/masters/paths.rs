//! Tests this server's bad network paths, and reports them to the leader.

use gabion_protocol::WireError;
use gabion_protocol::messages::master::Call;
use gabion_protocol::net::Connection;
use gabion_protocol::paths::{Fault, PathMonitor};

use super::handle::{ANSWER, Masters, ask};

impl Masters {
    /// Returns what this server has observed about its paths.
    pub(crate) fn paths(&self) -> &PathMonitor {
        &self.0.paths
    }

    /// Watches the connections of this server, and tests the paths that are bad. It never returns.
    pub(crate) async fn watch_paths(self) {
        let access = |server| {
            let masters = self.clone();
            async move { Some((masters.access(server).await.ok()?, masters.dialer().clone())) }
        };
        // The reports follow the heartbeats instead of the rounds.
        self.paths().run(Fault::Distant, access, || async {}).await;
    }

    /// Sends a report if there is any news.
    pub(super) async fn report_paths(&self, connection: &Connection) -> Result<(), WireError> {
        let news = self.paths().news();
        if !news.is_empty() {
            ask(connection, &Call::ReportPaths(news.clone()), ANSWER).await?;
            self.paths().delivered(&news);
        }
        Ok(())
    }
}
