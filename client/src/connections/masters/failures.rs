//! Tells the leader about reads and writes that keep failing on the chunkservers, so that the cluster's health shows them.

use std::time::{Duration, Instant};

use gabion_protocol::messages::master::{Call, FailureReport};

use super::Masters;
use super::in_doubt::InDoubt;

/// An operation that is still being retried is reported once it has stalled for this long, and then again at this interval.
const STALL: Duration = Duration::from_secs(10);
/// The shortest time between two reports. The chunks of one transfer usually fail together.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time by which a report delays its operation.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Masters {
    /// Reports an operation that is about to fail. The caller waits for the report, because its program may exit after the error.
    pub(crate) async fn report_failure(&self, report: FailureReport) {
        self.report_after(PAUSE, report).await;
    }

    /// Reports an operation that is still being retried, if it has been `stalled` for long enough.
    pub(crate) async fn report_stall(&self, stalled: Duration, report: FailureReport) {
        if stalled >= STALL {
            self.report_after(STALL, report).await;
        }
    }

    async fn report_after(&self, pause: Duration, report: FailureReport) {
        match &mut *self.last_report.lock() {
            Some(last) if last.elapsed() < pause => return,
            last => *last = Some(Instant::now()),
        }
        let asking = self.ask_within(Call::ReportFailure(report), TIMEOUT, InDoubt::default());
        if let Err(error) = asking.await {
            tracing::debug!(%error, "cannot report a failed read or write to the masters");
        }
    }
}
