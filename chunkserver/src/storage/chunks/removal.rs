//! Dropping replicas: only a master's order does it.
//!
//! The record is deleted first, then the file: a crash in between leaves a file without a record, which counts for nothing and is
//! deleted when the masters repeat the order, as they do until it is confirmed. The other way round would leave the record of a
//! sealed chunk without its file, which is what damage looks like; a reader that comes in between would see it too.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use gabion_protocol::{ChunkId, ReplicaNumber};

use super::data_dirs::chunk_path;
use super::lock::ChunkLock;
use super::lookup::Found;
use crate::storage::disks::disk::Disk;
use crate::storage::disks::durable::{remove_if_there, sync_parent};
use crate::storage::error::DiskError;
use crate::storage::index::change::Change;
use crate::storage::index::record::Place;
use crate::storage::store::Store;

impl Store {
    /// Executes drop orders, which the masters have logged, and returns those done, also for replicas that were never
    /// here. A replica that is being written is not dropped: its writer is stopped, and the masters repeat the order.
    /// All orders run in parallel: the caller limits their number.
    pub async fn drop_replicas(&self, orders: &[(ChunkId, ReplicaNumber)]) -> Vec<(ChunkId, ReplicaNumber)> {
        // They share the syncs of the index. The results are in order, so that replies are deterministic.
        let drops = orders.iter().map(|&(chunk, replica)| self.obey_drop(chunk, replica));
        join_all(drops).await.into_iter().flatten().collect()
    }

    /// Executes one drop order and returns its replica if that is done.
    async fn obey_drop(&self, chunk: ChunkId, replica: ReplicaNumber) -> Option<(ChunkId, ReplicaNumber)> {
        let store = self.clone();
        let dropping = async move { store.drop_replica(chunk, replica).await };
        match self.run_detached(dropping).await {
            Ok(()) => return Some((chunk, replica)),
            Err(DiskError::InUse { .. }) => match self.0.claims.lock().get(&chunk) {
                Some((holder, cancelled)) if *holder == replica => cancelled.cancel(),
                _ => {}
            },
            Err(error) => tracing::warn!(
                %chunk, %replica, %error,
                "cannot delete replica; the deletion will be retried"
            ),
        }
        None
    }

    /// Removes a replica from every disk that has it, and refuses later writes of it.
    ///
    /// # Errors
    /// [`DiskError::InUse`] if another operation has locked the chunk; the error of a disk that may still have the replica.
    async fn drop_replica(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<(), DiskError> {
        self.0.dropped.lock().insert((chunk, replica), Instant::now());
        let claim = self.claim(chunk, replica)?;
        let seen = self.lookup_all_disks(chunk, |_| false).await;
        if let Some(error) = seen.unknown {
            return Err(error);
        }
        let mut here = false;
        for found in seen.found.iter().filter(|found| found.record.replica == replica) {
            here = true;
            self.remove(found, chunk, &claim).await?;
        }
        if here {
            self.0.damage.lock().remove(&chunk);
            tracing::info!(%chunk, %replica, "replica deleted");
            return Ok(());
        }
        // A crash may leave a file without a record: of a write that was never acknowledged, or of an interrupted drop.
        let of_another = |disk: &Arc<Disk>| seen.found.iter().any(|found| Arc::ptr_eq(&found.disk, disk));
        for disk in self.serving().filter(|disk| !of_another(disk)) {
            remove_file(disk, chunk, Arc::clone(&claim)).await?;
        }
        self.silence(&seen).map_or(Ok(()), Err)
    }

    /// Removes a replica from a disk: the record first, then the file.
    pub(super) async fn remove(&self, found: &Found, chunk: ChunkId, claim: &Arc<ChunkLock>) -> Result<(), DiskError> {
        let disk = &found.disk;
        let deletion = async || {
            let place = found.record.place;
            if place == Place::Blob {
                let index = disk.index()?;
                if !index.is_removed_from_memory(chunk) {
                    // Read here first: commits would wait while the one thread that writes the index reads the disk.
                    disk.reads.run(move || index.prepare_removal(chunk)).await?;
                }
            }
            disk.commit(vec![Change::Delete { chunk, place }]).await?;
            disk.holdings.unsealed(chunk, &found.record);
            Ok(())
        };
        self.0.warm.forget(chunk);
        match deletion().await {
            Ok(()) => remove_file(disk, chunk, Arc::clone(claim)).await?,
            // The disk has no space even for the deletion of a record: removing the file may free some. A crash before the second
            // attempt leaves a record without a file, which a start takes for damage; the order is repeated all the same.
            Err(DiskError::Full { .. }) => {
                remove_file(disk, chunk, Arc::clone(claim)).await?;
                deletion().await?;
            }
            Err(error) => return Err(error),
        }
        disk.count_dropped();
        self.0.warm.forget(chunk);
        Ok(())
    }
}

/// Removes the file of `chunk` durably, if there is one.
pub(super) async fn remove_file(disk: &Arc<Disk>, chunk: ChunkId, claim: Arc<ChunkLock>) -> Result<(), DiskError> {
    let (this, path) = (Arc::clone(disk), chunk_path(&disk.dir, chunk));
    let remove = move || {
        let _claim = claim;
        // Its blocks are free when it is deleted and closed.
        this.open_files.close_unused();
        if remove_if_there(&path)? {
            sync_parent(&path)?;
        }
        Ok(())
    };
    disk.writes.run(remove).await
}
