//! The states on which dry runs of removals work. All steps of a dry run must see the same rows, because extents that move into the
//! history between two steps would be missed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::process::monotonic;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use gabion_raft::store::state_db::View;

/// A view keeps old rows on the disk, so it is dropped when no step has used it for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The views by their revisions, each with the time of its last use.
#[derive(Debug, Default)]
pub(crate) struct HeldViews(Mutex<BTreeMap<u64, (Arc<View>, Duration)>>);

impl HeldViews {
    /// Holds `view`, which shows `revision`, until it is idle or the master is `stopping`.
    pub(super) fn hold(self: &Arc<Self>, revision: u64, view: View, stopping: CancellationToken) {
        if self.0.lock().insert(revision, (Arc::new(view), monotonic())).is_some() {
            return;
        }
        let this = Arc::clone(self);
        tokio::spawn(async move {
            loop {
                let is_stopping = stopping
                    .run_until_cancelled(tokio::time::sleep(IDLE_MAX))
                    .await
                    .is_none();
                let mut views = this.0.lock();
                if is_stopping
                    || views
                        .get(&revision)
                        .is_none_or(|(_, used)| *used + IDLE_MAX <= monotonic())
                {
                    views.remove(&revision);
                    return;
                }
            }
        });
    }

    /// Returns the view of `revision`, if it is held.
    pub(super) fn get(&self, revision: u64) -> Option<Arc<View>> {
        let mut views = self.0.lock();
        let (view, used) = views.get_mut(&revision)?;
        *used = monotonic();
        Some(Arc::clone(view))
    }
}
