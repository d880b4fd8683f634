//! Writes a chunk packet by packet, without knowing how long it will be.
//!
//! The chunk stays in memory while it is shorter than [`FILE_BYTES_MIN`]. If it is sealed there, one entry of the log stores it, and
//! if it is abandoned, it leaves nothing behind. A longer chunk gets a file and an open record. The record makes the file appear in
//! listings, so that the masters can have it deleted even if they have forgotten the chunk.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::limits::{BLOCK_BYTES, PACKET_BYTES, SMALL_CHUNK_BYTES};
use parking_lot::Mutex;

use super::file::ChunkFile;
use super::lock::ChunkLock;
use super::write::{NewChunk, Packet};
use super::write_small::{Prepared, commit};
use crate::storage::disks::class::Promise;
use crate::storage::disks::disk::Disk;
use crate::storage::disks::speed::DiskObserver;
use crate::storage::error::DiskError;
use crate::storage::index::change::put;
use crate::storage::index::record::{Place, State};
use crate::storage::scheduler::Stream;
use crate::storage::store::Store;

/// The length from which a chunk gets a file. The first full packet decides that, so long chunks are never held in memory.
const FILE_BYTES_MIN: u64 = PACKET_BYTES as u64;

/// A chunk that is being written.
#[derive(Debug)]
pub struct OpenChunk {
    store: Store,
    disk: Arc<Disk>,
    promise: Promise,
    /// The data so far, or `None` once it goes to the file.
    held: Mutex<Option<Vec<Bytes>>>,
    /// Creates the file when it is first awaited.
    file: Shared<BoxFuture<'static, Result<Arc<ChunkFile>, DiskError>>>,
    claim: Arc<ChunkLock>,
    new: NewChunk,
    crcs: Vec<u32>,
    running: RunningCrc,
}

impl Store {
    /// Starts writing a chunk. This locks the chunk and chooses its disk, but stores nothing yet.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if what is stored forbids it; [`DiskError::InUse`] if another operation has locked the chunk;
    /// [`DiskError::NoSpace`] if the reserve would be touched; any error of the disk.
    pub async fn open_write(&self, new: NewChunk) -> Result<OpenChunk, DiskError> {
        let store = self.clone();
        self.run_detached(async move { store.open_claimed(new).await }).await
    }

    async fn open_claimed(self, new: NewChunk) -> Result<OpenChunk, DiskError> {
        let claim = self.claim_to_write(new.chunk, new.replica)?;
        let found = self.find_to_write(new.chunk).await?;
        if let Some(found) = &found {
            new.check(&found.record)?;
        }
        let is_new = found.is_none();
        let disk = found.map_or_else(
            || self.disk_for(new.chunk, new.class, new.bytes_max),
            |found| Ok(found.disk),
        )?;
        let promise = disk.promises.add(new.bytes_max);
        disk.ask_room(new.bytes_max.min(SMALL_CHUNK_BYTES)).await?;
        let (store, create) = (
            self.clone(),
            create_file(Arc::clone(&disk), new.clone(), Arc::clone(&claim), is_new),
        );
        Ok(OpenChunk {
            store: self,
            promise,
            disk,
            // An earlier attempt has left a file, which this one must replace.
            held: Mutex::new(is_new.then(Vec::new)),
            file: async move { store.run_detached(create).await }.boxed().shared(),
            claim,
            new,
            crcs: Vec::new(),
            running: RunningCrc::default(),
        })
    }
}

