//! The chunkservers' scrubs: what they reported, and the passes that operators want.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::{ScrubProgress, ScrubReport, ServerScrub};
use parking_lot::Mutex;
use tokio::sync::watch;

/// What this master has learned of the servers' scrubs. It is kept in memory only.
#[derive(Debug, Default)]
pub(crate) struct Scrubs {
    servers: Mutex<BTreeMap<ServerId, Known>>,
    pub(crate) reported: watch::Sender<()>,
}

/// The scrub of one chunkserver.
#[derive(Debug, Default)]
struct Known {
    /// The monotonic time of the last report, the last request that the server has carried out, and its progress.
    last_report: Option<(Duration, u64, ScrubProgress)>,
    /// An operator's request that the server has not carried out yet, and the term of the leader that received it: a leader does
    /// not repeat the requests of another one.
    wanted: Option<(u64, u64)>,
}

impl Scrubs {
    /// Records `report`. Returns the request for which the server has to begin a pass, if there is one.
    pub(crate) fn take(&self, report: &ScrubReport, term: u64, now: Duration) -> Option<u64> {
        let mut servers = self.servers.lock();
        let known = servers.entry(report.server).or_default();
        known.last_report = Some((now, report.last_request_done, report.progress));
        let open = |(request, asked): &(u64, u64)| *asked == term && *request != report.last_request_done;
        known.wanted = known.wanted.filter(open);
        let start = known.wanted.map(|(request, _)| request);
        drop(servers);
        self.reported.send_replace(());
        start
    }

    /// Notes that `servers` have to begin a pass for `request`, which the leader of `term` received.
    pub(crate) fn want(&self, servers: &[ServerId], request: u64, term: u64) {
        let mut known = self.servers.lock();
        for server in servers {
            let known = known.entry(*server).or_default();
            if known.last_report.is_none_or(|(_, obeyed, _)| obeyed != request) {
                known.wanted = Some((request, term));
            }
        }
    }

    /// Returns whether `server` has begun a pass for `request`.
    pub(crate) fn has_begun(&self, server: ServerId, request: u64) -> bool {
        let servers = self.servers.lock();
        let report = servers.get(&server).and_then(|known| known.last_report);
        report.is_some_and(|(_, obeyed, _)| obeyed == request)
    }

    /// Returns the scrub of `server` as operators see it.
    pub(crate) fn shown(&self, server: ServerId, name: String, term: u64, now: Duration) -> ServerScrub {
        let servers = self.servers.lock();
        let known = servers.get(&server);
        let report = known.and_then(|known| known.last_report);
        ServerScrub {
            server,
            name,
            waiting: known.is_some_and(|known| known.wanted.is_some_and(|(_, asked)| asked == term)),
            age_ms: report.map(|(at, ..)| Span(now.saturating_sub(at)).millis()),
            progress: report.map(|(.., progress)| progress).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ids::Incarnation;

    use super::*;

    fn report(obeyed: u64) -> ScrubReport {
        ScrubReport {
            server: ServerId(1),
            incarnation: Incarnation([1; 16]),
            last_request_done: obeyed,
            progress: ScrubProgress::default(),
        }
    }

    #[test]
    fn a_request_is_repeated_until_it_is_obeyed_and_by_the_leader_who_was_asked() {
        let scrubs = Scrubs::default();
        let now = Duration::from_secs(1);
        assert_eq!(scrubs.take(&report(0), 4, now), None);
        scrubs.want(&[ServerId(1)], 9, 4);
        assert_eq!(scrubs.take(&report(0), 4, now), Some(9));
        assert_eq!(scrubs.take(&report(0), 4, now), Some(9), "the answer may be lost");
        assert!(!scrubs.has_begun(ServerId(1), 9));
        assert!(scrubs.shown(ServerId(1), "c1".into(), 4, now).waiting);
        assert_eq!(scrubs.take(&report(9), 4, now), None);
        assert!(scrubs.has_begun(ServerId(1), 9));
        assert!(!scrubs.shown(ServerId(1), "c1".into(), 4, now).waiting);
        scrubs.want(&[ServerId(1)], 9, 4);
        assert_eq!(scrubs.take(&report(9), 4, now), None, "asked again for the same");
        scrubs.want(&[ServerId(1)], 10, 4);
        assert_eq!(scrubs.take(&report(9), 6, now), None, "of an earlier term");
        assert_eq!(scrubs.take(&report(9), 4, now), None, "and forgotten with it");
    }
}
