//! Gives a chunk's file its record back after the index and the log have both lost it. The file may be the chunk's last replica.
//!
//! Only the masters know whether a file without a record is a replica, or a leftover of a crash. They also know its checksum.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::hint::Hint;
use gabion_protocol::limits::PACKET_BYTES;
use gabion_protocol::messages::master::ChunkInfo;
use gabion_protocol::{ChunkId, Ino, ReplicaNumber, checksum};

use crate::storage::chunks::data_dirs::{chunk_path, for_each_file_in};
use crate::storage::chunks::page_cache::drop_cache;
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::change::put;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

/// Longest wait before each step while the disk has foreground work.
const PATIENCE: Duration = Duration::from_millis(20);

impl Disk {
    /// Returns the chunks whose files in the data directory `low` have no record, or an open one.
    pub(crate) async fn unrecorded_files(&self, low: u8) -> Result<Vec<ChunkId>, DiskError> {
        self.foreground.wait_until_idle(PATIENCE).await;
        let dir = self.dir.clone();
        let list = move |index: &Index| {
            let mut found = Vec::new();
            for_each_file_in(&dir, low, |chunk, _| {
                if let Some(chunk) = chunk
                    && index.record(chunk)?.is_none_or(|record| record.state == State::Open)
                {
                    found.push(chunk);
                }
                Ok(())
            })?;
            Ok(found)
        };
        self.read_index(&self.scrubs, list).await
    }

    /// Returns the CRCs of the blocks in the file of `chunk`; `None` if that cannot be read, or has another `length`.
    async fn block_crcs(&self, chunk: ChunkId, length: u64) -> Result<Option<Vec<u32>>, DiskError> {
        let mut crcs = Vec::new();
        for offset in (0..length).step_by(PACKET_BYTES) {
            self.foreground.wait_until_idle(PATIENCE).await;
            let path = chunk_path(&self.dir, chunk);
            let read = move || {
                let file = File::open(path).ok()?;
                let mut bytes = vec![0; PACKET_BYTES.min((length - offset) as usize)];
                file.read_exact_at(&mut bytes, offset).ok()?;
                drop_cache(&file);
                (file.metadata().ok()?.len() == length).then(|| checksum::block_crcs(&bytes))
            };
            let Some(more) = self.scrubs.run(move || Ok(read())).await? else {
                return Ok(None);
            };
            crcs.extend(more);
        }
        Ok(Some(crcs))
    }
}

impl Store {
    /// Seals the file on `disk` as the `replica` that the masters' `row` lists for this server, if it has the content that `row`
    /// describes. Returns whether it has done so.
    pub(crate) async fn restore_record(
        &self,
        disk: &Arc<Disk>,
        row: &ChunkInfo,
        replica: ReplicaNumber,
    ) -> Result<bool, DiskError> {
        let chunk = row.chunk;
        let claim = match self.claim_to_write(chunk, replica) {
            Err(DiskError::Fenced { .. }) => return Ok(false),
            claim => claim?,
        };
        let mut seen = self.lookup_all_disks(chunk, |_| false).await;
        seen.unknown.map_or(Ok(()), Err)?;
        let open = seen.found.pop_if(|found| {
            Arc::ptr_eq(&found.disk, disk) && found.record.state == State::Open && found.record.replica == replica
        });
        if !seen.found.is_empty() {
            return Ok(false);
        }
        let crcs = disk.block_crcs(chunk, row.length).await?;
        let Some(crcs) = crcs.filter(|crcs| checksum::combine_blocks(crcs, row.length) == row.crc) else {
            return Ok(false);
        };
        let open = open.map(|found| found.record);
        let record = Arc::new(Record {
            state: State::Sealed,
            place: Place::File,
            generation: row.generation,
            replica,
            owner: open.as_ref().map_or(Ino(0), |open| open.owner),
            file_offset: open.as_ref().map_or(0, |open| open.file_offset),
            length: row.length,
            crc: row.crc,
            crcs,
            hint: open.as_ref().map_or_else(Hint::default, |open| open.hint.clone()),
        });
        let disk = Arc::clone(disk);
        let commit = async move {
            disk.commit(vec![put(chunk, Arc::clone(&record))]).await?;
            disk.chunks.fetch_add(open.is_none().into(), Ordering::Relaxed);
            disk.holdings.sealed(chunk, &record);
            drop(claim);
            Ok(true)
        };
        self.run_detached(commit).await
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::data::ReplicaCheck;
    use gabion_protocol::messages::master::ChunkState;

    use super::*;
    use crate::storage::testing::{chunk, new, open, packet, write};

    #[tokio::test]
    async fn a_file_gets_its_record_back_only_if_it_has_the_content_that_the_masters_expect() {
        let (dir, replica) = (tempfile::tempdir().unwrap(), ReplicaNumber(1));
        let store = open(&[dir.path()]);
        write(&store, new(1, 1), &packet(1, PACKET_BYTES)).await;
        let lost = store.find(chunk(1), replica).await.unwrap().unwrap().record;
        store.close().await;
        drop(store);
        for name in ["index", "log"] {
            std::fs::remove_dir_all(dir.path().join(name)).unwrap();
        }
        let store = open(&[dir.path()]);
        let disk = &store.disks()[0];
        assert_eq!(disk.unrecorded_files(1).await.unwrap(), [chunk(1)]);
        for (length, crc, is_restored) in [
            (lost.length, !lost.crc, false),
            (lost.length + 1, lost.crc, false),
            (lost.length, lost.crc, true),
            (lost.length, lost.crc, false),
        ] {
            let row = ChunkInfo {
                chunk: chunk(1),
                state: ChunkState::Sealed,
                generation: lost.generation,
                length,
                crc,
                references: 1,
                wanted: 1,
                replicas: Vec::new(),
            };
            assert_eq!(store.restore_record(disk, &row, replica).await.unwrap(), is_restored);
        }
        assert_eq!((store.load().chunks, store.stock().replicas), (1, 1));
        let check = store.verify(chunk(1), replica).await.unwrap();
        assert!(matches!(check, ReplicaCheck::Good { .. }), "{check:?}");
    }
}
