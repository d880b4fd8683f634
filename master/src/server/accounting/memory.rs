//! The last breakdowns of the space in use, and the counts that replace them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::FsPath;
use gabion_protocol::messages::master::TreeSpace;
use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::server::scan_pacer::{ScanPacer, ScanState};

/// The longest wait of a request for a count.
const WAIT: Duration = Duration::from_secs(1);

/// The most trees whose breakdowns are kept when no count is in progress.
const TREES_MAX: usize = 64;

/// The breakdowns of the trees that operators have asked about.
#[derive(Debug, Default)]
pub(crate) struct TreeBreakdowns(Mutex<BTreeMap<String, Arc<Breakdowns<TreeSpace>>>>);

impl TreeBreakdowns {
    pub(super) fn of(&self, path: &FsPath) -> Arc<Breakdowns<TreeSpace>> {
        let mut trees = self.0.lock();
        if trees.len() >= TREES_MAX && !trees.contains_key(path.as_str()) {
            trees.retain(|_, tree| Arc::strong_count(tree) > 1);
        }
        Arc::clone(trees.entry(path.to_string()).or_default())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Breakdowns<T> {
    pacer: Mutex<ScanPacer>,
    last: watch::Sender<Option<T>>,
}

impl<T: Clone + Send + Sync + 'static> Breakdowns<T> {
    /// Returns the last breakdown while no count can begin. An operator's client asks again at once, so its answer is delayed.
    pub(super) async fn postpone(&self, is_monitoring: bool) -> Option<T> {
        if !is_monitoring {
            tokio::time::sleep(WAIT).await;
        }
        self.last.borrow().clone()
    }

    /// Returns the last breakdown, and whether a count is in progress. If the breakdown is old, this runs `count` on another thread,
    /// and waits for it briefly. A slow count is repeated less often for monitoring than for an operator.
    pub(super) async fn get(
        self: &Arc<Self>,
        is_monitoring: bool,
        count: impl FnOnce() -> Option<T> + Send + 'static,
    ) -> (Option<T>, bool) {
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
                this.last.send_modify(|last| *last = counted.or_else(|| last.take()));
            });
        }
        let wait = if is_slow && is_monitoring { Duration::ZERO } else { WAIT };
        let is_counting = state != ScanState::Fresh && tokio::time::timeout(wait, last.changed()).await.is_err();
        (last.borrow().clone(), is_counting)
    }
}
