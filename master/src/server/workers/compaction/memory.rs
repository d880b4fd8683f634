//! What chunkservers reported of the large chunks that compaction has them build.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{ChunkId, ReplicaNumber};
use parking_lot::Mutex;
use tokio::sync::Notify;

use gabion_plan::compaction::ReplicaResult;

/// What a leader keeps in memory of compactions, and the signal that starts a round.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    pub(crate) reports: Mutex<CompactionReports>,
    pub(crate) wake: Notify,
}

/// The results that chunkservers have reported.
#[derive(Debug, Default)]
pub(crate) struct CompactionReports {
    /// What chunkservers reported of their replicas of large chunks.
    pub(crate) results: BTreeMap<(ChunkId, ReplicaNumber), ReplicaResult>,
    /// Compactions completed since this master leads.
    pub(crate) done: u64,
}

impl Compactions {
    /// Returns the replicas of which a result was reported.
    pub(crate) fn reported(&self) -> BTreeSet<(ChunkId, ReplicaNumber)> {
        self.reports.lock().results.keys().copied().collect()
    }

    /// Records the result of a chunkserver that was to make the replica `number` of the large chunk `chunk`, and starts a round.
    pub(crate) fn record(&self, chunk: ChunkId, number: ReplicaNumber, result: ReplicaResult) {
        self.reports.lock().results.insert((chunk, number), result);
        self.wake.notify_one();
    }
}
