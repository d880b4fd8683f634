//! All disks of a server as one store of chunks.
//!
//! Invariants: one operation that changes a chunk runs at a time (a [`ChunkLock`]), and its lock is held until every job it
//! started on a disk thread has ended, also when the caller went away; a disk that is out of service makes its chunks
//! *unavailable*, never *absent*; a caller waits for a disk that hangs for [`StoreOptions::patience`] at most.

mod access;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{Damage, Load};
use gabion_protocol::{ChunkId, Epoch, ReplicaNumber, ServerId, StorageClass};
use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::chunks::dropped::Dropped;
use super::chunks::handle_cache::HandleCache;
use super::chunks::lock::{ChunkLock, Claims};
use super::chunks::lookup::{Found, LookupResult};
use super::chunks::placement;
use super::disks::disk::Disk;
use super::disks::identity::DiskIdentity;
use super::error::DiskError;
use super::index::Index;
use super::index::change::{Change, put};
use super::index::record::{Record, State};
use super::options::StoreOptions;
use super::start::layout;
use super::start::parallel;
use super::start::recover::Recovered;
use super::start::{Start, leave_out};
use crate::account::{Account, charge};

/// Most damage reports that are kept until a master has taken them. What finds no space here is found again by the next read or
/// start.
const DAMAGE_MAX: usize = BATCH_ROWS_MAX;

/// Time between two checks of whether a disk hangs, and between two of its free space.
const LOOK: Duration = Duration::from_secs(1);

/// The chunks on all disks of a chunkserver. Clones share the same store.
#[derive(Debug, Clone)]
pub struct Store(pub(super) Arc<Inner>);

/// The state of a store.
#[derive(Debug)]
pub(super) struct Inner {
    disks: Vec<Arc<Disk>>,
    /// Directories that could not be opened, each with its error.
    absent: Vec<(PathBuf, DiskError)>,
    /// Whether disks may share a file system without a warning.
    allow_shared_disks: bool,
    /// The locked chunks.
    pub(super) claims: Arc<Claims>,
    /// Replicas that a drop order removed and whose write tokens may still be valid: writes to them are refused.
    pub(super) dropped: Mutex<Dropped>,
    /// Records and file handles of the chunks read last.
    pub(super) warm: HandleCache,
    /// Damage reports that no master has taken yet.
    pub(super) damage: Mutex<BTreeMap<ChunkId, Damage>>,
    /// Held while a replica is re-read outside the scrub: one at a time.
    pub(super) verifying: tokio::sync::Semaphore,
    /// Shared while the disks are listed one after the other. A replica that moves between disks leaves its old disk only after
    /// the listings that began before it arrived on the new one, because they might miss it on both.
    pub(super) listing: tokio::sync::RwLock<()>,
    /// Operations that run to their end before the store is closed.
    tasks: TaskTracker,
    pub(super) patience: Duration,
}

