//! What a master counts for its metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::messages::master::{Call, ChunkserverCall};
use gabion_status::metrics::{Durations, Failures};

/// The counts since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Number of clients' commands, also of those that came in one request.
    pub(crate) command_count: AtomicU64,
    pub(crate) commands: Durations,
    queries: Durations,
    heartbeats: Durations,
    /// These are kept apart, because most of them wait on purpose.
    locks: Durations,
    others: Durations,
    pub(crate) failures: Failures,
    /// Number of terms in which this master learned of a leader.
    pub(crate) leader_changes: AtomicU64,
}

impl Counters {
    /// Counts the commands of `call`, and returns the histogram in which its duration counts.
    pub(crate) fn count(&self, call: &Call) -> &Durations {
        let commands = match call {
            Call::Command(_) | Call::Commands(_) => call.commands().len(),
            Call::Chunkserver(ChunkserverCall::Append(batch)) => batch.records.len(),
            Call::Query { .. } => return &self.queries,
            Call::Chunkserver(ChunkserverCall::Beat(_)) => return &self.heartbeats,
            Call::Locks(_) | Call::Watch { .. } | Call::Leases(_) | Call::Poll(_) => return &self.locks,
            _ => return &self.others,
        };
        self.command_count.fetch_add(commands as u64, Ordering::Relaxed);
        &self.commands
    }

    /// Returns the histograms with their values of the label `operation`.
    pub(crate) fn operations(&self) -> [(&'static str, &Durations); 5] {
        [
            ("command", &self.commands),
            ("query", &self.queries),
            ("heartbeat", &self.heartbeats),
            ("lock", &self.locks),
            ("other", &self.others),
        ]
    }
}
