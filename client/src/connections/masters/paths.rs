//! Tests this client's broken network paths, and reports its bad ones to the leader.

use std::sync::{Arc, Weak};
use std::time::Duration;

use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::paths::{Fault, Observation, PathMonitor, Remote};
use tokio::task::JoinSet;

use super::Masters;
use super::in_doubt::InDoubt;

/// The longest time by which a report delays the end of a program.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two rounds while no data connection is open. The paths to the masters can still break.
const IDLE_ROUND: Duration = Duration::from_secs(10);

impl Masters {
    /// Runs the rounds of `paths` for as long as the client lives.
    pub(crate) async fn watch_paths(weak: Weak<Self>, paths: PathMonitor) {
        let mut tests = JoinSet::new();
        loop {
            let _ = tokio::time::timeout(IDLE_ROUND, paths.next_round()).await;
            let Some(masters) = weak.upgrade() else { return };
            while tests.try_join_next().is_some() {}
            // Tests of paths that are only slow would use up a client's narrow link.
            for server in paths.begin_tests(Fault::Broken) {
                let (masters, paths) = (Arc::clone(&masters), paths.clone());
                tests.spawn(async move {
                    let asking = masters.ask_within(Call::Access { server }, TIMEOUT, InDoubt::default());
                    if let Ok(Response::Access(access)) = asking.await {
                        paths.test(&access, masters.dialer()).await;
                    }
                });
            }
            masters.record_cut_off_masters(&paths);
            masters.report_paths(&paths, paths.news()).await;
        }
    }

    /// Keeps reporting the masters whose paths are broken. Unless such a master leads, no request would meet the fault again.
    fn record_cut_off_masters(&self, paths: &PathMonitor) {
        let fleet = self.fleet.lock();
        for member in fleet.unconnected_members() {
            if member.link.retest_if_broken(&self.dialer) {
                paths.record(Remote::Master(member.address().to_owned()), Fault::Broken);
            }
        }
    }

    /// Reports what a program has observed since the last round. A distant client is spared that round trip.
    pub(crate) async fn flush_paths(&self, paths: &PathMonitor) {
        paths.sample();
        let mut news = paths.news();
        news.retain(|observation| observation.fault != Some(Fault::Distant));
        self.report_paths(paths, news).await;
    }

    async fn report_paths(&self, paths: &PathMonitor, news: Vec<Observation>) {
        if news.is_empty() {
            return;
        }
        match self
            .ask_within(Call::ReportPaths(news.clone()), TIMEOUT, InDoubt::default())
            .await
        {
            // A leader of an older release takes no reports.
            Err(error) if error.code != ErrorCode::Protocol => tracing::debug!(%error, "cannot report network paths"),
            _ => paths.delivered(&news),
        }
    }
}
