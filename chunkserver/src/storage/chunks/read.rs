//! Reading sealed chunks: stored bytes with their stored CRCs.
//!
//! The data of a large chunk stays in the page cache, where [`super::load`] puts it.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::limits::{BLOCK_BYTES, READ_BYTES_MAX};
use gabion_protocol::messages::data::ReplicaRecord;
use gabion_protocol::{ChunkId, ReplicaId, ReplicaNumber};
use rustix::fs::{Advice, OFlags};

use super::checked::has_sound_checksums;
use super::data_dirs::chunk_path;
use super::handle_cache::Entry;
use super::load::unless_stalled;
use super::lookup::Found;
use super::page_cache::{cached, copied};
use crate::storage::checks::listing::described;
use crate::storage::chunks::write::Packet;
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::scheduler::Work;
use crate::storage::store::Store;

/// Whole blocks of a chunk, with their checksums.
#[derive(Debug, Clone)]
pub struct Blocks {
    /// Offset of the first block in the chunk.
    pub offset: u64,
    /// CRC of each block.
    pub crcs: Vec<u32>,
    /// Length of the whole chunk.
    pub chunk_length: u64,
    /// CRC of the whole chunk.
    pub chunk_crc: u32,
    /// The bytes.
    pub data: Data,
}

impl Blocks {
    fn new(record: &Record, range: &Range<u64>, data: Data) -> Self {
        Self {
            offset: range.start,
            crcs: record.crcs_in(range).to_vec(),
            chunk_length: record.length,
            chunk_crc: record.crc,
            data,
        }
    }

    /// Returns the offset in the chunk that follows the last block.
    pub(crate) fn end(&self) -> u64 {
        self.chunk_length
            .min(self.offset + (self.crcs.len() * BLOCK_BYTES) as u64)
    }
}

/// The bytes of [`Blocks`], in memory or in a file.
#[derive(Debug, Clone)]
pub enum Data {
    /// In memory.
    Bytes(Bytes),
    /// In a file, from the blocks' offset on, and in the page cache as far as possible.
    File {
        /// The file.
        file: Arc<File>,
        /// Length in bytes.
        len: usize,
    },
}

impl Store {
    /// Returns the whole blocks of the sealed replica `replica` of `chunk` that cover `length` bytes from `offset` on, as far as
    /// the chunk goes and up to [`READ_BYTES_MAX`]. Damage that is found sets the replica aside. Such a replica still serves
    /// the blocks that match their CRCs.
    ///
    /// # Errors
    /// [`DiskError::Missing`] if it is not here; [`DiskError::Unsealed`] if it is still open; [`DiskError::SetAside`] or
    /// [`DiskError::Damaged`] if these blocks cannot be trusted; [`DiskError::Range`] if `offset` is behind its end; any error of its disk.
    pub async fn read(
        &self,
        chunk: ChunkId,
        replica: ReplicaNumber,
        offset: u64,
        length: u32,
    ) -> Result<Blocks, DiskError> {
        let mut read = self.read_sealed(chunk, replica, offset, length).await;
        if matches!(read, Err(DiskError::Missing { .. })) && self.disks().len() > 1 {
            // It may have moved to another disk while it was read.
            read = Box::pin(self.read_sealed(chunk, replica, offset, length)).await;
        }
        match read {
            Err(error @ (DiskError::Damaged { .. } | DiskError::SetAside { .. })) => {
                Box::pin(self.read_damaged(chunk, replica, offset, length))
                    .await
                    .ok_or(error)
            }
            read => read,
        }
    }

    /// Returns the bytes of `blocks`, which [`Self::read`] or a proxy has returned, in memory.
    pub(crate) async fn bytes_of(&self, (chunk, replica): ReplicaId, blocks: &Blocks) -> Result<Bytes, DiskError> {
        let (file, mut bytes) = match &blocks.data {
            Data::Bytes(bytes) => return Ok(bytes.clone()),
            Data::File { file, len } => (Arc::clone(file), vec![0; *len]),
        };
        let disk = self.entry(chunk, replica).await?.found.disk;
        let (path, offset) = (chunk_path(&disk.dir, chunk), blocks.offset);
        let read = move || match file.read_exact_at(&mut bytes, offset) {
            Ok(()) => Ok(Bytes::from(bytes)),
            Err(error) => Err(DiskError::io("read", &path, error)),
        };
        disk.reads.run(read).await
    }

