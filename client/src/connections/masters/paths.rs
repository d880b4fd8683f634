//! Tests this client's broken network paths, and reports its bad ones to the leader.

use std::sync::Weak;
use std::time::Duration;

use gabion_protocol::messages::master::{Call, Response};
use gabion_protocol::paths::{Fault, Observation, PathMonitor, Remote};

use super::Masters;
use super::in_doubt::InDoubt;

/// The longest time by which a report delays the end of a program.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two checks of the paths to the masters.
const MASTERS_PERIOD: Duration = Duration::from_secs(1);

impl Masters {
    /// Watches `paths` for as long as the client lives.
    pub(crate) async fn watch_paths(weak: Weak<Self>, paths: PathMonitor) {
        let paths = &paths;
        let access = |server| {
            let weak = Weak::clone(&weak);
            async move {
                let masters = weak.upgrade()?;
                match masters
                    .ask_within(Call::Access { server }, TIMEOUT, InDoubt::default())
                    .await
                {
                    Ok(Response::Access(access)) => Some((access, masters.dialer().clone())),
                    _ => None,
                }
            }
        };
        let report = || async {
            if let Some(masters) = weak.upgrade() {
                masters.report_paths(paths, paths.news()).await;
            }
        };
        // Tests of paths that are only slow would use up a client's narrow link.
        let monitoring = paths.run(Fault::Broken, access, report);
        let checking_masters = async {
            loop {
                tokio::time::sleep(MASTERS_PERIOD).await;
                let Some(masters) = weak.upgrade() else { return };
                masters.record_cut_off_masters(paths);
            }
        };
        tokio::select! {
            () = monitoring => {}
            () = checking_masters => {}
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
            Err(error) => tracing::debug!(%error, "cannot report network paths"),
            Ok(_) => paths.delivered(&news),
        }
    }
}
