//! Which chunkservers are alive and how loaded they are: soft state from heartbeats, which is never logged.
//!
//! Every master receives heartbeats; only the leader acts on them. [`view`] is the pure core, to which the time is
//! passed as `now`. [`FleetMonitor`] is the same behind a lock, with a signal for tasks that wait for a server that can
//! take a replica.
//!
//! Invariants: a heartbeat counts only for the directory (incarnation) that is registered; a new leader calls no server
//! suspect or lost before a full timeout of its own leadership, unless more than half of the masters prove its silence
//! ([`merged_heartbeats`]); a server without a heartbeat within the suspect timeout gets no new writes, whichever
//! master leads.

pub mod merged_heartbeats;
mod server_map;
pub mod view;

use std::time::Duration;

use gabion_protocol::ids::{Incarnation, ServerId};
use gabion_protocol::messages::master::Load;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

pub use merged_heartbeats::HeartbeatView;
pub use view::{FleetView, LivenessTimeouts, ServerHeartbeats};

/// A [`FleetView`] behind a lock, with a signal for each change that may let a waiting placement succeed.
#[derive(Debug)]
pub struct FleetMonitor {
    view: Mutex<FleetView>,
    better: watch::Sender<u64>,
}

impl FleetMonitor {
    /// Creates a monitor that knows no servers.
    #[must_use]
    pub fn new(periods: LivenessTimeouts) -> Self {
        Self {
            view: Mutex::new(FleetView::new(periods)),
            better: watch::Sender::new(0),
        }
    }

    /// Locks the view. Heartbeats and timeouts go through this monitor's own methods, which also wake waiting placements.
    pub fn lock(&self) -> MutexGuard<'_, FleetView> {
        self.view.lock()
    }

    /// Calls `look` with the current view, and returns its result.
    pub fn read<T>(&self, look: impl FnOnce(&FleetView) -> T) -> T {
        look(&self.view.lock())
    }

    /// Changes the timeouts after which a silent server is suspect and lost.
    pub fn set_timeouts(&self, periods: LivenessTimeouts) {
        self.view.lock().set_timeouts(periods);
        self.announce();
    }

    /// Records a heartbeat of `server`, with its load, received at `now`.
    pub fn record_heartbeat(&self, server: ServerId, incarnation: Incarnation, load: Load, now: Duration) {
        if self.view.lock().record_heartbeat(server, incarnation, load, now) {
            self.announce();
        }
    }

    /// Wakes tasks that wait for servers, for a reason that heartbeats do not show, such as a registration.
    pub fn announce(&self) {
        self.better.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Subscribes to a counter that changes whenever waiting placements should be tried again.
    #[must_use]
    pub fn capacity_changes(&self) -> watch::Receiver<u64> {
        self.better.subscribe()
    }
}