    /// As [`Self::read`], for a replica that is known or found to be damaged.
    async fn read_damaged(&self, chunk: ChunkId, replica: ReplicaNumber, offset: u64, length: u32) -> Option<Blocks> {
        let found = self.find(chunk, replica).await.ok().flatten()?;
        let range = covering_blocks(chunk, &found.record, offset, length).ok()?;
        if !has_sound_checksums(&found.record) {
            return None;
        }
        let packet = found.read_checked(chunk, range.clone()).await.ok()?;
        Some(Blocks::new(&found.record, &range, Data::Bytes(packet.bytes().clone())))
    }

    /// As [`Self::read`], but the reader checks the blocks, and a damaged replica is refused.
    async fn read_sealed(
        &self,
        chunk: ChunkId,
        replica: ReplicaNumber,
        offset: u64,
        length: u32,
    ) -> Result<Blocks, DiskError> {
        let entry = self.entry(chunk, replica).await?;
        let record = &entry.found.record;
        let Range { start: from, end: to } = covering_blocks(chunk, record, offset, length)?;
        let len = (to - from) as usize;
        let data = match &entry.file {
            None => Data::Bytes(self.blob(chunk, &entry, from..to).await?),
            Some(file) => match unless_stalled(&entry, || copied(file, from, len, &entry.found.disk.pool)) {
                Some(bytes) => Data::Bytes(bytes),
                None => {
                    self.make_ready(chunk, &entry, file, from..to).await?;
                    Data::File {
                        file: Arc::clone(file),
                        len,
                    }
                }
            },
        };
        Ok(Blocks::new(record, &(from..to), data))
    }

    /// Returns the whole blocks in `range`, verified and in memory. Returns `None` after any failure: a read through a connection
    /// then finds and reports its cause. `known` has the length and CRC of the chunk according to the masters.
    pub(crate) async fn read_own(
        &self,
        (chunk, replica): ReplicaId,
        known: (u64, u32),
        range: Range<u64>,
    ) -> Option<Packet> {
        let blocks = self
            .read(chunk, replica, range.start, (range.end - range.start) as u32)
            .await
            .ok()?;
        let bytes = match blocks.data {
            Data::Bytes(bytes) => bytes,
            Data::File { file, len } => cached(&file, blocks.offset, len, &self.disks().first()?.pool)?,
        };
        let is_expected = (blocks.chunk_length, blocks.chunk_crc) == known
            && (blocks.offset..blocks.offset + bytes.len() as u64) == range;
        Packet::verify(chunk, blocks.offset, blocks.crcs, bytes)
            .ok()
            .filter(|_| is_expected)
    }

