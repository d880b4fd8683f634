//! Rewrites the bad blocks of a quarantined replica in place.
//!
//! Only blocks that fail their CRC are written, and only with bytes that match it. So a crash at any point leaves the replica
//! quarantined, and no worse than it was. Its record says "sealed" again only after every block is intact and synced.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use gabion_protocol::{ChunkId, ReplicaNumber};

use super::checked::has_sound_checksums;
use super::data_dirs::chunk_path;
use super::lock::ChunkLock;
use super::lookup::Found;
use super::write::Packet;
use crate::storage::disks::disk::Disk;
use crate::storage::disks::durable::{new_file, sync_parent};
use crate::storage::error::DiskError;
use crate::storage::index::change::{Change, put};
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

/// A quarantined replica that is being repaired. The caller passes over all its blocks in order.
#[derive(Debug)]
pub(crate) struct BlockRepair {
    store: Store,
    chunk: ChunkId,
    found: Found,
    claim: Arc<ChunkLock>,
    /// The file of a large chunk.
    file: Option<Arc<File>>,
    /// The blocks of a small chunk so far. It is rewritten as a whole.
    blocks: Vec<Packet>,
    /// The offset up to which all blocks are intact.
    intact_to: u64,
}

impl Store {
    /// Begins to repair a replica. Returns `None` unless it is quarantined, and has the length and CRC that the masters know.
    ///
    /// # Errors
    /// [`DiskError::InUse`] if another operation has locked the chunk; any error of the disk.
    pub(crate) async fn begin_block_repair(
        &self,
        chunk: ChunkId,
        replica: ReplicaNumber,
        known: (u64, u32),
    ) -> Result<Option<BlockRepair>, DiskError> {
        let is_repairable = |Found { record, .. }: &Found| {
            record.state == State::SetAside && (record.length, record.crc) == known && has_sound_checksums(record)
        };
        let Some(found) = self.find(chunk, replica).await?.filter(is_repairable) else {
            return Ok(None);
        };
        let claim = self.claim_to_write(chunk, replica)?;
        let mut file = None;
        if found.record.place == Place::File {
            let (disk, held) = (Arc::clone(&found.disk), Arc::clone(&claim));
            let open = move || {
                let (_claim, path) = (held, chunk_path(&disk.dir, chunk));
                let opened = new_file().truncate(false).open(&path);
                Ok(disk
                    .open_files
                    .add(opened.map_err(|error| DiskError::io("open", &path, error))?))
            };
            file = Some(found.disk.writes.run(open).await?);
        }
        Ok(Some(BlockRepair {
            store: self.clone(),
            chunk,
            found,
            claim,
            file,
            blocks: Vec::new(),
            intact_to: 0,
        }))
    }
}

