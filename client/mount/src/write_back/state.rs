//! The tree, the queue and the delegations under one mutex, and the ways to wait for them.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use gabion_client::{Client, Error, ErrorCode, Ino};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::policy::Policy;
use super::queue::{BYTES_MAX, Queue};
use super::tree::Tree;
use crate::lifecycle::journal::format::Record;
use crate::locks::{Locks, Registration};

/// The write-back of a mount.
#[derive(Debug)]
pub(crate) struct WriteBack {
    /// The client for queries.
    pub(super) client: Client,
    pub(super) locks: Arc<Locks>,
    /// How long a call waits for the queue.
    wait: Duration,
    /// The bytes of memory for the tree, and the same for the content in the queue.
    memory: usize,
    pub(super) state: Mutex<State>,
    /// Wakes the sender.
    pub(super) work: Notify,
    /// Announces that the sender has completed a step.
    pub(super) progress: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) tree: Tree,
    pub(super) queue: Queue,
    pub(super) policy: Policy,
    /// The holder of the delegations.
    pub(super) registration: Option<Arc<Registration>>,
    /// When a change was last queued in each delegation that still takes changes.
    pub(super) in_use: HashMap<Ino, Instant>,
    /// The directories that the masters may have delegated and must get back, each with the last change to store before that.
    pub(super) returning: HashMap<Ino, u64>,
    /// The directories that were recalled and have not been returned yet, and those above them.
    pub(super) recalled: BTreeSet<Ino>,
    /// The path of the directory to ask for.
    pub(super) wanted: Option<Vec<Ino>>,
    /// Until when no directory is asked for.
    pub(super) paused_until: Option<Instant>,
    /// The reserved inode numbers that are left.
    pub(super) numbers: Range<u64>,
    /// The room under the quotas of anchors.
    pub(super) rooms: HashMap<Ino, Room>,
    /// The bytes and the entries that all queued changes so far have added.
    pub(super) added: [u64; 2],
    /// When the last delegation was granted.
    pub(super) granted: Option<Instant>,
    /// Whether the mount is about to end, and must ask for no further directory.
    is_ending: bool,
    /// Whether the sender is in the middle of a step.
    pub(super) is_sending: bool,
    /// How often the sender has been refused for lack of space since it last stored something.
    pub(super) space_refusals: u64,
    /// Whether changes have been lost.
    pub(super) has_failed: bool,
}

/// How far [`State::added`] may rise under the quotas of a directory.
#[derive(Debug, Clone, Copy)]
pub(super) struct Room {
    pub(super) limits: [u64; 2],
    pub(super) until: Instant,
}

impl Room {
    /// Returns whether a quota applies. Direct changes are not counted, so each of them then makes the room unknown.
    pub(super) fn is_limited(&self) -> bool {
        self.limits != [u64::MAX; 2]
    }
}

impl State {
    /// Fails if changes have been lost. Whatever the mount showed from then on could contradict what it has shown before.
    pub(super) fn check(&self) -> Result<(), Error> {
        let message = "this mount has lost changes that it had queued; unmount it and mount it again";
        match self.has_failed {
            true => Err(Error::new(ErrorCode::Internal, message)),
            false => Ok(()),
        }
    }

    /// Returns whether the masters cannot have given the delegated directories to others.
    pub(super) fn is_trusted(&self) -> bool {
        self.registration.as_ref().is_some_and(|current| current.is_trusted())
    }

    /// Returns whether the queue waits for free space.
    pub(super) fn lacks_space(&self) -> bool {
        self.space_refusals > 0
    }

    /// Returns whether the mount may take a new delegation.
    pub(super) fn may_delegate(&self, now: Instant) -> bool {
        !self.has_failed && !self.is_ending && self.paused_until <= Some(now)
    }

    /// Stops queueing changes in `directory`, and has the sender return it.
    pub(super) fn give_back(&mut self, directory: Ino) {
        let last = self.queue.last();
        self.in_use.remove(&directory);
        self.returning.entry(directory).or_insert(last);
        self.queue.hurry(last);
    }

    pub(super) fn give_back_all(&mut self) {
        for root in Vec::from_iter(self.tree.roots.keys().copied()) {
            self.give_back(root);
        }
    }
}

impl WriteBack {
    /// A write is queued only if this many bytes remain free, on the disks and under every quota. Other clients may use that space
    /// before the queue is stored.
    pub(crate) const BYTES_LEFT_MIN: u64 = 4 * BYTES_MAX;

