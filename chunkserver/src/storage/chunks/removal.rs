//! Dropping replicas: only a master's order does it.
//!
//! The record is deleted first, then the file: a crash in between leaves a file without a record, which counts for nothing and is
//! deleted when the masters repeat the order, as they do until it is confirmed. The other way round would leave the record of a
//! sealed chunk without its file, which is what damage looks like; a reader that comes in between would see it too.
//!
//! The replicas of a batch take each step together. So a disk commits once for all their records, and its file system commits its
//! journal once for all their files.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use gabion_protocol::{ChunkId, ReplicaNumber};
use tokio::time::timeout;

use super::lock::ChunkLock;
use super::lookup::Found;
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::change::Change;
use crate::storage::index::record::{Place, Record};
use crate::storage::store::Store;

type Outcome = Result<(), DiskError>;

/// The removal of a locked chunk from one disk.
struct Removal {
    disk: Arc<Disk>,
    claim: Arc<ChunkLock>,
    /// `None` if the disk can have only a leftover file.
    record: Option<Arc<Record>>,
}

impl Removal {
    /// Prepares the removal of a replica that has a record.
    async fn of(found: &Found, claim: &Arc<ChunkLock>) -> Result<Self, DiskError> {
        let (Found { disk, record }, chunk) = (found.clone(), claim.chunk);
        let index = disk.index()?;
        if record.place == Place::Blob && !index.is_removed_from_memory(chunk) {
            // Read here first: commits would wait while the one thread that writes the index reads the disk.
            disk.reads.run(move || index.prepare_removal(chunk)).await?;
        }
        Ok(Self {
            disk,
            claim: Arc::clone(claim),
            record: Some(record),
        })
    }

    fn of_leftover(disk: &Arc<Disk>, claim: &Arc<ChunkLock>) -> Self {
        Self {
            disk: Arc::clone(disk),
            claim: Arc::clone(claim),
            record: None,
        }
    }
}

impl Store {
    /// Executes drop orders, which the masters have logged, and returns those done, also for replicas that were never
    /// here. A replica that is being written is not dropped: its writer is stopped, and the masters repeat the order.
    /// The orders form one batch: the caller limits their number.
    pub async fn drop_replicas(&self, orders: &[(ChunkId, ReplicaNumber)]) -> Vec<(ChunkId, ReplicaNumber)> {
        let plans = orders
            .iter()
            .map(|&(chunk, replica)| timeout(self.0.patience, self.plan_drop(chunk, replica)));
        let (mut outcomes, mut removals, mut were_here) = (Vec::new(), Vec::new(), Vec::new());
        for (position, plan) in join_all(plans).await.into_iter().enumerate() {
            let plan = plan.unwrap_or(Err(DiskError::Timeout));
            let (planned, outcome) = plan.unwrap_or_else(|error| (Vec::new(), Err(error)));
            were_here.push(planned.iter().any(|removal| removal.record.is_some()));
            removals.extend(planned.into_iter().map(|removal| (position, removal)));
            outcomes.push(outcome);
        }
        for (position, error) in self.remove_from_disks(removals).await {
            outcomes[position] = Err(error);
        }
        for ((&(chunk, replica), outcome), was_here) in orders.iter().zip(&outcomes).zip(were_here) {
            match outcome {
                Ok(()) if was_here => {
                    self.0.damage.lock().remove(&chunk);
                    tracing::info!(%chunk, %replica, "replica deleted");
                }
                Ok(()) | Err(DiskError::InUse { .. }) => {}
                Err(error) => tracing::warn!(
                    %chunk, %replica, %error,
                    "cannot delete replica; the deletion will be retried"
                ),
            }
        }
        let results = orders.iter().zip(outcomes);
        results
            .filter_map(|(order, outcome)| outcome.is_ok().then_some(*order))
            .collect()
    }

