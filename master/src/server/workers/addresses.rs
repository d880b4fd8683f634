//! The leader records the new addresses of masters that have moved, and logs why it does not record an address.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::process::monotonic;

use super::worker::{Pace, Round, Worker};
use crate::server::shared::Master;
use gabion_raft::AddressReport;

/// Interval at which the masters' reports are compared with the membership. That needs no message.
const PERIOD: Duration = Duration::from_millis(250);
/// Longest pause before a refused address is probed again. The first pause is [`PERIOD`], and each one is twice as long.
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// A report with an address that was not recorded.
struct Refused {
    report: AddressReport,
    reasons: Vec<String>,
    pause: Duration,
    probed_at: Duration,
}

/// Keeps the membership's addresses up to date.
#[derive(Default)]
pub(super) struct AddressRecorder {
    /// The last report that was probed, by master.
    refused: BTreeMap<u64, Refused>,
}

impl Worker for AddressRecorder {
    const NAME: &str = "master addresses";
    const PACE: Pace = Pace::Every(PERIOD);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        for report in master.raft.address_reports() {
            let last = self.refused.get(&report.id).filter(|last| last.report == report);
            if last.is_some_and(|last| monotonic() < last.probed_at + last.pause) {
                continue;
            }
            let reasons = update(master, &report).await;
            if last.is_none_or(|last| last.reasons != reasons) {
                reasons.iter().for_each(|reason| tracing::warn!("{reason}"));
            }
            let next = Refused {
                pause: last.map_or(PERIOD, |last| PAUSE_MAX.min(last.pause * 2)),
                probed_at: monotonic(),
                report,
                reasons,
            };
            self.refused.insert(next.report.id, next);
        }
        Ok(())
    }
}

/// Records the addresses in `report` that pass their probes, and returns the reasons why others were refused.
async fn update(master: &Master, report: &AddressReport) -> Vec<String> {
    let (node, refusals) = master.raft.verify_addresses(report).await;
    if node != report.recorded {
        let text = format!("m{} moved from ({}) to ({node})", report.id, report.recorded);
        match master.raft.record_addresses(report, node).await {
            Ok(()) => {
                tracing::info!("{text}");
                master.log_note("MASTER_MOVED", &text, None).await;
            }
            Err(error) => tracing::info!(id = report.id, %error, "cannot record a master's new addresses yet"),
        }
    }
    refusals
}