impl OpenChunk {
    /// Returns the number of bytes accepted so far.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.running.len()
    }

    /// Returns the CRC of the bytes accepted so far.
    #[must_use]
    pub fn crc(&self) -> u32 {
        self.running.crc()
    }

    /// Returns an observer of the disk that gets the chunk's file.
    pub(crate) fn observe_disk(&self) -> DiskObserver {
        DiskObserver(Arc::clone(&self.disk))
    }

    /// Waits until the masters order this replica dropped, after which writing on is pointless.
    pub async fn cancelled(&self) {
        self.claim.cancelled.cancelled().await;
    }

    /// Adds the length and checksums of the next packet. The caller then writes its bytes with [`Self::write`].
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if it does not follow the last one, or if the chunk would grow beyond its maximum.
    pub fn append(&mut self, packet: &Packet) -> Result<(), DiskError> {
        let (at, len) = (self.length(), packet.bytes().len() as u64);
        let follows = packet.offset == at && at.is_multiple_of(BLOCK_BYTES as u64) && len > 0;
        if !follows || len > self.new.bytes_max - at {
            return Err(DiskError::Mismatch {
                chunk: self.new.chunk,
                what: format!(
                    "unexpected packet of {len} bytes at offset {}: the chunk has {at} bytes so far and can hold at \
                     most {}",
                    packet.offset, self.new.bytes_max
                ),
            });
        }
        self.running.append_blocks(packet.crcs(), len);
        self.crcs.extend_from_slice(packet.crcs());
        Ok(())
    }

    /// Writes the bytes of consecutive packets, the first of which begins at `offset`. Call it in the order of the offsets. A
    /// write that has reached the disk runs to its end even if the chunk is abandoned. After an I/O error the replica is set aside.
    pub fn write(&self, offset: u64, parts: Vec<Bytes>) -> impl Future<Output = Result<(), DiskError>> + Send + use<> {
        let (disk, file, claim) = (Arc::clone(&self.disk), self.file.clone(), Arc::clone(&self.claim));
        let new = self.new.clone();
        let for_file = self.hold(offset, parts);
        async move {
            let Some((offset, parts)) = for_file else {
                return Ok(());
            };
            let file = file.await?;
            let result = disk.write_data(&claim, file, offset, parts).await;
            if let Err(DiskError::Io { what, .. } | DiskError::ResourceExhausted { what, .. }) = &result {
                poison(&disk, &new, what).await;
            }
            result
        }
    }

    /// Keeps `parts` in memory while the chunk is short. Otherwise it returns an offset and the data to write there.
    fn hold(&self, offset: u64, parts: Vec<Bytes>) -> Option<(u64, Vec<Bytes>)> {
        let mut guard = self.held.lock();
        let Some(held) = &mut *guard else {
            return Some((offset, parts));
        };
        assert_eq!(offset, total_length(held), "a chunk must be written in order");
        held.extend(parts);
        let all = guard.take_if(|held| total_length(held) >= FILE_BYTES_MIN)?;
        Some((0, all))
    }

    /// Checks that `length` and `crc` of a seal are those of the bytes accepted.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if they are not.
    pub fn check_seal(&self, length: u64, crc: u32) -> Result<(), DiskError> {
        if (length, crc) == (self.length(), self.crc()) {
            return Ok(());
        }
        Err(DiskError::Mismatch {
            chunk: self.new.chunk,
            what: format!(
                "the seal request specifies {length} bytes with checksum {crc:08x}, but the chunkserver received {} \
                 bytes with checksum {:08x}",
                self.length(),
                self.crc()
            ),
        })
    }

    /// Seals the chunk: makes its data and its record durable.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if `length` or `crc` differ from the bytes accepted. After this and after any failed sync, the
    /// chunk is not sealed and never will be by this writer.
    pub async fn seal(self, length: u64, crc: u32) -> Result<(), DiskError> {
        self.check_seal(length, crc)?;
        let store = self.store.clone();
        let held = self.held.lock().take();
        match held {
            Some(parts) => store.run_detached(self.seal_in_log(parts)).await,
            None => store.run_detached(self.seal_file()).await,
        }
    }

    async fn seal_in_log(self, parts: Vec<Bytes>) -> Result<(), DiskError> {
        let (length, crc) = (self.length(), self.crc());
        assert_eq!(
            length,
            total_length(&parts),
            "a chunk must be written before it is sealed"
        );
        // Nothing ties the chunk to the disk that was chosen for its file.
        drop(self.promise);
        let disk = self.store.disk_for(self.new.chunk, self.new.class, length)?;
        disk.ask_room(length + disk.headroom()).await?;
        let prepared = Prepared {
            _claim: self.claim,
            disk: Arc::clone(&disk),
            chunk: self.new.chunk,
            record: self.new.record(State::Sealed, Place::Blob, self.crcs, length, crc),
            bytes: match &parts[..] {
                [only] => only.clone(),
                several => several.concat().into(),
            },
        };
        commit(disk, vec![prepared]).await
    }

    async fn seal_file(self) -> Result<(), DiskError> {
        let (length, crc) = (self.length(), self.crc());
        let Self {
            disk, file, claim, new, ..
        } = self;
        let file = file.await?;
        let _turn = disk.scheduler.turn(Stream::Seals, 0).await?;
        if let Err(error) = disk.finish_file(&claim, file, length).await {
            poison(&disk, &new, "sync").await;
            return Err(error);
        }
        let record = new.record(State::Sealed, Place::File, self.crcs, length, crc);
        disk.commit(vec![put(new.chunk, Arc::clone(&record))]).await?;
        disk.count_sealed(new.chunk, &record);
        Ok(())
    }
}

fn total_length(parts: &[Bytes]) -> u64 {
    parts.iter().map(|part| part.len() as u64).sum()
}

/// Creates the file of a chunk, and makes its open record durable. `is_new` says that the chunk has no record yet.
async fn create_file(
    disk: Arc<Disk>,
    new: NewChunk,
    claim: Arc<ChunkLock>,
    is_new: bool,
) -> Result<Arc<ChunkFile>, DiskError> {
    let NewChunk { chunk, bytes_max, .. } = new;
    let create = disk.write(Some(&claim), move |disk| disk.create_file(chunk, bytes_max));
    let record = new.record(State::Open, Place::File, Vec::new(), 0, 0);
    let (file, committed) = tokio::join!(create, disk.commit(vec![put(chunk, record)]));
    // The record counts, even if the file could not be created.
    if is_new && committed.is_ok() {
        disk.chunks.fetch_add(1, Ordering::Relaxed);
    }
    file.and_then(|file| committed.map(|()| file))
}

/// Quarantines an open chunk after a failed write or sync. The caller holds the chunk's lock. If the record cannot be written
/// either, the open record stays, and no reader uses it.
async fn poison(disk: &Disk, new: &NewChunk, what: &str) {
    let NewChunk { chunk, replica, .. } = *new;
    tracing::error!(%chunk, %replica, what, "cannot write or sync chunk file; quarantining it");
    let record = new.record(State::SetAside, Place::File, Vec::new(), 0, 0);
    if let Err(error) = disk.commit(vec![put(chunk, record)]).await {
        tracing::warn!(%chunk, %error, "cannot mark the replica as quarantined in the index");
    }
}
