//! The tables, the grants and the registration. One mutex covers all of them, so that losing the registration is atomic.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Channel, Client, Holder, Ino};
use gabion_protocol::HolderId;
use gabion_protocol::locks::{LockRange, LockRanges, LockScope, LockTarget};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::losses::{Losses, LostLock};
use super::shared_memory::CONNECTION_LOCKS;
use super::table::{Locker, Table};
use crate::lifecycle::journal::Journal;

/// How long a handle is given to be released after one of its descriptors was closed. The kernel sends the release in the
/// background, so a program's next call may overtake it.
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// The file locks of a mount.
#[derive(Debug)]
pub(crate) struct Locks {
    /// With [`LockScope::Local`], the kernel keeps the locks, and sends no lock call to the mount.
    pub(crate) scope: LockScope,
    /// The clients for the time in which the mount is no holder.
    pub(super) unfenced: Clients,
    pub(super) channel: Arc<Channel>,
    /// How long a call waits for the masters to confirm the holder.
    pub(super) wait: Duration,
    pub(super) state: Mutex<State>,
    /// Held while the mount registers, so that it does so only once.
    pub(super) registering: tokio::sync::Mutex<()>,
    /// Announces that a handle which had lost a lock was released.
    pub(super) forgiven: Notify,
    pub(crate) journal: Arc<Journal>,
}

/// The clients through which the mount changes the cluster.
#[derive(Debug, Clone)]
pub(crate) struct Clients {
    /// The holder whose end fences them, if there is one.
    pub(crate) holder: Option<HolderId>,
    /// The client for names and attributes.
    pub(crate) names: Client,
    /// The client for the content of files.
    pub(crate) writer: Client,
}

/// The mount's registration as a holder. It begins with the first lock or delegation, and lasts until the unmount or an eviction.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) holder: Holder,
    pub(super) clients: Clients,
    pub(crate) ended: CancellationToken,
    /// The delegated directories that the leader has recalled, and what announces them.
    pub(super) recalled: (Mutex<BTreeSet<Ino>>, Notify),
}

impl Registration {
    /// Returns whether the masters cannot have evicted the holder for its silence, and are not known to have ended it otherwise.
    pub(crate) fn is_trusted(&self) -> bool {
        self.holder.is_trusted() && !self.ended.is_cancelled()
    }

    /// Waits until the leader recalls delegated directories, and returns them.
    pub(crate) async fn recalled_directories(&self) -> BTreeSet<Ino> {
        self.recalled.1.notified().await;
        std::mem::take(&mut self.recalled.0.lock())
    }
}

/// A program's call to lock, unlock or test a range.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LockCall {
    pub(crate) target: LockTarget,
    /// Whether the file is in a snapshot. Nobody can change such a file, so its locks need no grant.
    pub(crate) is_local: bool,
    pub(crate) locker: Locker,
    pub(crate) range: LockRange,
    /// Whether this is the lock of a connection to a database that needs [shared memory](super::shared_memory).
    pub(crate) is_connection: bool,
}

impl LockCall {
    /// Returns what the mount must be granted for this call.
    pub(super) fn needed(&self) -> LockRange {
        LockRange {
            is_exclusive: self.range.is_exclusive || self.is_connection,
            ..self.range
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) registration: Option<Arc<Registration>>,
    pub(super) targets: HashMap<LockTarget, TargetLocks>,
    /// The calls that wait for a process of this machine and count towards deadlocks, by a number of their own.
    pub(super) waiting: HashMap<u64, LockCall>,
    pub(super) last_waiting: u64,
    pub(super) losses: Losses,
    /// Whether the mount is about to end, and must not register again.
    pub(super) is_ending: bool,
}

/// The locks and the grant on one target.
#[derive(Debug)]
pub(super) struct TargetLocks {
    pub(super) table: Table,
    /// The ranges that processes may lock without asking the masters.
    pub(super) granted: LockRanges,
    /// The version of the grant, if the masters are known to have exactly `granted`. Otherwise they may have more.
    pub(super) version: Option<u64>,
    /// Whether another mount is known to use the file. If not, this mount asks for all of it.
    pub(super) is_shared: bool,
    /// Whether another mount may be waiting, so that the next unlock must reach the masters.
    pub(super) is_wanted: bool,
    /// Whether such an unlock has happened. Until the grant has shrunk, no process may lock the freed ranges again.
    pub(super) must_shrink: bool,
    pub(super) is_local: bool,
    /// Whether the file is the shared memory of a database.
    pub(super) is_index: bool,
    pub(super) last_used: Instant,
    /// A task that holds a reference keeps this entry from being removed.
    pub(super) signals: Arc<Signals>,
}

#[derive(Debug, Default)]
pub(super) struct Signals {
    /// Held while the grant changes.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// Announces that a lock has been released.
    pub(super) released: Notify,
}

impl Default for TargetLocks {
    fn default() -> Self {
        Self {
            table: Table::default(),
            granted: LockRanges::default(),
            version: Some(0),
            is_shared: false,
            is_wanted: false,
            must_shrink: false,
            is_local: false,
            is_index: false,
            last_used: Instant::now(),
            signals: Arc::default(),
        }
    }
}

impl TargetLocks {
    /// Returns whether the grant covers every lock that needs one. It always must.
    pub(super) fn is_covered(&self) -> bool {
        self.is_local
            || self
                .table
                .in_use()
                .as_slice()
                .iter()
                .all(|range| self.granted.covers(range))
    }

