//! What is written for a new chunk, and how a large one goes packet by packet into a file.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::hint::Hint;
use gabion_protocol::limits::{BLOCK_BYTES, SMALL_CHUNK_BYTES};
use gabion_protocol::{ChunkId, Generation, Ino, ReplicaNumber};

use super::file::ChunkFile;
use super::lock::ChunkLock;
use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::change::put;
use crate::storage::index::record::{Place, Record, State};
use crate::storage::store::Store;

/// The identity and size limit of a replica that is to be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewChunk {
    /// The chunk.
    pub chunk: ChunkId,
    /// The generation under which it is written.
    pub generation: Generation,
    /// The number of the replica.
    pub replica: ReplicaNumber,
    /// The inode of the file it is written for.
    pub owner: Ino,
    /// Offset of the chunk in that file, in bytes.
    pub file_offset: u64,
    /// Most bytes it may take.
    pub bytes_max: u64,
}

/// A new replica with the hint that is stored beside it for salvage.
#[derive(Debug, Clone)]
pub struct HintedChunk {
    new: NewChunk,
    hint: Hint,
}

impl From<NewChunk> for HintedChunk {
    fn from(new: NewChunk) -> Self {
        new.with_hint(Hint::default())
    }
}

impl std::ops::Deref for HintedChunk {
    type Target = NewChunk;

    fn deref(&self) -> &NewChunk {
        &self.new
    }
}

impl HintedChunk {
    pub(in crate::storage) fn record(
        &self,
        state: State,
        place: Place,
        crcs: Vec<u32>,
        length: u64,
        crc: u32,
    ) -> Arc<Record> {
        Arc::new(Record {
            state,
            place,
            generation: self.generation,
            replica: self.replica,
            owner: self.owner,
            file_offset: self.file_offset,
            length,
            crc,
            crcs,
            hint: self.hint.clone(),
        })
    }
}

impl NewChunk {
    /// Returns this replica with `hint`.
    #[must_use]
    pub fn with_hint(self, hint: Hint) -> HintedChunk {
        HintedChunk { new: self, hint }
    }

    /// Checks that the record `stored` allows this replica to be written from scratch.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if it does not.
    fn check(&self, stored: &Record) -> Result<(), DiskError> {
        let fenced = |why: String| Err(DiskError::Fenced { chunk: self.chunk, why });
        if stored.replica != self.replica {
            return fenced(format!(
                "replica ID mismatch: this chunkserver has replica {}, but the request is for replica {}",
                stored.replica, self.replica
            ));
        }
        if stored.generation > self.generation {
            return fenced(format!(
                "this chunkserver already has generation {}, which is newer than generation {}",
                stored.generation, self.generation
            ));
        }
        match stored.state {
            State::Open => Ok(()),
            State::Sealed => fenced("the chunk is already sealed".to_owned()),
            State::SetAside => fenced("the replica is quarantined".to_owned()),
        }
    }

    /// Returns whether a small chunk that was received as a whole still has to be written. `record` is what it would be stored
    /// as, `stored` what is there. An equal record is not an error: the reply to the first attempt may have been lost.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if another record is there.
    pub(super) fn is_missing(&self, record: &Record, stored: Option<&Record>) -> Result<bool, DiskError> {
        let Some(stored) = stored else {
            return Ok(true);
        };
        if stored == record {
            return Ok(false);
        }
        self.check(stored)?;
        // An open record has a file: a chunk that was begun as a stream must be finished as one.
        let why = "the chunk was opened with a write stream, so it cannot be written in a single request".to_owned();
        Err(DiskError::Fenced { chunk: self.chunk, why })
    }
}

/// Bytes whose block CRCs were checked: an [`OpenChunk`] accepts no others.
#[derive(Debug, Clone, Default)]
pub struct Packet {
    pub(in crate::storage) offset: u64,
    crcs: Vec<u32>,
    bytes: Bytes,
}