impl Store {
    /// Locks and opens the directories of `options`, and returns the store with what recovery found in each. A disk that cannot
    /// be opened is left out as long as another serves.
    ///
    /// # Errors
    /// [`DiskError`] if no disk serves, or if a directory is in use, belongs to another cluster or server, or has a damaged
    /// identity.
    pub fn open(options: &StoreOptions) -> Result<(Self, Vec<Recovered>), DiskError> {
        let Start {
            disks: found,
            mut absent,
        } = Start::prepare(&options.dirs, options.cluster, options.patience)?;
        let mut disks = Vec::new();
        let mut recovered = Vec::new();
        let found = found
            .into_iter()
            .map(|(disk, identity)| (disk.dir.clone(), (disk, identity)));
        let to_open = options.clone();
        let opened = parallel::for_each_disk(found.collect(), options.patience, move |_, (disk, identity), pulse| {
            disk.open(identity, &to_open, pulse)
        });
        for (dir, opened) in opened {
            match opened {
                Ok((disk, found)) => {
                    disks.push(Arc::new(disk));
                    recovered.push(found);
                }
                Err(e) => leave_out(&mut absent, &dir, e),
            }
        }
        if disks.is_empty() {
            return Err(absent.into_iter().next().map_or(DiskError::NoDisk, |(_, error)| error));
        }
        let store = Self(Arc::new(Inner {
            warm: HandleCache::new(disks.len()),
            disks,
            absent,
            allow_shared_disks: options.allow_shared_disks,
            claims: Arc::default(),
            dropped: Mutex::default(),

            damage: Mutex::default(),
            verifying: tokio::sync::Semaphore::new(1),
            listing: tokio::sync::RwLock::default(),
            tasks: TaskTracker::new(),
            patience: options.patience,
        }));
        for (disk, found) in store.disks().iter().zip(&recovered) {
            store.record_recovery(disk, found);
        }
        for (dir, why) in store.shared_disks() {
            let help = "check that every disk is mounted; if the directories are meant to share a file system, set \
                `allow_shared_disks = true`";
            tracing::warn!(dir = %dir.display(), why, help, "two data directories are on the same file system");
        }
        Ok((store, recovered))
    }

    /// Returns the directories that call for a warning because they share a file system, each with the reason. A directory
    /// that is being drained is about to leave, and does not count.
    pub(super) fn shared_disks(&self) -> Vec<(&Path, String)> {
        if self.0.allow_shared_disks {
            return Vec::new();
        }
        let staying = self.0.disks.iter().filter(|disk| !disk.is_draining());
        layout::shared(staying.filter_map(|disk| Some((disk.dir.as_path(), disk.device?))))
    }

    /// Returns the device numbers of the whole disks that no other chunkserver should use.
    pub(crate) fn exclusive_disks(&self) -> Vec<u64> {
        let devices = self.0.disks.iter().filter_map(|disk| disk.device);
        let exclusive = devices.filter(|_| !self.0.allow_shared_disks);
        let disks = exclusive.flat_map(gabion_protocol::machine::disks_below);
        disks.take(gabion_protocol::limits::DISKS_MAX).collect()
    }

    /// Logs and reports the damaged chunks that recovery has found on `disk`.
    fn record_recovery(&self, disk: &Disk, recovered: &Recovered) {
        if recovered.has_unchecked_files || recovered.orphans + recovered.open > 0 {
            disk.may_lack_records.notify_one();
        }
        for (chunk, record, what) in &recovered.damaged {
            // The check after the start finds the replicas whose reports do not fit.
            disk.has_unchecked_files
                .fetch_or(!self.takes_reports(), Ordering::Release);
            tracing::error!(%chunk, replica = %record.replica, what, "found damaged replica at startup");
            self.report(*chunk, record.replica, what);
        }
    }

    /// Returns the identity of the first disk; cluster, server and incarnation are the same on all of them.
    #[must_use]
    pub fn identity(&self) -> DiskIdentity {
        // A store cannot be opened without a disk.
        self.0.disks[0].identity()
    }

    /// Stores the number that the masters gave this server in the `disk.id` of each disk in service, and returns as soon as one
    /// has it.
    ///
    /// # Errors
    /// The error of a disk if every one failed to store it.
    pub async fn set_server(&self, server: ServerId) -> Result<(), DiskError> {
        let change = move |identity: &mut DiskIdentity| identity.server = Some(server);
        self.on_all_disks(|disk| disk.change_identity(change)).await
    }

    /// Counts `starts` more starts of this server, and returns as soon as one disk has stored that.
    ///
    /// # Errors
    /// The error of a disk if every one failed to store it.
    pub async fn skip_starts(&self, starts: u64) -> Result<(), DiskError> {
        let boot = self.identity().boot.saturating_add(starts);
        let change = move |identity: &mut DiskIdentity| identity.boot = boot.max(identity.boot);
        self.on_all_disks(|disk| disk.change_identity(change)).await
    }

