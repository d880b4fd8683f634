//! Writing small chunks, each as a whole, into the log of its disk. Those that come together share one entry and its sync.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::{ChunkId, checksum};
use tokio::time::timeout;

use super::lock::ChunkLock;
use super::write::{NewChunk, Packet};
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::change::Change;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

/// Length and CRC of a sealed chunk.
type Sealed = (u64, u32);

/// A small chunk that may be written, and is locked until it is.
pub(super) struct Prepared {
    pub(super) _claim: Arc<ChunkLock>,
    pub(super) disk: Arc<Disk>,
    pub(super) chunk: ChunkId,
    pub(super) record: Arc<Record>,
    pub(super) bytes: Bytes,
}

impl Store {
    /// Writes and seals a whole small chunk, unless it is there already. Returns its length and CRC.
    ///
    /// # Errors
    /// As [`Self::open_write`], and [`DiskError::Mismatch`] if `packet` is too long for a small chunk.
    pub async fn put_small(&self, new: NewChunk, packet: Packet) -> Result<Sealed, DiskError> {
        self.put_each_small(vec![(new, packet)]).await.swap_remove(0)
    }

    /// Writes several chunks as [`Self::put_small`] does, and returns the result of each. A chunk that is refused fails alone,
    /// and a disk fails only its own chunks.
    pub async fn put_each_small(&self, chunks: Vec<(NewChunk, Packet)>) -> Vec<Result<Sealed, DiskError>> {
        let preparing = chunks
            .into_iter()
            .map(|(new, packet)| timeout(self.0.patience, self.prepare(new, packet)));
        let (mut results, mut missing) = (Vec::new(), Vec::new());
        for (position, prepared) in join_all(preparing).await.into_iter().enumerate() {
            results.push(prepared.unwrap_or(Err(DiskError::Timeout)).map(|(sealed, chunk)| {
                missing.extend(chunk.map(|chunk| (position, chunk)));
                sealed
            }));
        }
        let mut commits = Vec::new();
        while let Some(disk) = missing.first().map(|(_, first)| Arc::clone(&first.disk)) {
            let on_disk = missing.extract_if(.., |(_, chunk)| Arc::ptr_eq(&chunk.disk, &disk));
            let (positions, chunks): (Vec<usize>, _) = on_disk.unzip();
            commits.push(async { (positions, self.run_detached(commit(disk, chunks)).await) });
        }
        for (positions, committed) in join_all(commits).await {
            if let Err(error) = committed {
                positions.into_iter().for_each(|at| results[at] = Err(error.clone()));
            }
        }
        results
    }

    /// Checks that a chunk may be written, and changes nothing. Returns its seal, and what is to be written unless it is there.
    async fn prepare(&self, new: NewChunk, packet: Packet) -> Result<(Sealed, Option<Prepared>), DiskError> {
        let (chunk, length) = (new.chunk, packet.bytes().len() as u64);
        if packet.offset != 0 || length > SMALL_CHUNK_BYTES || length > new.bytes_max {
            let what = format!("{length} bytes is too large for a small chunk");
            return Err(DiskError::Mismatch { chunk, what });
        }
        let claim = self.claim_to_write(chunk, new.replica)?;
        let crc = checksum::combine_blocks(packet.crcs(), length);
        let record = new.record(State::Sealed, Place::Blob, packet.crcs().to_vec(), length, crc);
        let found = self.find_to_write(chunk).await?;
        if !new.is_missing(&record, found.as_ref().map(|found| &*found.record))? {
            return Ok(((length, crc), None));
        }
        let disk = self.disk_for(chunk, new.class, length)?;
        disk.ask_room(length).await?;
        let prepared = Prepared {
            _claim: claim,
            disk,
            chunk,
            record,
            bytes: packet.bytes().clone(),
        };
        Ok(((length, crc), Some(prepared)))
    }
}

/// Makes `chunks` durable on `disk`.
pub(super) async fn commit(disk: Arc<Disk>, chunks: Vec<Prepared>) -> Result<(), DiskError> {
    let changes = chunks.iter().map(|prepared| Change::Put {
        chunk: prepared.chunk,
        record: Arc::clone(&prepared.record),
        blob: Some(prepared.bytes.clone()),
    });
    let committed = disk.commit(changes.collect()).await;
    if let Err(DiskError::Full { .. }) = committed {
        // So that the next ones are refused before they reach the index. The commit's error says more than this one's would.
        let _ = disk.space.now().await;
    }
    committed?;
    for prepared in &chunks {
        disk.chunks.fetch_add(1, Ordering::Relaxed);
        disk.count_sealed(prepared.chunk, &prepared.record);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::storage::testing::{new, open, packet};

    #[tokio::test]
    async fn a_batch_is_one_commit_on_each_disk_and_a_refused_chunk_fails_alone() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let store = open(&[dirs[0].path(), dirs[1].path()]);
        store.put_small(new(7, 99), packet(7, 1)).await.unwrap();
        let commits = || -> u64 {
            let buckets = store.disks().iter().flat_map(|disk| disk.counters.commits.counts());
            buckets.map(|(_, count)| count).sum()
        };
        let before = commits();
        let chunks = (1..=32).map(|counter| (new(counter, counter), packet(counter, counter as usize)));
        for (counter, result) in (1..).zip(store.put_each_small(chunks.collect()).await) {
            assert_eq!(result.ok().map(|(length, _)| length), (counter != 7).then_some(counter));
        }
        assert!((1..=2).contains(&(commits() - before)));
        store.close().await;
    }
}
