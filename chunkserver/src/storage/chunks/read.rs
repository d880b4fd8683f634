//! Reading sealed chunks: stored bytes with their stored CRCs.
//!
//! Bytes of large chunks are not read here: the connection sends them from the page cache with `sendfile`. That call
//! waits for the disk when the cache is cold, and it is made on the async runtime; so cold ranges are brought into the
//! cache on a disk thread first. Whether a range is warm is asked with `RWF_NOWAIT`, one byte per block, which costs less
//! than a switch to another thread and back.
//!
//! Such a call waits for no data, but it may start the kernel's read-ahead, and that waits if the device's queue is full. The queue
//! of a disk that hangs would soon be full, and the runtime would then stop serving the other disks. So while a read of a disk is
//! stalled, every range goes through that disk's own threads first.
//!
//! The kernel reads ahead of a sequential reader. It takes memory in large pieces then, which costs far less CPU time than pages
//! that are requested explicitly ([`Advice::WillNeed`]), both to load and to send. But it does so only if a file is read strictly
//! in order, whereas a download has several requests in flight. So the long reads of a file are loaded one at a time, and a read
//! that has overtaken others loads their ranges too.
//!
//! With the kernel's default of 128 KiB, a rotating disk that serves several readers would do little but seek. There this module
//! requests the pages explicitly.

use std::fs::File;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::limits::{BLOCK_BYTES, READ_BYTES_MAX};
use gabion_protocol::messages::data::ReplicaRecord;
use gabion_protocol::{ChunkId, ReplicaId, ReplicaNumber};
use rustix::fs::Advice;

use super::checked::{block_crcs_in, has_sound_checksums};
use super::data_dirs::chunk_path;
use super::handle_cache::Entry;
use super::lookup::Found;
use super::page_cache::{READ_AHEAD_BYTES, cached, copied, is_warm, load_into_page_cache};
use crate::storage::checks::listing::described;
use crate::storage::chunks::write::Packet;
use crate::storage::disks::disk::Disk;
use crate::storage::error::{DiskError, is_lack};
use crate::storage::index::Index;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

