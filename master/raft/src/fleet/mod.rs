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

use std::collections::BTreeSet;
use std::time::Duration;

use gabion_protocol::ids::{Incarnation, ServerId};
use gabion_protocol::messages::master::Load;
use parking_lot::Mutex;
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

    /// Records that `server` is still waiting for this master's answer at `now`.
    pub fn record_waiting(&self, server: ServerId, incarnation: Incarnation, now: Duration) {
        self.view.lock().record_waiting(server, incarnation, now);
    }

    /// Records that a process of `server` has registered: a new server session begins.
    pub fn restarted(&self, server: ServerId, now: Duration) {
        self.view.lock().restarted(server, now);
    }

    /// Records that `server` has registered for the first time.
    pub fn joined(&self, server: ServerId, now: Duration) {
        self.view.lock().joined(server, now);
    }

    /// Records which servers are registered at `now`.
    pub fn set_registered(&self, servers: &[ServerId], now: Duration) {
        self.view.lock().set_registered(servers, now);
    }

    /// Replaces the set of servers whose advertised addresses cannot be connected to.
    pub fn set_unreachable(&self, servers: BTreeSet<ServerId>) {
        self.view.lock().set_unreachable(servers);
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

    /// Records that this master leads from `now` on.
    pub fn lead(&self, now: Duration) {
        self.view.lock().lead(now);
    }

    /// Records that this master runs at `now`; called several times a second. Returns how long the process was paused,
    /// if it was.
    pub fn awake(&self, now: Duration) -> Option<Duration> {
        self.view.lock().detect_pause(now)
    }

    /// Returns when this master last received heartbeats, for another master.
    #[must_use]
    pub fn heartbeat_view(&self, now: Duration) -> HeartbeatView {
        self.view.lock().heartbeat_view(now)
    }

    /// Merges the heartbeats that other masters have received; `voters` is the number of all voters. Returns whether
    /// they prove how long servers have been silent.
    pub fn merge_peer_views(&self, others: Vec<HeartbeatView>, voters: usize, now: Duration) -> bool {
        self.view.lock().merge_peer_views(others, voters, now)
    }

    /// Calls `look` with the current view, and returns its result.
    pub fn read<T>(&self, look: impl FnOnce(&FleetView) -> T) -> T {
        look(&self.view.lock())
    }

    /// Records that a chunk was placed on these servers: their load is higher than their last heartbeats reported.
    pub fn placed(&self, servers: &[ServerId]) {
        self.view.lock().placed(servers);
    }
}
