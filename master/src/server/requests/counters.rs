//! What a master counts for its metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::messages::master::Request;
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
    /// Counts the commands of `request`, and returns the histogram in which its duration counts.
    pub(crate) fn count(&self, request: &Request) -> &Durations {
        let commands = match request {
            Request::Append(batch) => batch.records.len(),
            other => other.ops().count(),
        };
        self.command_count.fetch_add(commands as u64, Ordering::Relaxed);
        match request {
            Request::Command { .. }
            | Request::CommandFor { .. }
            | Request::Commands(_)
            | Request::CommandsFor(_)
            | Request::CommandWithoutSymlinks(_)
            | Request::CommandsWithoutSymlinks(_)
            | Request::Append(_) => &self.commands,
            Request::Query { .. } | Request::QueryWithOptions { .. } => &self.queries,
            Request::Beat(_) => &self.heartbeats,
            Request::Locks(_) | Request::Watch { .. } => &self.locks,
            _ => &self.others,
        }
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
