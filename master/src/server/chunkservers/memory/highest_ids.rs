//! The highest ids that chunkservers know, by which masters that lost their newest state are recognised.

use gabion_protocol::ids::{ChunkId, ReplicaNumber};
use gabion_protocol::messages::master::InventoryReport;
use parking_lot::Mutex;

/// The highest ids that chunkservers have reported to this master.
#[derive(Debug, Default)]
pub(crate) struct HighestIds(pub(crate) Mutex<ReportedIds>);

/// The highest chunk id and replica number that any chunkserver has reported.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReportedIds {
    pub(crate) highest: Option<ChunkId>,
    pub(crate) number: ReplicaNumber,
    /// The ids that were last found to be below the counters, which only grow, or for which
    /// [`gabion_state::Command::AdvanceIdCounters`] was logged. The rows do not accept ids that are too far above their own, and the
    /// same report is not logged twice.
    pub(crate) checked: Option<(Option<ChunkId>, ReplicaNumber)>,
}

impl HighestIds {
    /// Takes the highest ids of `report` into account.
    pub(crate) fn record_report(&self, report: &InventoryReport) {
        let mut ids = self.0.lock();
        ids.highest = ids.highest.max(report.highest);
        ids.number = ids.number.max(report.highest_number);
    }
}