impl Packet {
    /// Checks `bytes`, which begin at `offset` of `chunk`, against the CRCs of their blocks.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`], which names the first bad block.
    pub fn verify(chunk: ChunkId, offset: u64, crcs: Vec<u32>, bytes: Bytes) -> Result<Self, DiskError> {
        match checksum::first_bad_block(&bytes, &crcs) {
            None => Ok(Self { offset, crcs, bytes }),
            Some(block) => Err(DiskError::Mismatch {
                chunk,
                what: format!("checksum mismatch in block {block} of the packet at offset {offset}"),
            }),
        }
    }

    /// Returns bytes that this server has computed, with new CRCs.
    #[must_use]
    pub fn computed(offset: u64, bytes: Bytes) -> Self {
        let crcs = checksum::block_crcs(&bytes);
        Self { offset, crcs, bytes }
    }

    /// Returns the same blocks at `offset` of another chunk.
    #[must_use]
    pub fn moved_to(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    /// Concatenates consecutive blocks of `chunk`, the first of which begins at `offset`.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if the result does not match the CRCs of `parts`.
    pub(crate) fn concat(chunk: ChunkId, offset: u64, parts: &[Self]) -> Result<Self, DiskError> {
        let mut bytes = BytesMut::with_capacity(parts.iter().map(|part| part.bytes.len()).sum());
        parts.iter().for_each(|part| bytes.extend_from_slice(&part.bytes));
        let crcs = parts.iter().flat_map(|part| part.crcs.iter().copied());
        Self::verify(chunk, offset, crcs.collect(), bytes.freeze())
    }

    /// Concatenates whole chunks to one, with new block CRCs.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if the result does not have the combined checksum of `parts`.
    pub fn joined<'a>(chunk: ChunkId, parts: impl Iterator<Item = &'a Self> + Clone) -> Result<Self, DiskError> {
        let mut few = parts.clone();
        if let (Some(only), None) = (few.next(), few.next()) {
            return Ok(only.clone());
        }
        let mut checked = RunningCrc::default();
        let mut bytes = BytesMut::with_capacity(parts.clone().map(|part| part.bytes.len()).sum());
        for part in parts {
            checked.append_blocks(&part.crcs, part.bytes.len() as u64);
            bytes.extend_from_slice(&part.bytes);
        }
        // The blocks now begin at other offsets, so their CRCs are new. Those of the parts verify them.
        let joined = Self::computed(0, bytes.freeze());
        if checksum::combine_blocks(&joined.crcs, checked.len()) != checked.crc() {
            let what = "the combined data does not match the checksums of its parts".to_owned();
            return Err(DiskError::Mismatch { chunk, what });
        }
        Ok(joined)
    }

    /// Returns the bytes.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the CRC of each block.
    #[must_use]
    pub fn crcs(&self) -> &[u32] {
        &self.crcs
    }
}

/// A large chunk that is being written.
#[derive(Debug)]
pub struct OpenChunk {
    store: Store,
    disk: Arc<Disk>,
    file: Arc<ChunkFile>,
    claim: Arc<ChunkLock>,
    new: HintedChunk,
    crcs: Vec<u32>,
    running: RunningCrc,
}

impl Store {
    /// Starts writing a large chunk. When this returns, its open record is durable and its file exists.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if what is stored forbids it; [`DiskError::InUse`] if another operation has locked the chunk;
    /// [`DiskError::NoSpace`] if the reserve would be touched; any error of the disk.
    pub async fn open_write(&self, new: impl Into<HintedChunk>) -> Result<OpenChunk, DiskError> {
        let (store, new) = (self.clone(), new.into());
        self.run_detached(async move { store.open_claimed(new).await }).await
    }