    /// Locks a replica and refuses later writes of it. Returns its removals, and the outcome of the order if they all succeed.
    ///
    /// # Errors
    /// [`DiskError::InUse`] if another operation has locked the chunk; the error of a disk that may still have the replica.
    async fn plan_drop(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<(Vec<Removal>, Outcome), DiskError> {
        self.0.dropped.lock().insert((chunk, replica), Instant::now());
        let claim = self
            .claim(chunk, replica)
            .inspect_err(|_| self.stop_writer(chunk, replica))?;
        let seen = self.lookup_all_disks(chunk, |_| false).await;
        if let Some(error) = seen.unknown {
            return Err(error);
        }
        let mut removals = Vec::new();
        for found in seen.found.iter().filter(|found| found.record.replica == replica) {
            removals.push(Removal::of(found, &claim).await?);
        }
        if !removals.is_empty() {
            return Ok((removals, Ok(())));
        }
        // A crash may leave a file without a record: of a write that was never acknowledged, or of an interrupted drop.
        let of_another = |disk: &Arc<Disk>| seen.found.iter().any(|found| Arc::ptr_eq(&found.disk, disk));
        let disks = self.serving().filter(|disk| !of_another(disk));
        removals.extend(disks.map(|disk| Removal::of_leftover(disk, &claim)));
        Ok((removals, self.silence(&seen).map_or(Ok(()), Err)))
    }

    fn stop_writer(&self, chunk: ChunkId, replica: ReplicaNumber) {
        match self.0.claims.lock().get(&chunk) {
            Some((holder, cancelled)) if *holder == replica => cancelled.cancel(),
            _ => {}
        }
    }

    /// Carries out numbered removals in one batch for each disk, and returns the numbers and errors of those that have failed.
    async fn remove_from_disks(&self, mut removals: Vec<(usize, Removal)>) -> Vec<(usize, DiskError)> {
        let mut batches = Vec::new();
        while let Some(disk) = removals.first().map(|(_, first)| Arc::clone(&first.disk)) {
            let on_disk = removals.extract_if(.., |(_, removal)| Arc::ptr_eq(&removal.disk, &disk));
            let (positions, batch): (Vec<_>, Vec<_>) = on_disk.unzip();
            let store = self.clone();
            let removing = self.run_detached(async move { store.remove_batch(&disk, &batch).await });
            batches.push(async { (positions, removing.await) });
        }
        let mut failures = Vec::new();
        for (positions, outcomes) in join_all(batches).await {
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); positions.len()]);
            let numbered = positions.into_iter().zip(outcomes);
            failures.extend(numbered.filter_map(|(position, outcome)| Some((position, outcome.err()?))));
        }
        failures
    }

    /// Removes one replica of the locked chunk from its disk.
    pub(super) async fn remove(&self, found: &Found, claim: &Arc<ChunkLock>) -> Outcome {
        let batch = [Removal::of(found, claim).await?];
        self.remove_batch(&found.disk, &batch).await?.swap_remove(0)
    }

    /// Removes the records of `batch` from `disk`, and then the files. Returns the outcome for each file.
    async fn remove_batch(&self, disk: &Arc<Disk>, batch: &[Removal]) -> Result<Vec<Outcome>, DiskError> {
        let outcomes = match self.remove_records(disk, batch).await {
            Ok(()) => remove_files(disk, batch).await,
            // The disk has no space even for the deletion of a record: removing the file may free some. A crash before the second
            // attempt leaves a record without a file, which a start takes for damage; the order is repeated all the same.
            Err(DiskError::Full { .. }) => {
                let outcomes = remove_files(disk, batch).await;
                self.remove_records(disk, batch).await?;
                outcomes
            }
            Err(error) => return Err(error),
        };
        for removal in batch.iter().filter(|removal| removal.record.is_some()) {
            disk.count_dropped();
            self.0.warm.forget(removal.claim.chunk);
        }
        Ok(outcomes)
    }

    async fn remove_records(&self, disk: &Disk, batch: &[Removal]) -> Outcome {
        let records = Vec::from_iter(
            batch
                .iter()
                .filter_map(|removal| Some((removal.claim.chunk, removal.record.as_ref()?))),
        );
        if records.is_empty() {
            return Ok(());
        }
        let mut changes = Vec::new();
        for &(chunk, record) in &records {
            self.0.warm.forget(chunk);
            changes.push(Change::Delete {
                chunk,
                place: record.place,
            });
        }
        disk.commit(changes).await?;
        for (chunk, record) in records {
            disk.holdings.unsealed(chunk, record);
        }
        Ok(())
    }
}

/// Removes the file of the locked chunk durably, if there is one.
pub(super) async fn remove_file(disk: &Arc<Disk>, claim: &Arc<ChunkLock>) -> Outcome {
    remove_files(disk, &[Removal::of_leftover(disk, claim)])
        .await
        .swap_remove(0)
}

/// Removes the files of `batch` with at most one sync, and returns the outcome for each.
async fn remove_files(disk: &Arc<Disk>, batch: &[Removal]) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    // One at a time, so that the disk's other threads stay free for writers.
    for removal in batch {
        let (this, claim) = (Arc::clone(disk), Arc::clone(&removal.claim));
        let unlink = move || {
            // Its blocks are free when it is deleted and closed.
            this.open_files.close_unused();
            this.unlinker.unlink(&this.dir, claim.chunk)
        };
        outcomes.push(disk.writes.run(unlink).await);
    }
    let this = Arc::clone(disk);
    if let Err(error) = disk.writes.run(move || this.unlinker.sync(&this.dir)).await {
        outcomes.fill(Err(error));
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gabion_simulated_kernel::{self as kernel, disk};

    use super::*;
    use crate::storage::chunk_path;
    use crate::storage::testing::{chunk, open};

    /// Each move between disks, and each drop of an unused replica, looks for a leftover file on all disks of the server.
    #[kernel::test]
    async fn looking_for_a_leftover_syncs_only_after_a_start_or_an_unlink() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        std::fs::write(chunk_path(dir.path(), chunk(3)), b"leftover").unwrap();
        disk::set_sync_time(Duration::from_secs(1));
        let mut syncs = Vec::new();
        for counter in 1..=4 {
            let (orders, began) = ([(chunk(counter), ReplicaNumber(1))], kernel::now());
            assert_eq!(store.drop_replicas(&orders).await, orders);
            syncs.push((kernel::now() - began).as_secs());
        }
        assert_eq!(syncs, [1, 0, 1, 0]);
        store.close().await;
    }
}