    /// Returns a write-back that takes up to `memory` bytes. It delegates nothing until [`Self::send`] runs.
    pub(crate) fn new(client: Client, locks: Arc<Locks>, wait: Duration, memory: usize) -> Self {
        Self {
            client,
            locks,
            wait,
            memory: memory / 2,
            state: Mutex::default(),
            work: Notify::new(),
            progress: Notify::new(),
        }
    }

    /// Returns whether the tree has used up its memory. It then takes nothing more until the sender has emptied it.
    pub(super) fn is_tree_full(&self, state: &State) -> bool {
        state.tree.bytes > self.memory
    }

    pub(super) fn is_queue_full(&self, state: &State) -> bool {
        state.queue.is_full(BYTES_MAX.min(self.memory as u64), Instant::now())
    }

    /// Returns the bytes of content that are queued.
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.state.lock().queue.bytes()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state.lock().has_failed
    }

    /// Waits until all changes that have been queued so far are stored, or `only` those of one inode.
    pub(crate) async fn sync(&self, only: Option<Ino>) -> Result<(), Error> {
        let last = match only {
            Some(ino) => self.state.lock().queue.last_of(ino),
            None => self.state.lock().queue.last(),
        };
        self.store_up_to(last).await
    }

    /// Stores the queue and returns all delegations, because the mount ends. Even an outage does not discard the queue, unless it
    /// has lasted longer than a call waits and `give_up` has completed.
    pub(crate) async fn finish(&self, give_up: impl Future<Output = ()>) -> Result<(), Error> {
        {
            let state = &mut *self.state.lock();
            state.is_ending = true;
            state.give_back_all();
        }
        self.work.notify_one();
        if self.sync(None).await.is_err() && !self.has_failed() {
            tracing::warn!(
                "the queued changes are not stored yet; the mount keeps trying until it gets another SIGTERM"
            );
            tokio::select! {
                _ = self.sync_patiently(None) => {}
                () = give_up => self.state.lock().lose_queue("the mount was stopped before it could store them"),
            }
        }
        self.state.lock().check()
    }

    /// Does what [`Self::finish`] does, and waits until the masters have all delegations back. The holder lives on in a successor,
    /// which knows nothing of them.
    pub(crate) async fn park(&self, give_up: impl Future<Output = ()>) -> Result<(), Error> {
        let mut give_up = pin!(give_up.fuse());
        self.finish(give_up.as_mut()).await?;
        self.locks.journal.record(|| Record::Queued(false));
        // An error would make the successor assume a crash, so this outlasts an outage too.
        loop {
            let returned = self
                .until(|state| state.returning.is_empty() && !state.is_sending)
                .await;
            if returned.is_ok() || self.has_failed() || give_up.as_mut().now_or_never().is_some() {
                return returned;
            }
            tracing::warn!("the restart waits until the masters have the delegations back");
        }
    }

    /// Does what [`Self::sync`] does, however long it takes. Returns whether the changes are stored.
    pub(crate) async fn sync_patiently(&self, only: Option<Ino>) -> bool {
        while self.sync(only).await.is_err() && !self.has_failed() {}
        !self.has_failed()
    }

    pub(super) async fn store_up_to(&self, number: u64) -> Result<(), Error> {
        {
            let state = &mut *self.state.lock();
            if state.queue.has_stored(number) {
                return state.check();
            }
            state.queue.hurry(number);
        }
        self.until(|state| state.queue.has_stored(number)).await
    }

    /// Waits until the sender has made `is_done` true. Fails if that takes too long, if the sender's next attempt finds the
    /// cluster full, or if changes have been lost.
    pub(super) async fn until(&self, is_done: impl Fn(&State) -> bool) -> Result<(), Error> {
        if !is_done(&self.state.lock()) {
            self.work.notify_one();
        }
        let no_space = || {
            let message = "the cluster has no space for the queued changes; the mount keeps trying";
            Error::new(ErrorCode::NoSpace, message)
        };
        // An earlier refusal does not count, because space may have been freed since.
        let earlier_refusals = self.state.lock().space_refusals;
        let waiting = async {
            loop {
                let progress = self.progress.notified();
                {
                    let state = self.state.lock();
                    if state.has_failed || is_done(&state) {
                        return state.check();
                    }
                    if state.lacks_space() && state.space_refusals != earlier_refusals {
                        return Err(no_space());
                    }
                }
                progress.await;
            }
        };
        let message = "the queued changes are not stored yet; the mount keeps trying";
        let done = tokio::time::timeout(self.wait, waiting).await;
        done.unwrap_or_else(|_| match self.state.lock().lacks_space() {
            true => Err(no_space()),
            false => Err(Error::new(ErrorCode::Timeout, message)),
        })
    }
}
