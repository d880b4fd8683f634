//! The inventory of a server, which the masters compare with their own. The digests of its disks ([`super::disk_inventory`]) show
//! which bucket differs; its replicas are then listed from the index.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::inventory::{Bucket, next_id};
use gabion_protocol::{ChunkId, ReplicaNumber};

use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::State;
use crate::storage::store::Store;

/// The inventory of a server: that of its disks in service together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StoreInventory {
    /// The number of sealed replicas on disks in service.
    pub(crate) replicas: u64,
    /// The highest chunk id that any disk has had a record of since its start.
    pub(crate) highest: Option<ChunkId>,
    /// The highest replica number seen, likewise.
    pub(crate) highest_number: ReplicaNumber,
    /// Whether every disk of the server is in service.
    pub(crate) complete: bool,
    /// For each disk that was opened, whether it is in service.
    pub(crate) serving: Vec<bool>,
    /// The number of disks whose index was found damaged while the server ran.
    pub(crate) rebuilt_indexes: usize,
}

/// The replicas of a page of a bucket, and whether there are more after them.
pub(crate) type Listed = (Vec<(ChunkId, ReplicaNumber)>, bool);

impl Store {
    /// Returns the inventory of this server.
    pub(crate) fn stock(&self) -> StoreInventory {
        let mut stock = StoreInventory {
            complete: self.has_all_disks(),
            ..StoreInventory::default()
        };
        for disk in self.disks() {
            stock.serving.push(disk.serves());
            stock.rebuilt_indexes += usize::from(disk.rebuild.has_begun());
            let inner = disk.holdings.0.lock();
            stock.highest = stock.highest.max(inner.highest);
            stock.highest_number = stock.highest_number.max(inner.highest_number);
            if disk.serves() {
                stock.replicas += inner.replicas;
            }
        }
        stock
    }

    /// Returns whether all disks that the server has had are in service, apart from those that were removed from its list.
    fn has_all_disks(&self) -> bool {
        let serving: BTreeSet<_> = self.serving().map(|disk| disk.id()).collect();
        let all = self.disks().iter().flat_map(|disk| disk.identity().disks);
        self.absent().is_empty() && all.collect::<BTreeSet<_>>().is_subset(&serving)
    }

    /// Returns the digest of the replicas of `bucket` on all disks in service.
    pub(crate) fn digest(&self, bucket: Bucket) -> u64 {
        let of = |disk: &Arc<Disk>| disk.holdings.0.lock().digests.of(bucket);
        self.serving().map(of).fold(0, u64::wrapping_add)
    }

    /// Returns how long ago a replica of `bucket` last changed on a disk in service, or the disk was opened.
    pub(crate) fn quiet(&self, bucket: Bucket) -> Duration {
        let quiet = self.serving().map(|disk| disk.holdings.quiet(bucket));
        quiet.min().unwrap_or_default()
    }

    /// Lists replicas of `bucket` after chunk `after`, in the order of chunks: at most `limit`, and never only some of a chunk's.
    ///
    /// # Errors
    /// [`DiskError`] if a disk in service cannot list its replicas: they must not look missing.
    pub(crate) async fn list_bucket(
        &self,
        bucket: Bucket,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Listed, DiskError> {
        let _listing = self.0.listing.read().await;
        let mut replicas = BTreeSet::new();
        let mut whole_until = None;
        for disk in self.serving() {
            let list = move |index: &Index| list(index, bucket, after, limit);
            let (listed, more) = disk.read_index(&disk.reads, list).await?;
            if let Some((last, _)) = listed.last().filter(|_| more) {
                // Another disk's list may reach further: the chunks in between belong to the next page.
                let until = whole_until.map_or(*last, |until: ChunkId| until.min(*last));
                whole_until = Some(until);
            }
            replicas.extend(listed);
        }
        let mut replicas: Vec<_> = replicas.into_iter().collect();
        if let Some(until) = whole_until {
            replicas.retain(|(chunk, _)| *chunk <= until);
        }
        let mut more = whole_until.is_some();
        if replicas.len() > limit {
            more = true;
            let first_left_out = replicas[limit].0;
            replicas.truncate(limit);
            // The replicas of one chunk, one on each of several disks, belong together.
            replicas.retain(|(chunk, _)| *chunk < first_left_out);
        }
        Ok((replicas, more))
    }
}

/// Lists sealed replicas of `bucket` in one index, range by range of the ids that belong to it.
fn list(index: &Index, bucket: Bucket, after: Option<ChunkId>, limit: usize) -> Result<Listed, DiskError> {
    let mut replicas = Vec::new();
    let mut more = false;
    let mut from = match after {
        None => bucket.next(ChunkId::from_bytes([0; ChunkId::BYTES])),
        Some(after) => next_id(after).and_then(|next| bucket.next(next)),
    };
    while let Some(look) = from.take() {
        index.records_from(Some(look), |chunk, record| {
            if Bucket::of(chunk) != bucket {
                from = bucket.next(chunk);
                return false;
            }
            if replicas.len() == limit {
                more = true;
                return false;
            }
            if record.state == State::Sealed {
                replicas.push((chunk, record.replica));
            }
            true
        })?;
    }
    Ok((replicas, more))
}

#[cfg(test)]
mod tests;
