//! What the leader remembers about storage classes. Each term begins without any of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::StorageClass;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{ClassReport, StorageAnswer};

use gabion_plan::classes::sweep::Outcome;
use gabion_plan::classes::view::{ClassView, ServerClasses};

/// A chunkserver's classes are forgotten when it has not reported them for this long.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);
/// The moves in one answer. A chunkserver finishes them even if a policy changes meanwhile.
const MOVES_PAGE: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Classes {
    /// What each chunkserver has reported, and when.
    reports: BTreeMap<ServerId, (ServerClasses, Duration)>,
    view: Arc<ClassView>,
    pub(super) outcome: Outcome,
    pub(super) has_policies: bool,
}

impl Classes {
    /// Returns the view as of the last [`Self::refresh`].
    pub(crate) fn view(&self) -> Arc<ClassView> {
        Arc::clone(&self.view)
    }

    /// Returns the bytes of the replicas for which their class has no room.
    pub(crate) fn stuck_bytes(&self) -> u64 {
        self.outcome.stuck_bytes
    }

    /// Updates the view of a cluster whose chunks have `chunk_bytes`.
    pub(super) fn refresh(&mut self, chunk_bytes: u64, now: Duration) {
        self.reports.retain(|_, (_, at)| now < *at + REPORT_LIFETIME);
        let servers = self.reports.iter().map(|(id, (server, _))| (*id, server.clone()));
        let wanted_on_ssd = Arc::clone(&self.outcome.wanted_on_ssd);
        self.view = Arc::new(ClassView::new(servers.collect(), wanted_on_ssd, chunk_bytes));
    }

    /// Records a report, and returns its answer.
    pub(super) fn record(&mut self, report: ClassReport, now: Duration) -> StorageAnswer {
        let (server, at) = self.reports.entry(report.server).or_default();
        (server.space, *at) = (report.space, now);
        if let Some(page) = report.page {
            server.add_page(page);
        }
        StorageAnswer::Reported {
            is_mixed: report.space.is_mixed() || self.view.space().is_mixed(),
            has_policies: self.has_policies,
            needs_listing: server.needs_listing(),
        }
    }

    /// Records where `server` has `placed` some replicas, and returns its next moves. If the answer is lost, the next pass finds
    /// them again.
    pub(super) fn next_moves(&mut self, server: ServerId, placed: &[(ChunkId, StorageClass)]) -> StorageAnswer {
        if let Some((reported, _)) = self.reports.get_mut(&server) {
            placed.iter().for_each(|(chunk, class)| reported.record(*chunk, *class));
        }
        let queue = self.outcome.local.entry(server).or_default();
        let chunks = std::iter::from_fn(|| queue.pop_first()).take(MOVES_PAGE);
        StorageAnswer::Moves(chunks.map(|chunk| (chunk, self.view.wanted(chunk))).collect())
    }
}