    /// Returns the record and file handle of a sealed replica, from the cache or the disk.
    pub(super) async fn entry(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Entry, DiskError> {
        let warm = self.0.warm.find(chunk);
        if let Some(entry) = warm.filter(|entry| entry.found.record.replica == replica) {
            return Ok(entry);
        }
        let forgotten = self.0.warm.forgotten();
        let found = self.find_to_read(chunk, replica, |_| false).await?;
        let file = match found.record.place {
            Place::Blob => None,
            Place::File => {
                let Found { disk, record } = found.clone();
                let open = move || open_sealed(&disk, chunk, &record);
                let opened = found.disk.reads.run(open).await;
                Some(self.set_aside_on_damage(chunk, &found, opened).await?)
            }
        };
        let entry = Entry {
            found,
            file,
            streamed_to: Arc::default(),
            read_ahead: Arc::default(),
        };
        Ok(self.0.warm.keep(chunk, entry, forgotten))
    }

    /// Returns a `range` of a small chunk. If it is not cached, the whole chunk is read, which saves the next reads a seek.
    async fn blob(&self, chunk: ChunkId, entry: &Entry, range: Range<u64>) -> Result<Bytes, DiskError> {
        let Found { disk, record } = &entry.found;
        let length = record.length;
        let (index, wanted) = (disk.index()?, &range);
        let from_memory = move || {
            if disk.scheduler.is_hard_disk() {
                index.record_read(chunk);
            }
            index.blob_in_memory(chunk, wanted)
        };
        if let Some(bytes) = unless_stalled(entry, from_memory)
            && bytes.len() as u64 == range.end - range.start
        {
            return Ok(bytes);
        }
        let (slot, reading) = (disk.scheduler.small(), Arc::clone(disk));
        let read = disk.read_index(&disk.reads, move |index| {
            let _working = (slot, reading.scheduler.measure(Work::Transfer(length)));
            let whole = index.whole_blob(chunk, length)?;
            if reading.scheduler.is_hard_disk() {
                index.read_ahead(chunk);
            }
            Ok(whole)
        });
        let whole = self.set_aside_on_damage(chunk, &entry.found, read.await).await?;
        Ok(whole.slice(range.start as usize..range.end as usize))
    }

    /// Passes `result` on. If it shows damage, the replica is set aside first; if the replica was dropped or moved to
    /// another disk meanwhile, the error is [`DiskError::Missing`].
    pub(super) async fn set_aside_on_damage<T>(
        &self,
        chunk: ChunkId,
        Found { disk, record }: &Found,
        result: Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if result.is_err() && self.was_dropped(chunk, record.replica) {
            return Err(DiskError::Missing { chunk });
        }
        if let Err(DiskError::Damaged { what, .. } | DiskError::SetAside { what, .. }) = &result {
            // A record is deleted before its file.
            let stored = Box::pin(disk.read_index(&disk.reads, move |index| index.record(chunk))).await;
            if matches!(stored, Ok(None)) {
                self.0.warm.forget(chunk);
                return Err(DiskError::Missing { chunk });
            }
            self.set_aside(chunk, record.replica, what).await;
        }
        result
    }

    /// Returns length and CRC of replica `replica` of `chunk`; `None` if it is not here or not sealed.
    ///
    /// # Errors
    /// [`DiskError`] if a disk cannot tell.
    pub async fn sealed(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Option<(u64, u32)>, DiskError> {
        let found = self.find(chunk, replica).await?;
        let sealed = found.filter(|found| found.record.state == State::Sealed);
        Ok(sealed.map(|found| (found.record.length, found.record.crc)))
    }

    /// Returns the record of a sealed replica, or of a damaged one that may have intact blocks.
    ///
    /// # Errors
    /// [`DiskError::Missing`] if it is not here; [`DiskError::Unsealed`] if it is still open; [`DiskError::SetAside`] if it is
    /// set aside and of no use; any error of its disk.
    pub async fn describe(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<ReplicaRecord, DiskError> {
        let record = self.find_to_read(chunk, replica, has_sound_checksums).await?.record;
        Ok(described(chunk, Record::clone(&record)))
    }

    /// Finds a replica that can be read. One that is set aside counts only if it `is_of_use`.
    ///
    /// # Errors
    /// As [`Self::describe`].
    async fn find_to_read(
        &self,
        chunk: ChunkId,
        replica: ReplicaNumber,
        is_of_use: fn(&Record) -> bool,
    ) -> Result<Found, DiskError> {
        let found = self.find(chunk, replica).await?.ok_or(DiskError::Missing { chunk })?;
        match found.record.state {
            State::Sealed => Ok(found),
            State::Open => Err(DiskError::Unsealed { chunk }),
            State::SetAside if is_of_use(&found.record) => Ok(found),
            State::SetAside => {
                let what = "it failed an earlier integrity check".to_owned();
                Err(DiskError::SetAside { chunk, what })
            }
        }
    }
}

/// Returns the whole blocks of `record` that cover `length` bytes from `offset` on, up to [`READ_BYTES_MAX`].
fn covering_blocks(chunk: ChunkId, record: &Record, offset: u64, length: u32) -> Result<Range<u64>, DiskError> {
    if offset >= record.length {
        let length = record.length;
        return Err(DiskError::Range { chunk, length, offset });
    }
    let block = BLOCK_BYTES as u64;
    let first = offset / block;
    let most = READ_BYTES_MAX as u64 / block;
    let end = (offset + u64::from(length.max(1))).div_ceil(block).min(first + most);
    Ok(first * block..(end * block).min(record.length))
}

/// Opens the file of a sealed chunk and checks its length.
fn open_sealed(disk: &Disk, chunk: ChunkId, record: &Record) -> Result<Arc<File>, DiskError> {
    let damaged = |what: String| DiskError::Damaged { chunk, what };
    let path = chunk_path(&disk.dir, chunk);
    let file = File::open(&path).map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound => damaged("the chunk file is missing".to_owned()),
        _ => DiskError::io("open", &path, e),
    })?;
    let len = file.metadata().map_err(|e| DiskError::io("stat", &path, e))?.len();
    if len != record.length {
        return Err(damaged(format!(
            "the chunk file has {len} bytes instead of {}",
            record.length
        )));
    }
    let advice = match disk.kernel_reads_ahead {
        true => Advice::Sequential,
        false => Advice::Random,
    };
    // Both calls only optimise. Updating the access time would cost a commit of the file system's journal.
    let _ = rustix::fs::fadvise(&file, 0, None, advice);
    let _ = rustix::fs::fcntl_setfl(&file, OFlags::NOATIME);
    Ok(disk.open_files.add(file))
}
