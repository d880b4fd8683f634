//! Describes a new replica, and the verified packets from which it is written.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::hint::Hint;
use gabion_protocol::{ChunkId, Generation, Ino, ReplicaNumber, StorageClass};

use crate::storage::error::DiskError;
use crate::storage::index::record::{Place, Record, State};

/// A replica that is to be written.
#[derive(Debug, Clone)]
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
    /// What is stored beside it for salvage.
    pub hint: Hint,
    /// The class that its file wants.
    pub class: StorageClass,
}

impl NewChunk {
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

    /// Checks that the record `stored` allows this replica to be written from scratch.
    ///
    /// # Errors
    /// [`DiskError::Fenced`] if it does not.
    pub(super) fn check(&self, stored: &Record) -> Result<(), DiskError> {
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

/// Bytes whose block CRCs were checked: an [`crate::storage::OpenChunk`] accepts no others.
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