    /// Runs `remember` on each disk in service and returns as soon as one has succeeded. That is enough, because the disks are
    /// compared with each other at the next start: the others follow, and a disk that hangs or fails delays no caller.
    async fn on_all_disks<W>(&self, remember: impl Fn(Arc<Disk>) -> W) -> Result<(), DiskError>
    where
        W: Future<Output = Result<(), DiskError>> + Send + 'static,
    {
        let begin = |disk: &Arc<Disk>| self.run_detached(remember(Arc::clone(disk)));
        let mut begun: FuturesUnordered<_> = self.serving().map(begin).collect();
        let mut result = Ok(());
        while let Some(one) = begun.next().await {
            result = one;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Returns the highest epoch whose orders this server has followed, as its disks in service have stored it.
    ///
    /// # Errors
    /// [`DiskError::NoDisk`] if no disk could read it.
    pub async fn epoch(&self) -> Result<Epoch, DiskError> {
        let mut highest = None;
        for disk in self.serving() {
            let epoch = disk.read_index(&disk.reads, Index::epoch).await;
            highest = highest.max(epoch.ok());
        }
        highest.ok_or(DiskError::NoDisk)
    }

    /// Stores on each disk in service that an order of `epoch` was followed, and returns as soon as one has it. A full disk
    /// writes it with its next change.
    ///
    /// # Errors
    /// [`DiskError::NoDisk`] if no disk is in service, or the error of a disk if every one failed to store it.
    pub async fn set_epoch(&self, epoch: Epoch) -> Result<(), DiskError> {
        if self.serving().next().is_none() {
            return Err(DiskError::NoDisk);
        }
        self.on_all_disks(|disk| async move { disk.commit(vec![Change::Epoch(epoch)]).await })
            .await
    }

    /// Returns the space, disk and chunk counts for the heartbeat; the space is as it was measured last, and each file
    /// system counts once. `streams` is 0: the store does not know it.
    #[must_use]
    pub fn load(&self) -> Load {
        let mut load = Load {
            disks_failed: self.0.absent.len() as u16,
            ..Load::default()
        };
        let mut counted = BTreeSet::new();
        for disk in &self.0.disks {
            load.chunks += disk.chunk_count();
            // A disk on which a write failed serves what it has, but an operator must check it.
            if disk.is_failing() || !disk.serves() {
                load.disks_failed += 1;
                continue;
            }
            load.disks_ok += 1;
            // Its chunks are being replicated to other servers: its space does not count for this one.
            if disk.is_draining() {
                continue;
            }
            if disk.device.is_some_and(|device| !counted.insert(device)) {
                continue;
            }
            let space = disk.space.last();
            load.bytes_total += space.total;
            if disk.writable(space.free) {
                let spare = disk.usable(space);
                // The space of removed small chunks is freed later. Not more than is free is counted, so that it is freed in
                // time.
                let garbage = disk.index().map_or(0, |index| index.garbage());
                load.bytes_free += spare + garbage.min(spare);
            }
        }
        load
    }

    /// Returns the damage reports that no master has taken yet.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.0.damage.lock().values().cloned().collect()
    }

    /// Removes the reports in `taken`, which a master has accepted.
    pub fn damage_taken(&self, taken: &[Damage]) {
        let mut damage = self.0.damage.lock();
        damage.retain(|_, kept| !taken.contains(kept));
    }

    /// Returns whether another damage report fits in before a master takes some.
    pub(crate) fn takes_reports(&self) -> bool {
        self.0.damage.lock().len() < DAMAGE_MAX
    }

    /// Returns every disk that was opened, whether it is in service or not.
    pub(crate) fn disks(&self) -> &[Arc<Disk>] {
        &self.0.disks
    }

    /// Queues a damage report for the next heartbeat: replica `replica` of `chunk` cannot be trusted, because of `what`.
    pub(crate) fn report(&self, chunk: ChunkId, replica: ReplicaNumber, what: &str) {
        let mut damage = self.0.damage.lock();
        if damage.len() < DAMAGE_MAX {
            let what = what.to_owned();
            damage.insert(chunk, Damage { chunk, replica, what });
        }
    }

    /// Returns the directories that could not be opened, each with its error.
    pub(super) fn absent(&self) -> &[(PathBuf, DiskError)] {
        &self.0.absent
    }

    /// Returns whether the masters have recently ordered the replica dropped.
    #[must_use]
    pub fn was_dropped(&self, chunk: ChunkId, replica: ReplicaNumber) -> bool {
        self.0.dropped.lock().contains((chunk, replica))
    }

    /// Returns the disks that are in service.
    pub(super) fn serving(&self) -> impl Iterator<Item = &Arc<Disk>> {
        self.0.disks.iter().filter(|disk| disk.serves())
    }

    /// Locks `chunk` for writing replica `replica`.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if the replica was dropped before: its writer's token may outlive the drop order;
    /// [`DiskError::InUse`] as for `claim`.
    pub(super) fn claim_to_write(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Arc<ChunkLock>, DiskError> {
        let claim = self.claim(chunk, replica)?;
        // After the lock is taken: a drop that comes later finds the lock.
        if self.was_dropped(chunk, replica) {
            let why = format!("replica {replica} has been deleted");
            return Err(DiskError::Fenced { chunk, why });
        }
        Ok(claim)
    }

    /// Locks `chunk` for a change of its replica `replica`.
    ///
    /// # Errors
    /// [`DiskError::InUse`] if another operation has locked the chunk.
    pub(super) fn claim(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Arc<ChunkLock>, DiskError> {
        let mut claims = self.0.claims.lock();
        if claims.contains_key(&chunk) {
            return Err(DiskError::InUse { chunk });
        }
        let cancelled = CancellationToken::new();
        claims.insert(chunk, (replica, cancelled.clone()));
        Ok(Arc::new(ChunkLock {
            chunk,
            claims: Arc::clone(&self.0.claims),
            cancelled,
        }))
    }

    /// Finds replica `replica` of `chunk`. Returns `None` only if every disk has answered that it has no record of it.
    ///
    /// # Errors
    /// The error of a disk that could not answer or is out of service, unless a sealed record was found on another.
    pub(super) async fn find(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Option<Found>, DiskError> {
        let is_it = |record: &Record| record.replica == replica;
        let is_sealed = |record: &Record| is_it(record) && record.state == State::Sealed;
        let mut seen = self.lookup_all_disks(chunk, is_sealed).await;
        // The replica may have moved from a disk that answered late to one that answered early.
        if seen.found.is_empty() && seen.unknown.is_none() && self.0.disks.len() > 1 {
            seen = self.lookup_all_disks(chunk, is_sealed).await;
        }
        let best = seen.best(is_it);
        match (best, self.silence(&seen)) {
            // Sealed is final, whatever a disk that does not answer may hold.
            (Some(best), _) if best.record.state == State::Sealed => Ok(Some(best)),
            (best, _) if seen.unknown.is_none() && best.is_some() => Ok(best),
            (best, silence) => silence.map_or(Ok(best), Err),
        }
    }

    /// Finds `chunk` for a new write. Disks out of service count as empty: otherwise one failed disk among several would refuse
    /// every write. A record on one of them belongs to an older attempt or to a replica that the masters have given up.
    pub(super) async fn find_to_write(&self, chunk: ChunkId) -> Result<Option<Found>, DiskError> {
        let seen = self.lookup_all_disks(chunk, |_| false).await;
        let best = seen.best(|_| true);
        seen.unknown.map_or(Ok(best), Err)
    }

    /// Returns why the disks that answered `seen` may not hold all records of a chunk; `None` if they do.
    pub(super) fn silence(&self, seen: &LookupResult) -> Option<DiskError> {
        let absent = || {
            self.0.absent.first().map(|(dir, error)| DiskError::Failed {
                dir: dir.clone(),
                why: error.to_string(),
            })
        };
        let silent = seen.unknown.clone().or_else(|| seen.failed.clone());
        silent.or_else(absent)
    }

    /// Looks `chunk` up on every disk at once, until a record satisfies `enough`: the other disks may hang. A disk that was out
    /// of service for a while may hold a record beside another disk's.
    pub(super) async fn lookup_all_disks(&self, chunk: ChunkId, enough: impl Fn(&Record) -> bool) -> LookupResult {
        let mut seen = LookupResult::default();
        let mut asked = FuturesUnordered::new();
        for disk in &self.0.disks {
            match disk.index() {
                Ok(index) => match index.record_in_memory(chunk) {
                    Some(record) => seen.add(disk, Ok(record)),
                    None => asked.push(async move { (disk, disk.reads.run(move || index.record(chunk)).await) }),
                },
                Err(e) => seen.add(disk, Err(e)),
            }
        }
        while !seen.found.iter().any(|found| enough(&found.record)) {
            let Some((disk, record)) = asked.next().await else {
                break;
            };
            seen.add(disk, record);
        }
        seen
    }

    /// Chooses the disk for the new chunk `chunk` by rendezvous hashing, weighted by free space. Disks that take new chunks come
    /// first; if there is none, the write to the chosen disk returns the reason.
    /// The chunk has at most `length` bytes, and its file wants `class`.
    pub(super) fn disk_for(&self, chunk: ChunkId, class: StorageClass, length: u64) -> Result<Arc<Disk>, DiskError> {
        let is_mixed = self.is_mixed();
        let rank = |disk: &&Arc<Disk>| {
            let space = disk.space.last();
            let score = placement::rendezvous_score(chunk, disk.id(), disk.usable(space));
            // If all disks are full, a small chunk goes to the one with the most headroom left.
            (
                disk.writable(space.free),
                !self.passes_over(disk),
                is_mixed.then(|| disk.fit(class, length)),
                score,
                space.free.saturating_sub(disk.left_free()),
            )
        };
        self.serving().max_by_key(rank).cloned().ok_or(DiskError::NoDisk)
    }

    /// Returns whether the server has both SSDs and hard disks.
    pub(crate) fn is_mixed(&self) -> bool {
        self.0.disks.windows(2).any(|pair| pair[0].class() != pair[1].class())
    }

    /// Returns the position of the disk that would receive the new chunk `chunk`, or 0 if no disk is in service.
    pub(crate) fn position_of_disk_for(&self, chunk: ChunkId, class: StorageClass, length: u64) -> usize {
        let position = |chosen: Arc<Disk>| self.0.disks.iter().position(|disk| Arc::ptr_eq(disk, &chosen));
        self.disk_for(chunk, class, length).ok().and_then(position).unwrap_or(0)
    }

    /// Runs `work` on a task of its own, to its end also if the caller stops waiting: a change of disk and index is never left
    /// half done.
    ///
    /// # Errors
    /// [`DiskError::Timeout`] if `work` takes too long, as it does when its disk hangs; `work` goes on. [`DiskError::Stopping`]
    /// if its task ended early.
    pub(super) fn run_detached<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, DiskError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, DiskError>> + Send {
        let task = self.0.tasks.spawn(charge(Account::current(), work.boxed()));
        async {
            let done = timeout(self.0.patience, task).await;
            done.map_or(Err(DiskError::Timeout), |done| done.map_err(|_| DiskError::Stopping)?)
        }
    }

    /// Takes disks that hang or vanish out of service, puts hung ones back when they answer,
    /// maintains the free space of each, rebuilds damaged indexes, and checks
    /// the files that the start has left out. It never returns: drop the future to end it.
    pub async fn watch(&self) {
        let tending = self.0.disks.iter().map(|disk| self.tend(disk));
        let checking = self.0.disks.iter().map(|disk| self.check_and_rebuild(disk));
        tokio::join!(
            self.watch_time(),
            self.measure_speeds(),
            futures_util::future::join_all(checking),
            futures_util::future::join_all(tending)
        );
    }

    /// Checks the files of `disk`, and rebuilds its index when that is found damaged.
    async fn check_and_rebuild(&self, disk: &Arc<Disk>) {
        self.check_files(disk).await;
        let rebuilt = disk.rebuild_when_damaged().await;
        let dir = disk.dir.display();
        match &rebuilt {
            Ok(recovered) => {
                self.0.warm.forget_all();
                self.record_recovery(disk, recovered);
                tracing::warn!(%dir, "disk has a new index and is back in service");
            }
            Err(error) => tracing::error!(%dir, %error, "cannot rebuild the index; the disk stays out of service"),
        }
        disk.end_rebuild(rebuilt.is_ok());
        self.check_files(disk).await;
    }

    /// Checks at intervals that `disk` is still there, and maintains its free space. It never returns.
    async fn tend(&self, disk: &Arc<Disk>) {
        let mut looks = interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let tended = Arc::clone(disk);
            let tend = move || {
                tended.check_presence();
                match tended.has_failed() {
                    true => Ok(()),
                    false => tended.maintain_free_space(),
                }
            };
            if disk.serves()
                && let Err(error) = disk.scrubs.run(tend).await
            {
                tracing::debug!(dir = %disk.dir.display(), %error, "periodic check of free disk space failed");
            }
        }
    }

    /// Checks at intervals whether a disk hangs. It never returns.
    async fn watch_time(&self) {
        let mut looks = interval(LOOK.min(self.0.patience));
        loop {
            looks.tick().await;
            self.0.disks.iter().for_each(|disk| disk.detect_hang());
        }
    }

    /// Marks replica `replica` of `chunk` as set aside, durably, and reports `what` to the masters with the next heartbeat. Its
    /// bytes are kept.
    pub async fn set_aside(&self, chunk: ChunkId, replica: ReplicaNumber, what: &str) {
        tracing::error!(%chunk, %replica, what, "replica quarantined");
        self.report(chunk, replica, what);
        self.0.warm.forget(chunk);
        let store = self.clone();
        let result = self
            .run_detached(async move {
                let _claim = store.claim(chunk, replica)?;
                let found = store.find(chunk, replica).await?;
                let Some(found) = found.filter(|found| found.record.state != State::SetAside) else {
                    return Ok(());
                };
                let record = Record {
                    state: State::SetAside,
                    ..(*found.record).clone()
                };
                found.disk.commit(vec![put(chunk, Arc::new(record))]).await?;
                found.disk.holdings.unsealed(chunk, &found.record);
                store.0.warm.forget(chunk);
                Ok(())
            })
            .await;
        if let Err(error) = result {
            tracing::warn!(
                %chunk, %error,
                "cannot mark the replica as quarantined in the index; the next read will detect the damage again"
            );
        }
    }

    /// Waits for operations in progress, for one timeout at most, and closes the disks cleanly. Disks that were drained
    /// may be taken out of the configuration afterwards ([`Self::forget_drained`]).
    pub async fn close(&self) {
        self.0.tasks.close();
        if timeout(self.0.patience, self.0.tasks.wait()).await.is_ok() {
            self.forget_drained().await;
        } else {
            tracing::warn!("a disk is not responding; stopping without waiting for its pending operations");
        }
        for disk in &self.0.disks {
            let closing = Arc::clone(disk);
            let closed = disk.writes.run(move || {
                closing.close();
                Ok(())
            });
            if let Err(error) = closed.await {
                tracing::warn!(%error, "cannot close disk cleanly");
            }
        }
    }
}

#[cfg(test)]
mod tests;