    /// Returns what the mount must be granted for the locks that are held.
    pub(super) fn needed(&self) -> LockRanges {
        let mut ranges = self.table.in_use();
        for lock in CONNECTION_LOCKS {
            if self.is_index && self.granted.covers(&lock) && ranges.conflict(&lock).is_some() {
                ranges.add(lock);
            }
        }
        ranges
    }
}

impl Locks {
    /// Returns the locks of a mount that changes names through `names`, and the content of files through `writer`.
    pub(crate) fn new(
        scope: LockScope,
        names: Client,
        writer: Client,
        channel: Arc<Channel>,
        wait: Duration,
        journal: Arc<Journal>,
    ) -> Self {
        Self {
            scope,
            unfenced: Clients {
                holder: None,
                names,
                writer,
            },
            channel,
            wait,
            state: Mutex::default(),
            registering: tokio::sync::Mutex::default(),
            forgiven: Notify::new(),
            journal,
        }
    }

    /// Records that the masters have ended `holder`, and logs the locks that are lost with it.
    pub(crate) fn lose(&self, holder: HolderId) {
        let lost = self.state.lock().end_registration(holder);
        for lock in lost {
            let fenced = if lock.is_exclusive { "anything" } else { "that file" };
            tracing::error!(
                inode = lock.file.0,
                pid = lock.locker.pid,
                uid = lock.locker.users[0],
                "lost a file lock because the masters evicted this mount; the user cannot change {fenced} until the process \
                 closes the file"
            );
        }
    }
}

impl State {
    pub(super) fn target(&mut self, target: LockTarget) -> &mut TargetLocks {
        self.targets.entry(target).or_default()
    }

    /// Returns the locks on `target`, unless `registration` has ended.
    pub(super) fn target_of(&mut self, registration: &Registration, target: LockTarget) -> Option<&mut TargetLocks> {
        (!registration.ended.is_cancelled()).then(|| self.target(target))
    }

    /// Records that those lockers of `target` for which `is_unlocking` is true are about to give up locks. Returns their handles.
    pub(super) fn note_unlock(&mut self, target: LockTarget, is_unlocking: impl Fn(&Locker) -> bool) -> Vec<u64> {
        let mut handles = Vec::new();
        if let Some(locks) = self.targets.get(&target) {
            for (locker, is_exclusive) in locks.table.lockers().filter(|(locker, _)| is_unlocking(locker)) {
                if is_exclusive && !locks.is_local {
                    self.losses.unlock(locker);
                }
                handles.push(locker.handle);
            }
        }
        handles
    }

    /// Ends the registration as `holder`, if that is the current one. Returns the locks that were in use.
    pub(super) fn end_registration(&mut self, holder: HolderId) -> Vec<LostLock> {
        let Some(registration) = self.registration.take_if(|current| current.holder.id() == holder) else {
            return Vec::new();
        };
        registration.ended.cancel();
        let mut lost = Vec::new();
        for (target, locks) in self.targets.iter_mut().filter(|(_, locks)| !locks.is_local) {
            lost.extend(locks.table.lockers().map(|(locker, is_exclusive)| LostLock {
                file: target.file,
                locker,
                is_exclusive,
            }));
            *locks = TargetLocks {
                signals: Arc::clone(&locks.signals),
                ..TargetLocks::default()
            };
            locks.signals.released.notify_waiters();
        }
        self.losses.end_holder(&lost);
        lost
    }

    /// Returns whether `call` would wait for a process that itself waits for the caller, directly or through others. Waits for
    /// other machines are not known here.
    pub(super) fn would_deadlock(&self, call: &LockCall) -> bool {
        let (mut calls, mut seen) = (vec![call], HashSet::new());
        while let Some(blocked) = calls.pop() {
            let table = self.targets.get(&blocked.target).map(|locks| &locks.table);
            for blocker in table
                .into_iter()
                .flat_map(|table| table.blockers(blocked.locker.owner, blocked.range))
            {
                if blocker.owner == call.locker.owner {
                    return true;
                }
                if seen.insert(blocker.owner) {
                    calls.extend(
                        self.waiting
                            .values()
                            .filter(|waiting| waiting.locker.owner == blocker.owner),
                    );
                }
            }
        }
        false
    }
}
