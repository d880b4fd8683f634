//! Registers with the masters, and enlarges and returns grants.
//!
//! A grant outlives the lock for which it was requested, so a program that locks a file again and again sends nothing to the
//! masters. It shrinks to the ranges in use when the leader recalls it, or when it has not been used for a while.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_client::{Error, ErrorCode, Holder};
use gabion_protocol::limits::LOCK_RANGES_MAX;
use gabion_protocol::locks::{LockRange, LockRanges, LockTarget};
use gabion_protocol::messages::master::{Recall, Recalls};
use tokio::sync::{MutexGuard, mpsc};
use tokio::time::{timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::state::{Clients, Locks, RELEASE_TIMEOUT, Registration, Signals, State, TargetLocks};
use crate::lifecycle::journal::format::Record;
use crate::posix::errors::{Errno, Result, by_inode};

/// How long a grant is kept after its last lock has ended.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// How long an unmount waits to release the locks. If that fails, other mounts get them once this one has fallen silent.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Proof that the caller may change a grant.
type Turn<'a> = MutexGuard<'a, ()>;

/// The outcome of an attempt to enlarge a grant.
#[derive(Debug)]
pub(super) enum Growth {
    /// The masters have granted these ranges with this version. They must not be used before the file has been refreshed.
    Granted(LockRanges, u64),
    /// Another mount is in the way.
    Refused,
    /// Something has changed in the meantime, so the caller must look again.
    Outdated,
}

impl TargetLocks {
    /// Returns the grant to request so that `range` can be locked.
    fn enlarged(&self, range: LockRange) -> LockRanges {
        let mut ranges = self.granted.clone();
        ranges.add(if self.is_shared { range } else { LockRange::whole(true) });
        ranges
    }
}

impl Locks {
    /// Returns the mount's registration, and creates it if there is none.
    pub(crate) async fn register(self: &Arc<Self>) -> Result<Arc<Registration>> {
        if let Some(registration) = self.state.lock().registration.clone() {
            return Ok(registration);
        }
        // In a task, because a call that is interrupted would leave its holder behind.
        tokio::spawn(Arc::clone(self).open_holder())
            .await
            .unwrap_or(Err(Errno::EIO))
    }

    async fn open_holder(self: Arc<Self>) -> Result<Arc<Registration>> {
        let _registering = self.registering.lock().await;
        if let Some(registration) = self.state.lock().registration.clone() {
            return Ok(registration);
        }
        let holder = self.unfenced.names.open_holder().await.map_err(errno)?;
        let mut state = self.state.lock();
        if state.is_ending {
            return Err(Errno::ENOLCK);
        }
        Ok(self.begin_registration(&mut state, holder))
    }

    pub(super) fn begin_registration(self: &Arc<Self>, state: &mut State, holder: Holder) -> Arc<Registration> {
        debug_assert!(state.registration.is_none(), "the mount is a holder already");
        let registration = Arc::new(Registration {
            clients: Clients {
                holder: Some(holder.id()),
                names: self.unfenced.names.fenced_by(&holder),
                writer: self.unfenced.writer.fenced_by(&holder),
            },
            holder,
            ended: CancellationToken::new(),
            recalled: Default::default(),
        });
        self.journal.record(|| Record::Registered(registration.holder.id()));
        state.registration = Some(Arc::clone(&registration));
        tracing::info!(holder = registration.holder.id().0, "registered as a holder");
        let recalls = self.channel.listen(&registration.holder);
        tokio::spawn(Arc::clone(self).obey_recalls(Arc::clone(&registration), recalls));
        registration
    }

    /// Returns the answer to a request of the holder, or `None` if the holder has ended.
    pub(super) fn answer<T>(
        &self,
        registration: &Registration,
        answer: std::result::Result<T, Error>,
    ) -> Result<Option<T>> {
        match answer {
            Ok(answer) => Ok(Some(answer)),
            Err(error) if error.code() == ErrorCode::HolderEnded => {
                self.lose(registration.holder.id());
                Ok(None)
            }
            Err(error) => Err(errno(error)),
        }
    }

    /// Carries out the `recalls` for `registration`, until it ends.
    async fn obey_recalls(
        self: Arc<Self>,
        registration: Arc<Registration>,
        mut recalls: mpsc::Receiver<std::result::Result<Recalls, Error>>,
    ) {
        let Registration { holder, ended, .. } = &*registration;
        while let Some(Some(answer)) = ended.run_until_cancelled(recalls.recv()).await {
            match answer {
                Ok(recalls) => {
                    if !recalls.directories.is_empty() {
                        registration.recalled.0.lock().extend(recalls.directories);
                        registration.recalled.1.notify_one();
                    }
                    for recall in recalls.locks {
                        tokio::spawn(Arc::clone(&self).give_back(Arc::clone(&registration), recall));
                    }
                }
                Err(error) => {
                    tracing::warn!(holder = holder.id().0, %error, "this mount is no longer a holder");
                    self.lose(holder.id());
                }
            }
        }
    }

    /// Carries out `recall`. If that fails, the error has been logged, and the leader repeats the recall.
    async fn give_back(self: Arc<Self>, registration: Arc<Registration>, recall: Recall) -> Result<()> {
        let target = recall.target;
        let signals = Arc::clone(&self.state.lock().target(target).signals);
        let turn = signals.turn.lock().await;
        if let Some(locks) = self.state.lock().target_of(&registration, target) {
            (locks.is_wanted, locks.is_shared) = (true, true);
            // A request that was given up may have taken effect. Without a grant, the masters keep no version to refuse it by.
            let is_empty = locks.granted.is_empty();
            locks.version.take_if(|known| recall.version > *known || is_empty);
        }
        self.shrink(target, &turn).await?;
        drop(turn);
        self.await_releases(&signals, target, None, LockRange::whole(true))
            .await;
        self.shrink(target, &signals.turn.lock().await).await?;
        let answer = registration.holder.recalled(recall).await;
        self.answer(&registration, answer).map(drop)
    }

    /// Waits briefly for the release of handles that have just been closed, if their locks keep `owner` from locking `range`.
    pub(super) async fn await_releases(
        &self,
        signals: &Signals,
        target: LockTarget,
        owner: Option<u64>,
        range: LockRange,
    ) {
        let mut deadline = None;
        loop {
            let released = signals.released.notified();
            let Some(closed) = self.state.lock().target(target).table.last_close(owner, range) else {
                return;
            };
            let deadline = *deadline.get_or_insert(closed + RELEASE_TIMEOUT);
            if Instant::now() >= deadline || timeout_at(deadline.into(), released).await.is_err() {
                return;
            }
        }
    }

    /// Asks the masters to add `range` to the grant on `target`.
    pub(super) async fn grow(
        &self,
        registration: &Registration,
        target: LockTarget,
        range: LockRange,
        turn: &Turn<'_>,
    ) -> Result<Growth> {
        let shrinks_first = {
            let mut state = self.state.lock();
            let locks = state.target(target);
            locks.must_shrink || locks.enlarged(range).as_slice().len() > LOCK_RANGES_MAX
        };
        if shrinks_first {
            self.shrink(target, turn).await?;
        }
        let (ranges, old_version, was_shared) = match self.state.lock().target_of(registration, target) {
            Some(locks) if !locks.granted.covers(&range) => {
                (locks.enlarged(range), locks.version.take(), locks.is_shared)
            }
            Some(_) | None => return Ok(Growth::Outdated),
        };
        let answer = match registration.holder.change(target, ranges.clone()).await {
            // A key that may only read the file cannot have all of it for itself.
            Err(error) if error.code() == ErrorCode::WrongRole && !was_shared => Ok(None),
            answer => answer,
        };
        if let Some(Some(version)) = self.answer(registration, answer)? {
            return Ok(Growth::Granted(ranges, version));
        }
        let mut state = self.state.lock();
        let Some(locks) = state.target_of(registration, target) else {
            return Ok(Growth::Outdated);
        };
        (locks.version, locks.is_shared) = (old_version, true);
        Ok(if was_shared { Growth::Refused } else { Growth::Outdated })
    }

    /// Reduces the grant on `target` to the ranges that are locked. What was written under the other ranges was stored when
    /// they were unlocked.
    async fn shrink(&self, target: LockTarget, _turn: &Turn<'_>) -> Result<()> {
        let (registration, ranges) = {
            let mut state = self.state.lock();
            let Some(registration) = state.registration.clone() else {
                return Ok(());
            };
            let locks = state.target(target);
            debug_assert!(locks.is_covered(), "shrinking would enlarge the grant: {locks:?}");
            let (in_use, follows_unlock) = (locks.needed(), std::mem::take(&mut locks.must_shrink));
            // If the masters cannot store so many ranges, the mount keeps the larger grant.
            if in_use != locks.granted && in_use.as_slice().len() <= LOCK_RANGES_MAX {
                (locks.granted, locks.version) = (in_use, None);
            }
            if locks.version.is_some() {
                return Ok(());
            }
            // The change wakes the mounts that wait. Those that are still blocked cause another recall.
            locks.is_wanted &= !follows_unlock;
            (registration, locks.granted.clone())
        };
        let answer = registration.holder.change(target, ranges).await;
        let version = self.answer(&registration, answer)?.flatten();
        if let Some(locks) = self.state.lock().target_of(&registration, target) {
            locks.version = version;
        }
        Ok(())
    }

    fn shrink_in_background(self: &Arc<Self>, target: LockTarget, locks: &TargetLocks) {
        let (this, signals) = (Arc::clone(self), Arc::clone(&locks.signals));
        // After an error, the next recall or sweep tries again.
        tokio::spawn(async move {
            let turn = signals.turn.lock().await;
            this.shrink(target, &turn).await
        });
    }

    /// Passes the ranges that a process has just given up on to those who wait for them.
    pub(super) fn pass_on(self: &Arc<Self>, target: LockTarget, locks: &mut TargetLocks) {
        locks.last_used = Instant::now();
        locks.signals.released.notify_waiters();
        if locks.is_wanted && !std::mem::replace(&mut locks.must_shrink, true) {
            self.shrink_in_background(target, locks);
        }
    }

    /// Returns the grants that have not been used for a while, and then forgets their targets.
    pub(crate) fn sweep(self: &Arc<Self>) {
        self.state.lock().targets.retain(|target, locks| {
            let is_in_use = !locks.table.is_empty() || Arc::strong_count(&locks.signals) > 1;
            if is_in_use || locks.last_used.elapsed() < IDLE_MAX {
                return true;
            }
            let may_have_grant = !locks.granted.is_empty() || locks.version.is_none();
            if may_have_grant {
                self.shrink_in_background(*target, locks);
            }
            may_have_grant
        });
    }

    /// Releases all locks, because the mount ends.
    pub(crate) async fn finish(&self) {
        let registration = {
            let mut state = self.state.lock();
            state.is_ending = true;
            let Some(registration) = state.registration.clone() else {
                return;
            };
            state.end_registration(registration.holder.id());
            registration
        };
        close(&registration.holder).await;
    }
}

pub(super) async fn close(holder: &Holder) {
    if !matches!(timeout(CLOSE_TIMEOUT, holder.close()).await, Ok(Ok(()))) {
        tracing::warn!("cannot release the file locks; other mounts get them after a delay");
    }
}

/// Returns the errno for the failure of a request about locks.
fn errno(error: Error) -> Errno {
    match by_inode(error) {
        Errno::EFBIG => Errno::ENOLCK,
        other => other,
    }
}
