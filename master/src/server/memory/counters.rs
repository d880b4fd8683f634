//! What a master counts for its metrics.

use std::sync::atomic::AtomicU64;

use gabion_protocol::messages::master::Request;
use gabion_status::metrics::{Durations, Failures};

/// The counts since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    commands: Durations,
    queries: Durations,
    heartbeats: Durations,
    others: Durations,
    pub(crate) failures: Failures,
    /// Number of terms in which this master learned of a leader.
    pub(crate) leader_changes: AtomicU64,
}

impl Counters {
    /// Returns the histogram in which `request` counts.
    pub(crate) fn durations_of(&self, request: &Request) -> &Durations {
        match request {
            Request::Command { .. } | Request::Commands(_) | Request::Append(_) => &self.commands,
            Request::Query { .. } | Request::QueryWithOptions { .. } => &self.queries,
            Request::Beat(_) => &self.heartbeats,
            _ => &self.others,
        }
    }

    /// Returns the histograms with their values of the label `operation`.
    pub(crate) fn operations(&self) -> [(&'static str, &Durations); 4] {
        [
            ("command", &self.commands),
            ("query", &self.queries),
            ("heartbeat", &self.heartbeats),
            ("other", &self.others),
        ]
    }
}
