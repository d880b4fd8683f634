//! The records of chunks in a disk's index, and the keys of its rows **[format]**.
//!
//! Key: kind byte, then the chunk id's 14 big-endian bytes.
//!
//! | kind | key | value |
//! |---|---|---|
//! | 0x00 | a name | a setting of the disk (`epoch`: term u64, leader u64; `scrub`: `crate::scrub::ScrubCursor`; `log` and `summaries`: [`Position`]) |
//! | 0x01 | chunk id | [`Record`] |
//! | 0x02 | | not used |
//! | 0x03 | chunk id | where the log has the bytes of a chunk whose place is [`Place::Blob`]: [`BlobLocation`] |
//! | 0x04 | chunk id | the record's [summary](super::summary) |
//!
//! A record's value, numbers big-endian:
//!
//! ```text
//! version u8 | state u8 | place u8 | 0 u8 | generation u32 | replica u64 | owner u64 | file_offset u64
//! length u64 | crc u32 | block CRCs u32 × ⌈length / 64 KiB⌉ | hint | crc32 of all before u32
//! ```
//!
//! A record without a hint has version 1, which every release reads. A record with one has version 2.
//!
//! The record's own CRC covers what lies between RocksDB's checksums and this program's memory.

use std::ops::Range;
use std::path::Path;

use bytes::{Buf, BufMut};
use gabion_protocol::checksum;
use gabion_protocol::hint::Hint;
use gabion_protocol::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use gabion_protocol::{ChunkId, Generation, Ino, ReplicaNumber};

use crate::storage::error::{DiskError, index_damaged, index_error};
#[cfg(doc)]
use crate::storage::log::{BlobLocation, Position};

const VERSION_PLAIN: u8 = 1;
const VERSION_HINTED: u8 = 2;
/// Bytes of a record without block CRCs.
const FIXED_BYTES: usize = 48;

/// The kinds of keys. The numbers are part of the format and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum KeyKind {
    Setting = 0,
    Record = 1,
    Spot = 3,
    Summary = 4,
}

impl KeyKind {
    /// Returns the first key of this kind and the first key after all of them.
    pub(crate) fn range(self) -> ([u8; 1], [u8; 1]) {
        ([self as u8], [self as u8 + 1])
    }
}

/// Returns the key of the disk's setting `name`.
pub(crate) fn setting_key(name: &str) -> Vec<u8> {
    [&[KeyKind::Setting as u8], name.as_bytes()].concat()
}

/// Returns the chunk id in `key`; `None` if it contains none.
pub(crate) fn chunk_of(key: &[u8]) -> Option<ChunkId> {
    let id = key.get(1..).and_then(|id| <[u8; ChunkId::BYTES]>::try_from(id).ok());
    id.map(ChunkId::from_bytes)
}

/// Returns the key of the row of `kind` for `chunk`.
pub(crate) fn chunk_key(kind: KeyKind, chunk: ChunkId) -> [u8; 1 + ChunkId::BYTES] {
    let mut key = [kind as u8; 1 + ChunkId::BYTES];
    key[1..].copy_from_slice(&chunk.to_bytes());
    key
}

/// The state of a replica on this disk. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// Being written, or left by a writer that is gone; only the first `length` bytes are covered by checksums.
    Open = 1,
    /// Complete, synced and immutable.
    Sealed = 2,
    /// Damaged, or on a file that could not be read or written. It is kept until a master orders it dropped.
    SetAside = 3,
}

impl State {
    pub(super) fn decode(number: u8) -> Option<Self> {
        [Self::Open, Self::Sealed, Self::SetAside]
            .into_iter()
            .find(|state| *state as u8 == number)
    }
}

/// Where a chunk's bytes are. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Place {
    /// In the disk's log.
    Blob = 1,
    /// In its own file.
    File = 2,
}

impl Place {
    pub(super) fn decode(number: u8) -> Option<Self> {
        [Self::Blob, Self::File]
            .into_iter()
            .find(|place| *place as u8 == number)
    }
}

/// The record of a replica in the index of its disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The state of the replica.
    pub state: State,
    /// Where its bytes are.
    pub place: Place,
    /// The generation under which it was written; writes of older generations are refused.
    pub generation: Generation,
    /// The number of the replica, by which orders name it.
    pub replica: ReplicaNumber,
    /// The inode of the file it was written for, so that files can be put together again from a disk alone.
    pub owner: Ino,
    /// Offset of the chunk in that file, in bytes.
    pub file_offset: u64,
    /// Length in bytes, as covered by `crcs`.
    pub length: u64,
    /// CRC of all bytes.
    pub crc: u32,
    /// CRC of each block of 64 KiB.
    pub crcs: Vec<u32>,
    /// What its writer has stored beside it for salvage.
    pub hint: Hint,
}

impl Record {
    /// Returns the stored CRCs of `range`, which consists of whole blocks of the chunk.
    pub(crate) fn crcs_in(&self, range: &Range<u64>) -> &[u32] {
        let block = |offset: u64| offset.div_ceil(BLOCK_BYTES as u64) as usize;
        &self.crcs[block(range.start)..block(range.end)]
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        debug_assert_eq!(self.crcs.len() as u64, self.length.div_ceil(BLOCK_BYTES as u64));
        let mut out = Vec::with_capacity(FIXED_BYTES + self.crcs.len() * 4 + self.hint.0.len());
        out.put_u8(if self.hint.is_empty() {
            VERSION_PLAIN
        } else {
            VERSION_HINTED
        });
        out.put_u8(self.state as u8);
        out.put_u8(self.place as u8);
        out.put_u8(0);
        out.put_u32(self.generation.0);
        out.put_u64(self.replica.0);
        out.put_u64(self.owner.0);
        out.put_u64(self.file_offset);
        out.put_u64(self.length);
        out.put_u32(self.crc);
        self.crcs.iter().for_each(|crc| out.put_u32(*crc));
        out.put_slice(&self.hint.0);
        out.put_u32(checksum::crc(&out));
        out
    }

