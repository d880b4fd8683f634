//! The connections of a client to one chunkserver.

use std::sync::{Arc, Weak};

use gabion_protocol::net::Connection;
use parking_lot::Mutex;

use crate::connections::cached::CachedConnection;

/// A connection for bulk data. Each transfer holds a clone while it runs, so the number of clones is the lane's load.
pub(crate) type Lane = Arc<CachedConnection>;

#[derive(Debug, Default)]
pub(super) struct Links {
    /// Carries all requests, except for bulk data on a long link.
    pub(super) main: CachedConnection,
    lanes: Mutex<Vec<Lane>>,
    spare: Mutex<Weak<CachedConnection>>,
}

impl Links {
    /// Returns the least loaded of `count` lanes. A new one is added only if all others are in use.
    pub(super) fn lane(&self, count: usize) -> Option<Lane> {
        let mut lanes = self.lanes.lock();
        if lanes.len() < count && lanes.iter().all(|lane| Arc::strong_count(lane) > 1) {
            lanes.push(Arc::default());
        }
        lanes.iter().min_by_key(|lane| Arc::strong_count(lane)).cloned()
    }

    /// Returns whether a lane is open or being opened.
    pub(super) fn has_lanes(&self) -> bool {
        self.lanes
            .lock()
            .iter()
            .any(|lane| Arc::strong_count(lane) > 1 || lane.current().is_some())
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
        self.lanes.lock().iter().for_each(|lane| visit(lane));
    }
}
