//! What a chunkserver counts for its metrics, since the start of the process.

use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Instant;

use gabion_protocol::WireError;
use gabion_status::metrics::{Durations, Failures};

/// A kind of request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation {
    Read,
    /// The opening of a write stream. How long the stream then lasts is up to its writer.
    OpenWrite,
    /// Whole small chunks, or records.
    SmallWrite,
    Other,
}

/// The counts of requests.
#[derive(Debug, Default)]
pub(crate) struct RequestCounters {
    durations: [Durations; 4],
    pub(crate) failures: Failures,
    /// The write streams that are open now.
    pub(crate) streams: AtomicU32,
    /// Bytes read for clients.
    pub(crate) client_bytes: AtomicU64,
    /// Bytes read for chunkservers that create replicas.
    pub(crate) replication_bytes: AtomicU64,
    /// When a leader last answered a heartbeat, in seconds since 1970.
    pub(crate) heartbeat_seconds: AtomicU64,
}

impl RequestCounters {
    /// Counts a request that took from `began` until now.
    pub(crate) fn record<T>(&self, operation: Operation, began: Instant, answer: &Result<T, WireError>) {
        self.durations[operation as usize].record(began.elapsed());
        if let Err(error) = answer {
            self.failures.record(error.code);
        }
    }

    /// Returns the histograms with their values of the label `operation`.
    pub(crate) fn operations(&self) -> [(&'static str, &Durations); 4] {
        [
            ("read", Operation::Read),
            ("open_write", Operation::OpenWrite),
            ("small_write", Operation::SmallWrite),
            ("other", Operation::Other),
        ]
        .map(|(label, operation)| (label, &self.durations[operation as usize]))
    }
}

/// The counts of one disk.
#[derive(Debug, Default)]
pub(crate) struct DiskCounters {
    /// Bytes of the replicas that were sealed on it.
    pub(crate) written_bytes: AtomicU64,
    /// Number of failed writes and syncs, and of failures of its index.
    pub(crate) errors: AtomicU64,
    /// How long changes of its index waited until they were durable.
    pub(crate) commits: Durations,
}
