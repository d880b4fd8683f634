//! Records the reads and writes that fail through no fault of their clients, for the health checks.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{Call, Direction, FailureReport, Response};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

/// Returns whether `call` reads or changes files, if it does either.
pub(super) fn direction(call: &Call) -> Option<Direction> {
    match call {
        Call::Command(_) | Call::Commands(_) => Some(Direction::Write),
        Call::Query { .. } => Some(Direction::Read),
        _ => None,
    }
}

impl Master {
    /// Records a client's report of an operation that has failed on the chunkservers.
    ///
    /// # Errors
    /// If the client's key may read nothing; or a redirect to the leader.
    pub(super) async fn failure_report(&self, asker: &Identity, report: FailureReport) -> Result<Response, WireError> {
        self.leading()?;
        self.check_any_grant(asker, "cannot report a failure").await?;
        self.record_failure(asker, report);
        Ok(Response::Done)
    }

    /// Records that this master has answered a request with `error`, if that means that the masters have failed. Other errors
    /// are the client's own, or make it retry, or have a health check of their own.
    pub(super) fn note_failed_request(&self, asker: &Identity, direction: Direction, error: &WireError) {
        if matches!(
            error.code,
            ErrorCode::Internal | ErrorCode::DiskFailed | ErrorCode::Timeout
        ) {
            self.record_error(asker, direction, error);
        }
    }

    /// Records that no chunkservers were found for a chunk with so many `replicas`.
    pub(super) fn note_failed_placement(&self, asker: &Identity, replicas: u8, error: &WireError) {
        // A cluster that stores single replicas need not have a second chunkserver.
        let asks_too_much = replicas > 1 && self.settings().cluster.replicas == 1;
        if error.code == ErrorCode::NoSpace || (error.code == ErrorCode::TooFewServers && !asks_too_much) {
            self.record_error(asker, Direction::Write, error);
        }
    }

    fn record_error(&self, asker: &Identity, direction: Direction, error: &WireError) {
        let report = FailureReport {
            direction,
            code: error.code,
            servers: Vec::new(),
        };
        self.record_failure(asker, report);
    }

    fn record_failure(&self, asker: &Identity, report: FailureReport) {
        let mut failures = self.memory.health.failures.lock();
        failures.record(asker.name_and_root().0, report, monotonic());
    }
}
