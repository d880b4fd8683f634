//! Scans of all replicas of a large chunkserver, for an operator's plan. Such a scan may take longer than a request may, so it
//! runs in the background, and all requests about that server share it. All times are monotonic.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::error::WireError;
use gabion_protocol::ids::ServerId;
use gabion_protocol::messages::master::ServerPlan;
use parking_lot::Mutex;
use tokio::sync::watch;

use gabion_plan::cluster_view::ServerAvailability;

/// Most scans that run at one time.
const RUNNING_MAX: usize = 2;
/// A result is used for this many times as long as its scan took. So an operator can apply the plan that was just shown.
const REUSE: u32 = 2;

/// What the result of a scan depends on: the leader's term, and for each other server whose replicas count, its availability and
/// the beginning of its session. A new session shows that the server has restarted or lost a disk. A server that is silent or in
/// maintenance has none.
pub(crate) type Circumstances = (Option<u64>, Vec<(ServerId, ServerAvailability, Option<Duration>)>);

/// The result of a scan with the time at which it ended; `None` while it runs.
pub(crate) type Ended = Option<(Duration, Result<ServerPlan, WireError>)>;

/// The scans that are running, or whose results may still be used.
#[derive(Debug, Default)]
pub(crate) struct ServerScans(Mutex<BTreeMap<ServerId, Scan>>);

#[derive(Debug)]
struct Scan {
    circumstances: Circumstances,
    began: Duration,
    ended: watch::Receiver<Ended>,
}

impl Scan {
    fn is_running(&self) -> bool {
        self.ended.has_changed().is_ok()
    }

    fn is_of_use(&self, now: Duration) -> bool {
        // Asked first, because a scan stores its result before it ends.
        let is_running = self.is_running();
        match &*self.ended.borrow() {
            Some((ended, Ok(_))) => now < *ended + ended.saturating_sub(self.began) * REUSE,
            Some((_, Err(_))) => false,
            None => is_running,
        }
    }
}

impl ServerScans {
    /// Returns where the result for `server` appears. A scan is shared only if it began in the same `circumstances`. If a new
    /// one is needed, `start` must run it, send the result, and then drop the sender. It should stop when the sender is closed.
    /// Returns `None` while too many scans are running.
    pub(crate) fn join(
        &self,
        server: ServerId,
        circumstances: Circumstances,
        now: Duration,
        start: impl FnOnce(watch::Sender<Ended>),
    ) -> Option<watch::Receiver<Ended>> {
        let mut scans = self.0.lock();
        scans.retain(|of, scan| scan.is_of_use(now) && (*of != server || scan.circumstances == circumstances));
        if let Some(scan) = scans.get(&server) {
            return Some(scan.ended.clone());
        }
        if scans.values().filter(|scan| scan.is_running()).count() >= RUNNING_MAX {
            return None;
        }
        let (sender, ended) = watch::channel(None);
        start(sender);
        let scan = Scan {
            circumstances,
            began: now,
            ended: ended.clone(),
        };
        scans.insert(server, scan);
        Some(ended)
    }
}