/// A read of at least this length is taken for a part of a stream.
const LONG_BYTES: u64 = 512 << 10;
/// How far a read may have overtaken others of its stream. A random read may load this much that nobody wants.
const OVERTAKEN_BYTES_MAX: u64 = READ_AHEAD_BYTES;
/// How long a read waits for the earlier reads of its file, and then for the ranges that it has overtaken. Its own range may be in
/// memory while the disk is slow or hangs.
const TURN_WAIT_MAX: Duration = Duration::from_millis(50);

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
            crcs: block_crcs_in(record, range).to_vec(),
            chunk_length: record.length,
            chunk_crc: record.crc,
            data,
        }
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
            None => Data::Bytes(self.blob(chunk, &entry).await?.slice(from as usize..to as usize)),
            Some(file) => match unless_stalled(&entry, || copied(file, from, len, &entry.found.disk.pool)) {
                Some(bytes) => Data::Bytes(bytes),
                None => {
                    self.warm_up_in_order(chunk, &entry, file, from, to).await?;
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
    async fn entry(&self, chunk: ChunkId, replica: ReplicaNumber) -> Result<Entry, DiskError> {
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
                let file = self.set_aside_on_damage(chunk, &found, opened).await?;
                if found.disk.kernel_reads_ahead {
                    // Advice only: without it the kernel reads half as far ahead.
                    let _ = rustix::fs::fadvise(&file, 0, None, Advice::Sequential);
                }
                Some(file)
            }
        };
        let entry = Entry {
            found,
            file,
            streamed_to: Arc::default(),
        };
        self.0.warm.keep(chunk, entry.clone(), forgotten);
        Ok(entry)
    }

    /// Returns the bytes of a small chunk, from memory or the disk.
    async fn blob(&self, chunk: ChunkId, entry: &Entry) -> Result<Bytes, DiskError> {
        let Found { disk, record } = &entry.found;
        let length = record.length;
        let index = disk.index()?;
        if let Some(bytes) = unless_stalled(entry, move || index.blob_in_memory(chunk))
            && bytes.len() as u64 == length
        {
            return Ok(bytes);
        }
        let read = disk.read_index(&disk.reads, move |index| whole_blob(index, chunk, length));
        self.set_aside_on_damage(chunk, &entry.found, read.await).await
    }

    /// Passes `result` on. If it shows damage, the replica is set aside first; if the replica was dropped or moved to
    /// another disk meanwhile, the error is [`DiskError::Missing`].
    async fn set_aside_on_damage<T>(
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

    /// As [`Self::warm_up`], but so that the kernel sees the reads of a stream in the order of their offsets.
    async fn warm_up_in_order(
        &self,
        chunk: ChunkId,
        entry: &Entry,
        file: &Arc<File>,
        from: u64,
        to: u64,
    ) -> Result<(), DiskError> {
        if to - from < LONG_BYTES {
            return self.warm_up(chunk, entry, file, from, from..to).await;
        }
        let Ok(mut streamed_to) = tokio::time::timeout(TURN_WAIT_MAX, entry.streamed_to.lock()).await else {
            return self.warm_up(chunk, entry, file, from, from..to).await;
        };
        let (start, end) = next_load(*streamed_to, from..to);
        let mut loading = pin!(self.warm_up(chunk, entry, file, start, from..to));
        match tokio::time::timeout(TURN_WAIT_MAX, &mut loading).await {
            Ok(loaded) => loaded?,
            Err(_) if start < from && is_ready(entry, file, from, to) => {}
            Err(_) => loading.await?,
        }
        *streamed_to = Some(end);
        Ok(())
    }

    /// Loads a range of a chunk's file into the page cache, unless it is there. It tries to load everything from `start` on.
    async fn warm_up(
        &self,
        chunk: ChunkId,
        entry: &Entry,
        file: &Arc<File>,
        start: u64,
        Range { start: from, end: to }: Range<u64>,
    ) -> Result<(), DiskError> {
        if is_ready(entry, file, start, to) {
            return Ok(());
        }
        // If the disk is out of service, this fails at once instead of waiting for it.
        entry.found.disk.index()?;
        let (file, path) = (Arc::clone(file), chunk_path(&entry.found.disk.dir, chunk));
        let asks_ahead = !entry.found.disk.kernel_reads_ahead;
        let warmed = entry.found.disk.reads.run(move || {
            let null = Path::new("/dev/null");
            let nowhere = File::options().write(true).open(null);
            let nowhere = nowhere.map_err(|e| DiskError::io("open", null, e))?;
            if asks_ahead {
                let wanted = NonZeroU64::new(to - start + READ_AHEAD_BYTES);
                // Advice only: where it is not taken, the calls below read.
                let _ = rustix::fs::fadvise(&file, start, wanted, Advice::WillNeed);
            }
            // An error in this part concerns the read that asks for it.
            let _ = load_into_page_cache(&file, &nowhere, start, from);
            load_into_page_cache(&file, &nowhere, from, to).map_err(|(at, error)| cannot_read(chunk, &path, at, error))
        });
        let warmed = warmed.await;
        self.set_aside_on_damage(chunk, &entry.found, warmed).await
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

/// Returns where to begin loading for the long read `wanted` if the stream has reached `streamed_to`, and how far the stream has
/// got after that.
fn next_load(streamed_to: Option<u64>, wanted: Range<u64>) -> (u64, u64) {
    match streamed_to.filter(|reached| reached.abs_diff(wanted.start) <= OVERTAKEN_BYTES_MAX) {
        Some(reached) => (wanted.start.min(reached), wanted.end.max(reached)),
        // This is the beginning of a stream, or a random read.
        None => (wanted.start, wanted.end),
    }
}

/// Runs `probe`, which looks into the page cache from the async runtime, unless a read of the replica's disk is stalled.
fn unless_stalled<T>(entry: &Entry, probe: impl FnOnce() -> Option<T>) -> Option<T> {
    if entry.found.disk.reads.is_stalled() {
        None
    } else {
        probe()
    }
}

/// Returns whether a range of a replica's `file` can be sent without a disk thread.
fn is_ready(entry: &Entry, file: &File, from: u64, to: u64) -> bool {
    !entry.found.disk.reads.is_stalled() && is_warm(file, from, to)
}

/// Returns the bytes of a small chunk, and checks that they have this `length`.
pub(in crate::storage) fn whole_blob(index: &Index, chunk: ChunkId, length: u64) -> Result<Bytes, DiskError> {
    let bytes = index.blob(chunk)?;
    if bytes.len() as u64 == length {
        return Ok(bytes);
    }
    let what = format!("its stored data has {} bytes instead of {length}", bytes.len());
    Err(DiskError::Damaged { chunk, what })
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
    Ok(disk.open_files.add(file))
}

/// Returns the error for a read that failed at `at`: the replica is to be set aside, unless this process lacked resources.
fn cannot_read(chunk: ChunkId, path: &Path, at: u64, error: std::io::Error) -> DiskError {
    if is_lack(&error) {
        return DiskError::io("read", path, error);
    }
    let what = format!("cannot read the chunk file at offset {at}: {error}");
    DiskError::SetAside { chunk, what }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::storage::testing::{
        HANG_TIMEOUT, chunk, hang_reads, new, open, open_with_timeout, packet, until, write,
    };

    #[tokio::test]
    async fn a_cached_range_is_read_while_the_range_before_it_waits_for_the_disk() {
        const HALF: u64 = LONG_BYTES;
        let dir = tempfile::tempdir().unwrap();
        let store = open_with_timeout(&[dir.path()], Duration::from_secs(3600));
        write(&store, new(1, 1), &packet(1, 2 * HALF as usize)).await;
        let entry = store.entry(chunk(1), ReplicaNumber(1)).await.unwrap();
        let file = entry.file.as_ref().unwrap();
        *entry.streamed_to.lock().await = Some(0);
        // Without read-ahead, only the second half gets into the cache.
        rustix::fs::fadvise(file, 0, None, Advice::Random).unwrap();
        std::os::unix::fs::FileExt::read_exact_at(&**file, &mut vec![0; HALF as usize], HALF).unwrap();
        rustix::fs::fadvise(file, 0, NonZeroU64::new(HALF), Advice::DontNeed).unwrap();
        if !is_warm(file, HALF, 2 * HALF) {
            // The test runner would hide the output of `eprintln!`.
            let notice = b"\nskipped: reading a cached range: this file system does not report what is cached\n";
            return std::io::Write::write_all(&mut std::io::stderr(), notice).unwrap();
        }
        let _hang = hang_reads(&store.disks()[0]).await;
        let read = store.read(chunk(1), ReplicaNumber(1), HALF, HALF as u32);
        let blocks = tokio::time::timeout(HANG_TIMEOUT, read).await;
        assert_eq!(blocks.expect("the read waits for the disk").unwrap().offset, HALF);
    }

    #[tokio::test]
    async fn the_runtime_leaves_the_files_of_a_stalled_disk_alone() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        // The last block is short enough to be copied.
        write(&store, new(1, 1), &packet(1, LONG_BYTES as usize + 100)).await;
        let ranges = [(0, LONG_BYTES as u32), (0, 1), (LONG_BYTES, 100)];
        let read = |(offset, length)| Box::pin(store.read(chunk(1), ReplicaNumber(1), offset, length));
        for range in ranges {
            read(range).await.unwrap();
        }
        let hang = hang_reads(&store.disks()[0]).await;
        until("the disk is stalled", || store.disks()[0].reads.is_stalled());
        let mut reads = ranges.map(read);
        for (read, range) in reads.iter_mut().zip(ranges) {
            assert!(read.now_or_never().is_none(), "{range:?} was read from the page cache");
        }
        drop(hang);
        for read in reads {
            read.await.unwrap();
        }
    }

    #[test]
    fn reads_that_overtake_each_other_are_loaded_in_order() {
        let (mut streamed_to, mut starts) = (None, Vec::new());
        for mib in [7, 0, 3, 1, 2, 5, 4, 6, 40, 41, 0] {
            let (start, end) = next_load(streamed_to, mib << 20..(mib + 1) << 20);
            starts.push(start >> 20);
            streamed_to = Some(end);
        }
        assert_eq!(starts, [7, 0, 1, 1, 2, 4, 4, 6, 40, 41, 0]);
    }
}
