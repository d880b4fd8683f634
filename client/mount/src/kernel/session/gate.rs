//! Holds requests back for a successor, and refuses those that a crashed predecessor may have applied.
//!
//! A request that is held back is never answered, so the kernel sends it again. The requests run in three lanes, which close
//! separately: a call may wait for the kernel to drop pages, and the kernel then waits for the requests that use those pages.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use fuser::RequestId;
use fuser::asynchronous::AsyncAdapter;
use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::requests::{LockCalls, Requests};
use super::timing::Timing;
use crate::filesystem::Filesystem;
use crate::kernel::device::RESENT;
use crate::lifecycle::journal::Journal;
use crate::lifecycle::journal::format::{Negotiated, Record};

pub(crate) struct Gate {
    /// The requests for which the kernel may wait when it drops pages. They never wait for that themselves.
    pub(super) pages: Lane,
    pub(super) locks: Lane,
    /// All other requests.
    pub(super) calls: Lane,
    pub(super) negotiated: OnceLock<Negotiated>,
    lock_calls: LockCalls,
    last_doubtful_change: AtomicU64,
}

pub(super) struct Lane {
    adapters: RwLock<Option<Arc<Adapters>>>,
    alive: TaskTracker,
}

pub(super) struct Adapters {
    pub(super) in_place: AsyncAdapter<Requests>,
    pub(super) tasks: AsyncAdapter<Requests>,
}

impl Lane {
    /// Returns `None` if the lane is closed.
    pub(super) fn enter(&self) -> Option<Arc<Adapters>> {
        self.adapters.read().clone()
    }

    /// Waits until all requests that have entered are answered.
    async fn close(&self) {
        *self.adapters.write() = None;
        self.alive.close();
        self.alive.wait().await;
    }
}

impl Gate {
    pub(super) fn new(filesystem: &Arc<Filesystem>, is_sync: bool, runtime: &Handle) -> Self {
        let (lock_calls, timing) = (LockCalls::default(), Timing::new());
        let lane = || {
            let alive = TaskTracker::new();
            let requests = Requests {
                fs: Arc::clone(filesystem),
                is_sync,
                lock_calls: lock_calls.clone(),
                timing: timing.clone(),
                _alive: alive.token(),
            };
            let adapters = RwLock::new(Some(Arc::new(Adapters {
                in_place: AsyncAdapter::on_session_threads(requests.clone()),
                tasks: AsyncAdapter::with_runtime(requests, runtime.clone()),
            })));
            Lane { adapters, alive }
        };
        Self {
            pages: lane(),
            locks: lane(),
            calls: lane(),
            negotiated: OnceLock::new(),
            lock_calls,
            last_doubtful_change: AtomicU64::new(0),
        }
    }

    pub(crate) fn negotiated(&self) -> Negotiated {
        *self.negotiated.get().expect("a session begins with the negotiation")
    }

    pub(super) fn open_lanes(&self) -> impl Iterator<Item = Arc<Adapters>> {
        [&self.locks, &self.calls, &self.pages]
            .into_iter()
            .filter_map(Lane::enter)
    }

    /// Holds back all requests except those of [`Self::pages`], and waits until none is running.
    pub(crate) async fn close_calls(&self) {
        *self.locks.adapters.write() = None;
        self.lock_calls.abandoned.cancel();
        self.lock_calls.running.close();
        tokio::join!(self.calls.close(), self.lock_calls.running.wait());
    }

    /// Does the same for the remaining requests.
    pub(crate) async fn close_pages(&self) {
        self.pages.close().await;
    }

    pub(crate) fn doubt_changes_up_to(&self, request: u64) {
        self.last_doubtful_change.store(request, Ordering::Relaxed);
    }

    /// Returns whether a request that must not run twice may begin.
    pub(super) fn begin_change(&self, RequestId(id): RequestId, journal: &Journal) -> bool {
        let (is_resent, id) = (id & RESENT != 0, id & !RESENT);
        journal.record(|| Record::Changing(id));
        !is_resent || id > self.last_doubtful_change.load(Ordering::Relaxed)
    }
}