impl BlockRepair {
    /// Returns whether the masters have ordered the replica dropped.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.claim.cancelled.is_cancelled()
    }

    /// Keeps the next block if it is intact, and returns whether it is.
    pub(crate) async fn keep(&mut self, block: Range<u64>) -> bool {
        let read = self.found.read_checked(self.chunk, block).await;
        read.map(|packet| self.advance(packet)).is_ok()
    }

    /// Replaces the next block.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if `block` does not have the CRC that is stored for it; any error of the disk.
    pub(crate) async fn replace(&mut self, block: Packet) -> Result<(), DiskError> {
        let (chunk, offset, disk) = (self.chunk, block.offset, &self.found.disk);
        let range = offset..offset + block.bytes().len() as u64;
        if range.end > self.found.record.length || block.crcs() != self.found.record.crcs_in(&range) {
            let what = format!("the block at offset {offset} does not have the checksum that is stored for it");
            return Err(DiskError::Mismatch { chunk, what });
        }
        if let Some(file) = self.file.clone() {
            // Overwriting a block takes no space, so a disk that is down to its reserve can do it too.
            disk.check_not_failing()?;
            let bytes = block.bytes().clone();
            let write = move |disk: &Disk| {
                let written = file.write_all_at(&bytes, offset);
                written.map_err(|error| DiskError::io("write", &chunk_path(&disk.dir, chunk), error))
            };
            disk.write(Some(&self.claim), write).await?;
        }
        self.advance(block);
        Ok(())
    }

    fn advance(&mut self, block: Packet) {
        if block.offset == self.intact_to {
            self.intact_to += block.bytes().len() as u64;
        }
        if self.file.is_none() {
            self.blocks.push(block);
        }
    }

    /// Makes the replica durable, and ends its quarantine.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if a block was left out; any error of the disk.
    pub(crate) async fn finish(self) -> Result<(), DiskError> {
        if self.intact_to != self.found.record.length {
            let what = format!("the block at offset {} was not repaired", self.intact_to);
            return Err(DiskError::Mismatch {
                chunk: self.chunk,
                what,
            });
        }
        let store = self.store.clone();
        store.run_detached(self.seal()).await
    }

    async fn seal(self) -> Result<(), DiskError> {
        let (chunk, disk) = (self.chunk, &self.found.disk);
        let record = Arc::new(Record {
            state: State::Sealed,
            ..Record::clone(&self.found.record)
        });
        let changes = match self.file {
            Some(file) => {
                let (path, length) = (chunk_path(&disk.dir, chunk), record.length);
                let sync = move |_: &Disk| {
                    let synced = file.set_len(length).and_then(|()| file.sync_data());
                    synced.map_err(|error| DiskError::io("sync", &path, error))?;
                    sync_parent(&path)
                };
                disk.write(Some(&self.claim), sync).await?;
                vec![put(chunk, Arc::clone(&record))]
            }
            None => {
                let blob = Some(Packet::concat(chunk, 0, &self.blocks)?.bytes().clone());
                let (place, record) = (Place::Blob, Arc::clone(&record));
                // The deletion makes the old bytes garbage.
                vec![Change::Delete { chunk, place }, Change::Put { chunk, record, blob }]
            }
        };
        disk.commit(changes).await?;
        disk.count_sealed(chunk, &record);
        self.store.0.damage.lock().remove(&chunk);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ClusterId;
    use gabion_protocol::buffer::Pool;
    use gabion_protocol::messages::data::ReplicaCheck;

    use super::*;
    use crate::storage::testing::{self, chunk, new, open, packet};
    use crate::storage::{DISK_TIMEOUT, StoreOptions};

    #[tokio::test]
    async fn a_replica_is_repaired_on_a_full_disk() {
        const LENGTH: usize = 1_200_001;
        let (base, replica) = (tempfile::tempdir().unwrap(), ReplicaNumber(1));
        let dir = base.path().join("disk");
        let store = open(&[&dir]);
        testing::write(&store, new(1, 1), &packet(1, LENGTH)).await;
        let known = store.sealed(chunk(1), replica).await.unwrap().unwrap();
        let path = chunk_path(&store.disks()[0].dir, chunk(1));
        store.close().await;
        drop(store);
        let file = File::options().write(true).open(path).unwrap();
        file.write_all_at(&[9], 70_000).unwrap();

        let options = StoreOptions {
            dirs: vec![dir],
            cluster: ClusterId([7; 16]),
            reserve: Some(1 << 60),
            direct_io: true,
            allow_shared_disks: true,
            classes: [].into(),
            pool: Pool::new(4 << 20),
            patience: DISK_TIMEOUT,
        };
        let store = Store::open(&options).unwrap().0;
        let room = store.disks()[0].ask_room(0).await;
        assert!(matches!(room, Err(DiskError::NoSpace { .. })), "{room:?}");
        let check = store.verify(chunk(1), replica).await.unwrap();
        assert!(matches!(check, ReplicaCheck::Damaged { .. }), "{check:?}");

        let mut repair = store
            .begin_block_repair(chunk(1), replica, known)
            .await
            .unwrap()
            .unwrap();
        repair.replace(packet(1, LENGTH)).await.unwrap();
        repair.finish().await.unwrap();
        let check = store.verify(chunk(1), replica).await.unwrap();
        assert!(matches!(check, ReplicaCheck::Good { .. }), "{check:?}");
    }
}
