//! What chunkservers reported of the replicas they hold.

pub(crate) mod tracker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::ids::ServerId;
use parking_lot::Mutex;
use tracker::Tracker;

/// The time within which a new leader gets two reports from every running chunkserver.
const FIRST_REPORTS: Duration = Duration::from_secs(15);

/// What a leader keeps in memory of the servers' inventories.
#[derive(Debug, Default)]
pub(crate) struct Inventories {
    pub(crate) servers: Mutex<BTreeMap<ServerId, Tracker>>,
    /// Allows one scan of a server's rows at a time: they are not urgent, and a new leader has other work.
    pub(crate) walks: Arc<tokio::sync::Mutex<()>>,
    /// The servers whose rows wait for their scan.
    pub(crate) unscanned: Arc<Mutex<BTreeSet<ServerId>>>,
    /// The last term in which this master has waited for reports, and the monotonic time at which it began to.
    waiting_since: Mutex<(u64, Duration)>,
}

impl Inventories {
    /// Returns whether the leader of `term` is so new that the first reports may still be on their way.
    pub(crate) fn awaits_first_reports(&self, term: u64, now: Duration) -> bool {
        let mut since = self.waiting_since.lock();
        if since.0 != term {
            *since = (term, now);
        }
        now < since.1 + FIRST_REPORTS
    }

    /// Calls `work` with what this leader remembers of `server`. What an earlier term left is forgotten first.
    pub(crate) fn with<T>(&self, server: ServerId, term: u64, work: impl FnOnce(&mut Tracker) -> T) -> T {
        let mut servers = self.servers.lock();
        let tracker = servers.entry(server).or_insert_with(|| Tracker::new(term));
        if tracker.term != term {
            *tracker = Tracker::new(term);
        }
        work(tracker)
    }
}
