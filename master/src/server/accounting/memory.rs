//! The last breakdown of the space in use, and the count that replaces it.

use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::messages::master::SpaceBreakdown;
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::server::scan_pacer::{ScanPacer, ScanState};

/// The longest wait of a request for a count.
const WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Breakdowns {
    pacer: Mutex<ScanPacer>,
    last: watch::Sender<Option<SpaceBreakdown>>,
}

impl Breakdowns {
    /// Returns the last breakdown while no count can begin. An operator's client asks again at once, so its answer is delayed.
    pub(super) async fn postpone(&self, is_monitoring: bool) -> Option<SpaceBreakdown> {
        if !is_monitoring {
            tokio::time::sleep(WAIT).await;
        }
        *self.last.borrow()
    }

    /// Returns the last breakdown, and whether a count is in progress. If the breakdown is old, this runs `count` on another thread,
    /// and waits for it briefly. A slow count is repeated less often for monitoring than for an operator.
    pub(super) async fn get(
        self: &Arc<Self>,
        is_monitoring: bool,
        count: impl FnOnce() -> Option<SpaceBreakdown> + Send + 'static,
    ) -> (Option<SpaceBreakdown>, bool) {
        let mut last = self.last.subscribe();
        let (state, is_slow) = {
            let mut pacer = self.pacer.lock();
            pacer.set_untroubled(is_monitoring);
            (pacer.begin(monotonic()), pacer.last_duration() > WAIT)
        };
        if state == ScanState::Due {
            let this = Arc::clone(self);
            tokio::task::spawn_blocking(move || {
                let (began, counted) = (monotonic(), count());
                // The lock keeps a request from taking the former result for the new one.
                let mut pacer = this.pacer.lock();
                pacer.end(began, monotonic());
                this.last.send_modify(|last| *last = counted.or(*last));
            });
        }
        let wait = if is_slow && is_monitoring { Duration::ZERO } else { WAIT };
        let is_counting = state != ScanState::Fresh && tokio::time::timeout(wait, last.changed()).await.is_err();
        (*last.borrow(), is_counting)
    }
}