    /// Decodes the record of `chunk` from the index of the disk in `disk_dir`. A record that a newer release has written is not
    /// damaged, so it must not cause a rebuild.
    pub(super) fn read(disk_dir: &Path, chunk: ChunkId, row: &[u8]) -> Result<Self, DiskError> {
        Self::decode(row).map_err(|why| {
            let why = format!("chunk {chunk}: {why}");
            match row.split_last_chunk() {
                Some((body, crc)) if checksum::crc(body) == u32::from_be_bytes(*crc) => index_error(disk_dir, why),
                _ => index_damaged(disk_dir, why),
            }
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() < FIXED_BYTES {
            return Err(format!("the index record is too short ({} bytes)", bytes.len()));
        }
        let (mut body, mut own_crc) = bytes.split_at(bytes.len() - 4);
        if checksum::crc(body) != own_crc.get_u32() {
            return Err("checksum mismatch in the index record".to_owned());
        }
        let version = body.get_u8();
        if !(VERSION_PLAIN..=VERSION_HINTED).contains(&version) {
            return Err(format!(
                "the index record has format version {version}, but this release only supports versions up to \
                 {VERSION_HINTED}"
            ));
        }
        let (state, place) = (body.get_u8(), body.get_u8());
        let state = State::decode(state).ok_or_else(|| format!("the index record has an unknown state: {state}"))?;
        let place =
            Place::decode(place).ok_or_else(|| format!("the index record has an unknown storage type: {place}"))?;
        let _reserved = body.get_u8();
        let mut record = Self {
            state,
            place,
            generation: Generation(body.get_u32()),
            replica: ReplicaNumber(body.get_u64()),
            owner: Ino(body.get_u64()),
            file_offset: body.get_u64(),
            length: body.get_u64(),
            crc: body.get_u32(),
            crcs: Vec::new(),
            hint: Hint::default(),
        };
        let blocks = record.length.min(CHUNK_BYTES_MAX).div_ceil(BLOCK_BYTES as u64) as usize;
        let split = body.split_at_checked(blocks * 4);
        let is_sound =
            |(_, hint): &(_, &[u8])| record.length <= CHUNK_BYTES_MAX && hint.is_empty() == (version == VERSION_PLAIN);
        let Some((crcs, hint)) = split.filter(is_sound) else {
            return Err(format!(
                "the index record is inconsistent: it has a chunk length of {} bytes, but {} bytes of block checksums",
                record.length,
                body.len()
            ));
        };
        record.hint = Hint(hint.to_vec());
        record.crcs = crcs.as_chunks().0.iter().map(|crc| u32::from_be_bytes(*crc)).collect();
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::testing::chunk;
    use proptest::prelude::*;

    fn record() -> Record {
        let crcs = vec![0x0102_0304, 0x0506_0708];
        Record {
            state: State::Sealed,
            place: Place::File,
            generation: Generation(1),
            replica: ReplicaNumber(7),
            owner: Ino(9),
            file_offset: 64 << 20,
            length: 65_537,
            crc: checksum::combine_blocks(&crcs, 65_537),
            crcs,
            hint: Hint::default(),
        }
    }

    #[test]
    fn golden_record() {
        let hex = gabion_protocol::keys::hex(&record().encode());
        assert_eq!(hex, include_str!("../golden/record.hex").trim());
        let open = Record {
            state: State::Open,
            length: 0,
            crc: 0,
            crcs: Vec::new(),
            ..record()
        };
        assert_eq!(
            gabion_protocol::keys::hex(&open.encode()),
            include_str!("../golden/record_open.hex").trim()
        );
    }

    #[test]
    fn golden_record_with_a_hint() {
        let hinted = Record {
            hint: Hint(vec![1, 2, 3]),
            ..record()
        };
        let bytes = hinted.encode();
        assert_eq!(
            gabion_protocol::keys::hex(&bytes),
            include_str!("../golden/record_hinted.hex").trim()
        );
        assert_eq!(Record::decode(&bytes), Ok(hinted));
    }

    #[test]
    fn golden_keys() {
        let chunk = chunk(0x2a);
        assert_eq!(
            chunk_key(KeyKind::Record, chunk),
            [1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0x2a]
        );
        assert_eq!(chunk_key(KeyKind::Spot, chunk)[0], 3);
        assert_eq!(chunk_key(KeyKind::Spot, chunk)[0], 3);
        assert_eq!(chunk_of(&chunk_key(KeyKind::Spot, chunk)), Some(chunk));
        assert_eq!(KeyKind::Setting as u8, 0);
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let good = record().encode();
        assert_eq!(Record::decode(&good).unwrap(), record());
        for bit in 0..good.len() * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Record::decode(&bytes).is_err(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_decode_or_fail(mut bytes: Vec<u8>) {
            prop_assert!(Record::decode(&bytes).is_err());
            bytes.extend(checksum::crc(&bytes).to_be_bytes());
            let _ = Record::decode(&bytes);
        }
    }
}
