//! What a leader knows about new stripes, besides their rows.

use std::collections::VecDeque;
use std::time::Duration;

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::limits::FINDING_DETAILS_MAX;
use parking_lot::Mutex;
use tokio::sync::Notify;

use gabion_plan::compaction::ReplicaResult;
use gabion_plan::erasure::progress::Reports;

/// How long a failed check is reported as a finding.
const REJECTION_SHOWN: Duration = Duration::from_secs(3600);

/// What a leader keeps in memory of erasure coding, and the signal that starts a round.
#[derive(Debug, Default)]
pub(crate) struct Encodings {
    pub(crate) reports: Mutex<Reports>,
    /// The latest stripes that failed their checks, each with the monotonic time.
    rejections: Mutex<VecDeque<(Duration, String)>>,
    pub(crate) wake: Notify,
}

impl Encodings {
    /// Records the result of building `shard`. The first result stands, because the check may already have been ordered with it.
    pub(crate) fn record_shard(&self, shard: ChunkId, server: ServerId, result: ReplicaResult) {
        self.reports.lock().built.entry((shard, server)).or_insert(result);
        self.wake.notify_one();
    }

    /// Records the result of checking the stripe that begins with `shard`.
    pub(crate) fn record_check(&self, shard: ChunkId, server: ServerId, failure: Option<String>) {
        self.reports.lock().checked.entry((shard, server)).or_insert(failure);
        self.wake.notify_one();
    }

    /// Records that a stripe has failed its check.
    pub(crate) fn reject(&self, description: String, now: Duration) {
        let mut rejections = self.rejections.lock();
        rejections.push_front((now, description));
        rejections.truncate(FINDING_DETAILS_MAX);
    }

    /// Describes the checks that have failed recently, the latest first.
    pub(crate) fn rejections(&self, now: Duration) -> Vec<String> {
        let rejections = self.rejections.lock();
        let recent = rejections.iter().filter(|(at, _)| now < *at + REJECTION_SHOWN);
        recent.map(|(_, description)| description.clone()).collect()
    }
}
