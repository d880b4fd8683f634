//! Scrubs of the chunkservers: their reports, and operators' requests to begin a pass.
//!
//! An operator's request is not logged. It is an order that the leader repeats until each server has recorded it on its own
//! disks, and the operator learns which servers have: in the same way Ceph's monitors hand `deep-scrub` to the daemons that
//! keep its state. So a change of leaders cannot lose what was answered, and a pass costs the log nothing.

use std::time::Duration;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{Health, Response, ScrubReport};
use gabion_protocol::process::monotonic;

use super::heartbeat::unknown;
use crate::server::shared::Master;

/// Longest wait for servers to begin a pass: the time of some of their reports.
const BEGIN_MAX: Duration = Duration::from_secs(6);

impl Master {
    /// Records a chunkserver's report, and answers whether it has to begin a pass.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the server is not registered; [`ErrorCode::WrongRole`] or [`ErrorCode::StaleDirectory`] if
    /// the report does not come from the registered directory.
    pub(in crate::server) async fn scrub_report(
        &self,
        identity: &Identity,
        report: ScrubReport,
    ) -> Result<Response, WireError> {
        let Some(epoch) = self.epoch() else {
            let (epoch, start) = (None, None);
            return Ok(Response::ScrubAnswer { epoch, start });
        };
        self.check_reporter(identity, report.server, report.incarnation).await?;
        let start = self.memory.servers.scrubs.take(&report, epoch.term, monotonic());
        let epoch = Some(epoch);
        Ok(Response::ScrubAnswer { epoch, start })
    }

    /// Asks the chunkservers `asked`, or all if there are none, to begin a pass for `request`, and waits a while until they
    /// have. Returns which have begun and which not yet.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if `request` is 0; [`ErrorCode::NotFound`] if one of the servers is not registered; or a
    /// redirect to the leader.
    pub(in crate::server) async fn start_scrub(
        &self,
        request: u64,
        asked: Vec<ServerId>,
    ) -> Result<Response, WireError> {
        if request == 0 {
            return Err(WireError::new(
                ErrorCode::InvalidArgument,
                "the scrub request number must not be 0",
            ));
        }
        let epoch = self.leading()?;
        let serving = self.serving().await?;
        if let Some(stranger) = asked.iter().find(|server| !serving.contains_key(server)) {
            return Err(unknown(*stranger)
                .action(Action::GiveUp)
                .help("list the chunkservers with `gabion admin server list`"));
        }
        let servers: Vec<_> = if asked.is_empty() {
            serving.keys().copied().collect()
        } else {
            asked
        };
        let scrubs = &self.memory.servers.scrubs;
        let mut reports = scrubs.reported.subscribe();
        scrubs.want(&servers, request, epoch.term);
        let has_begun = |server: &ServerId| scrubs.has_begun(*server, request);
        let fleet = self.fleet_now();
        let is_alive =
            |server: &&ServerId| fleet.fleet.health(**server, serving[*server].incarnation, fleet.now) == Health::Alive;
        let alive: Vec<_> = servers.iter().filter(is_alive).copied().collect();
        let all_begin = async {
            while !alive.iter().all(has_begun) {
                // The sender lives in self, so waiting cannot fail.
                let _ = reports.changed().await;
            }
        };
        // After the timeout, the answer names the servers that have not begun.
        let _ = tokio::time::timeout(BEGIN_MAX, all_begin).await;
        let (begun, waiting) = servers.into_iter().partition(has_begun);
        Ok(Response::ScrubStarted { begun, waiting })
    }

    /// Returns the progress of every chunkserver's scrub.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn scrub_status(&self) -> Result<Response, WireError> {
        let epoch = self.leading()?;
        let (serving, now) = (self.serving().await?.into_iter(), monotonic());
        let shown = serving.map(|(server, row)| self.memory.servers.scrubs.shown(server, row.name, epoch.term, now));
        Ok(Response::ScrubStatus(shown.collect()))
    }
}