    async fn open_claimed(self, new: HintedChunk) -> Result<OpenChunk, DiskError> {
        let claim = self.claim_to_write(new.chunk, new.replica)?;
        let found = self.find_to_write(new.chunk).await?;
        if let Some(found) = &found {
            new.check(&found.record)?;
        }
        let is_new = found.is_none();
        let disk = found.map_or_else(|| self.disk_for(new.chunk), |found| Ok(found.disk))?;
        disk.ask_room(new.bytes_max.min(SMALL_CHUNK_BYTES)).await?;
        let NewChunk { chunk, bytes_max, .. } = *new;
        let create = disk.write(Some(&claim), move |disk| disk.create_file(chunk, bytes_max));
        let record = new.record(State::Open, Place::File, Vec::new(), 0, 0);
        let (file, committed) = tokio::join!(create, disk.commit(vec![put(new.chunk, record)]));
        // The record counts, even if the file could not be created.
        if is_new && committed.is_ok() {
            disk.chunks.fetch_add(1, Ordering::Relaxed);
        }
        let file = file?;
        committed?;
        Ok(OpenChunk {
            store: self,
            disk,
            file,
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

    /// Waits until the masters order this replica dropped, after which writing on is pointless.
    pub async fn cancelled(&self) {
        self.claim.cancelled.cancelled().await;
    }

    /// Adds the length and checksums of the next packet. The caller then writes its bytes with [`Self::write`].
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if it does not follow the last one, or if the chunk would grow beyond its maximum.
    pub fn append(&mut self, packet: &Packet) -> Result<(), DiskError> {
        let (at, len) = (self.length(), packet.bytes.len() as u64);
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
        self.running.append_blocks(&packet.crcs, len);
        self.crcs.extend_from_slice(&packet.crcs);
        Ok(())
    }

    /// Writes the bytes of consecutive packets, the first of which begins at `offset`. The job holds all it needs and runs to its
    /// end, also if the chunk is given up. After an I/O error the replica is set aside.
    pub fn write(&self, offset: u64, parts: Vec<Bytes>) -> impl Future<Output = Result<(), DiskError>> + Send + use<> {
        let (disk, file, claim) = (Arc::clone(&self.disk), Arc::clone(&self.file), Arc::clone(&self.claim));
        let new = self.new.clone();
        async move {
            let job = move |disk: &Disk| {
                let end = offset + parts.iter().map(|part| part.len() as u64).sum::<u64>();
                disk.allocate_space(&file, end)?;
                file.write(&disk.pool, offset, &parts)
            };
            let result = disk.write(Some(&claim), job).await;
            if let Err(DiskError::Io { what, .. } | DiskError::ResourceExhausted { what, .. }) = &result {
                poison(&disk, &new, what).await;
            }
            result
        }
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

    /// Seals the chunk: makes its data, length and name durable, then its record.
    ///
    /// # Errors
    /// [`DiskError::Mismatch`] if `length` or `crc` differ from the bytes accepted. After this and after any failed sync, the
    /// chunk is not sealed and never will be by this writer.
    pub async fn seal(self, length: u64, crc: u32) -> Result<(), DiskError> {
        self.check_seal(length, crc)?;
        let store = self.store.clone();
        store.run_detached(self.seal_claimed()).await
    }

    async fn seal_claimed(self) -> Result<(), DiskError> {
        let (length, crc) = (self.length(), self.crc());
        let Self {
            disk, file, claim, new, ..
        } = self;
        let finish = move |disk: &Disk| {
            let finished = file.finish(length);
            drop(file);
            disk.open_files.close_unused();
            finished
        };
        if let Err(error) = disk.write(Some(&claim), finish).await {
            poison(&disk, &new, "sync").await;
            return Err(error);
        }
        let record = new.record(State::Sealed, Place::File, self.crcs, length, crc);
        disk.commit(vec![put(new.chunk, Arc::clone(&record))]).await?;
        disk.count_sealed(new.chunk, &record);
        Ok(())
    }
}

/// Quarantines an open chunk after a failed write or sync. The caller holds the chunk's lock. If the record cannot be written
/// either, the open record stays, and no reader uses it.
async fn poison(disk: &Disk, new: &HintedChunk, what: &str) {
    let NewChunk { chunk, replica, .. } = **new;
    tracing::error!(%chunk, %replica, what, "cannot write or sync chunk file; quarantining it");
    let record = new.record(State::SetAside, Place::File, Vec::new(), 0, 0);
    if let Err(error) = disk.commit(vec![put(chunk, record)]).await {
        tracing::warn!(%chunk, %error, "cannot mark the replica as quarantined in the index");
    }
}
