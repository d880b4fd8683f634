//! The state of the disks as it is reported to the masters, and the replicas that are to leave a failing or draining disk.
//!
//! A disk on which a write failed serves what it has. Because it may fail completely, its replicas are reported to the masters,
//! some at a time and in turn, and the masters have new ones made from them. Then they are removed by drop orders, like any
//! surplus replica. The same happens to a disk that an operator is draining.

use gabion_protocol::limits::{DISKS_MAX, ERROR_TEXT_BYTES_MAX};
use gabion_protocol::messages::master::{DiskEncryption, DiskInfo, DiskState};
use gabion_protocol::{ChunkId, ReplicaNumber, encryption};

use super::disk::{Disk, WRITING_FAILED};
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::State;
use crate::storage::store::Store;

impl Store {
    /// Returns the state of each disk, including those that could not be opened.
    pub(crate) fn disk_infos(&self) -> Vec<DiskInfo> {
        let absent = self.absent().iter().map(|(dir, error)| DiskInfo {
            disk: None,
            directory: clipped(&dir.display().to_string()),
            state: DiskState::OutOfService,
            why: clipped(&error.to_string()),
            bytes_total: 0,
            bytes_free: 0,
            copies: None,
        });
        let shared = self.shared_disks();
        let opened = self.disks().iter().map(|disk| {
            let sharing = shared.iter().find(|(dir, _)| *dir == disk.dir);
            disk.info(sharing.map_or("", |(_, why)| why))
        });
        opened.chain(absent).take(DISKS_MAX).collect()
    }

    /// Returns the id and the encryption of each disk that could be opened. `is_declared` is the setting `assume_encrypted`.
    pub(crate) fn disk_encryption(&self, is_declared: bool) -> Vec<([u8; 16], DiskEncryption)> {
        let disks = self.disks().iter().take(DISKS_MAX);
        disks
            .map(|disk| (disk.id().0, encryption::of_device(disk.device, is_declared)))
            .collect()
    }

    /// Lists at most `limit` sealed replicas on failing and draining disks, of chunks after `after`. Also returns the chunk after
    /// which to continue, or `None` if these were all.
    ///
    /// # Errors
    /// [`DiskError`] if such a disk cannot list its replicas.
    pub(crate) async fn leaving(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<(Vec<(ChunkId, ReplicaNumber)>, Option<ChunkId>), DiskError> {
        let (mut replicas, mut more) = (Vec::new(), false);
        for disk in self.serving().filter(|disk| disk.is_failing() || disk.is_draining()) {
            let list = move |index: &Index| {
                let mut found = Vec::new();
                index.records_after(after, |chunk, record| {
                    if record.state == State::Sealed {
                        found.push((chunk, record.replica));
                    }
                    found.len() < limit
                })?;
                Ok(found)
            };
            let found = disk.read_index(&disk.reads, list).await?;
            more |= found.len() == limit;
            replicas.extend(found);
        }
        replicas.sort_unstable();
        more |= replicas.len() > limit;
        replicas.truncate(limit);
        let next = replicas.last().filter(|_| more).map(|(chunk, _)| *chunk);
        Ok((replicas, next))
    }
}

impl Disk {
    /// Returns the device of the disk's file system, its size and its used bytes, or `None` unless the disk is healthy and is to
    /// stay. The space of removed small chunks counts as free, although it is reclaimed later.
    pub(crate) fn usage(&self) -> Option<(u64, u64, u64)> {
        let garbage = self.index().ok()?.garbage();
        let space = self.space.last();
        let used = space.total.saturating_sub(space.free + garbage);
        let is_healthy = !self.is_failing() && !self.speed.is_avoided();
        (is_healthy && !self.is_draining() && space.total > 0).then_some((self.device?, space.total, used))
    }

    /// Describes the disk. `warning` is reported as the reason if the disk is serving.
    fn info(&self, warning: &str) -> DiskInfo {
        let space = self.space.last();
        let spare = self.usable(space);
        let failed = self.index().err().map(|error| match error {
            DiskError::Failed { why, .. } => why,
            other => other.to_string(),
        });
        let (state, why) = match failed {
            Some(why) => (DiskState::OutOfService, why),
            None if self.is_failing() => (DiskState::Failing, WRITING_FAILED.to_owned()),
            None if self.is_draining() => (DiskState::Draining, "an operator is draining it".to_owned()),
            None if space.lacks_inodes => (DiskState::Full, "its file system has no free inodes".to_owned()),
            None if spare == 0 || !self.writable(space.free) => {
                let why = format!(
                    "it has {} bytes free and must keep {} bytes in reserve",
                    space.free,
                    self.left_free() + self.headroom()
                );
                (DiskState::Full, why)
            }
            None => (DiskState::Serving, warning.to_owned()),
        };
        DiskInfo {
            disk: Some(self.id().0),
            directory: clipped(&self.dir.display().to_string()),
            state,
            why: clipped(&why),
            bytes_total: space.total,
            bytes_free: if state == DiskState::Serving { spare } else { 0 },
            copies: Some(self.holdings.replicas()),
        }
    }
}

fn clipped(text: &str) -> String {
    gabion_protocol::text::cut(text, ERROR_TEXT_BYTES_MAX).to_owned()
}
