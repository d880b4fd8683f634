//! The connections of a client to one chunkserver.

use std::sync::{Arc, Weak};

use gabion_protocol::net::{Connection, Lanes};
use parking_lot::Mutex;

use crate::connections::cached::CachedConnection;

/// A connection for bulk data. A transfer must hold it while it runs.
pub(crate) type Lane = Arc<CachedConnection>;

#[derive(Debug, Default)]
pub(super) struct Links {
    /// Carries all requests, except for bulk data on a long or fast link.
    pub(super) main: CachedConnection,
    pub(super) lanes: Lanes<CachedConnection>,
    spare: Mutex<Weak<CachedConnection>>,
}

impl Links {
    /// Returns the open lane with the least load, or else the main connection if that is open.
    pub(super) fn any_open(&self) -> Option<(Connection, Option<Lane>)> {
        let lane = self.lanes.take_open(|lane| lane.current().is_some());
        Some((lane.as_deref().unwrap_or(&self.main).current()?, lane))
    }

    /// Returns whether a lane is open or being opened.
    pub(super) fn has_lanes(&self) -> bool {
        let mut has_one = false;
        self.lanes
            .for_each(|lane, is_in_use| has_one |= is_in_use || lane.current().is_some());
        has_one
    }

    /// Returns a connection for probes that lasts only while they use it. It has no data queued, and no firewall has forgotten it.
    pub(super) fn spare(&self) -> Arc<CachedConnection> {
        let mut spare = self.spare.lock();
        spare.upgrade().unwrap_or_else(|| {
            let new = Arc::default();
            *spare = Arc::downgrade(&new);
            new
        })
    }

    /// Returns those of the main connection and the lanes that are open.
    pub(super) fn open(&self) -> Vec<Connection> {
        let mut open = Vec::new();
        self.for_each(|link| open.extend(link.current()));
        open
    }

    /// Calls `visit` with the main connection and with each lane.
    pub(super) fn for_each(&self, mut visit: impl FnMut(&CachedConnection)) {
        visit(&self.main);
        self.lanes.for_each(|lane, _| visit(lane));
    }
}
