//! One entry of a disk's log **[format]**: changes of the index that became durable together, and the bytes of the small
//! chunks among them.
//!
//! An entry begins at a multiple of 4 KiB of its segment, so that no write touches a block that holds an older one. Numbers
//! are big-endian:
//!
//! ```text
//! magic "GbLg" | version u32 = 1 | log u64 | number u64 | segment u32 | offset u32
//! bytes length u32 | bytes crc32 u32 | rows length u32 | rows crc32 u32 | crc32 of all before u32
//! bytes | rows | zeros up to the next multiple of 4 KiB
//! ```
//!
//! `log` is drawn when the log is made: what users store cannot pass for an entry. With its own place in it, an entry is
//! known from what an earlier use of the same blocks left there. The rows are a RocksDB write batch, encoded as in RocksDB's
//! own log, its sequence number 0.

use bytes::{Buf, BufMut, Bytes};
use crc32fast::Hasher;
use gabion_protocol::checksum;

use super::correction::correct;

const MAGIC: [u8; 4] = *b"GbLg";
const VERSION: u32 = 1;
/// Entries begin at multiples of this many bytes of a segment.
pub(super) const BLOCK_BYTES: u32 = 4 << 10;
/// Bytes of a header.
pub(super) const HEADER_BYTES: usize = 52;

/// A position between two entries of a log, with the number of the entry that begins there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) log: u64,
    pub(crate) number: u64,
    pub(crate) segment: u32,
    pub(crate) offset: u32,
}

impl Position {
    /// Length of [`Self::encode`] in bytes.
    const BYTES: usize = 24;

    /// Returns the position of the first entry of the new log with id `log`.
    pub(crate) fn first(log: u64) -> Self {
        Self {
            log,
            number: 1,
            segment: 1,
            offset: 0,
        }
    }

    /// Returns the position of the same entry at the beginning of the next segment.
    pub(super) fn next_segment(self) -> Self {
        Self {
            segment: self.segment + 1,
            offset: 0,
            ..self
        }
    }

    /// Fields in their order, big-endian **[format]**.
    pub(crate) fn encode(self) -> [u8; Self::BYTES] {
        let mut out = [0; Self::BYTES];
        let mut rest = &mut out[..];
        rest.put_u64(self.log);
        rest.put_u64(self.number);
        rest.put_u32(self.segment);
        rest.put_u32(self.offset);
        out
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == Self::BYTES).then(|| Self {
            log: bytes.get_u64(),
            number: bytes.get_u64(),
            segment: bytes.get_u32(),
            offset: bytes.get_u32(),
        })
    }
}

/// Blob location: where the bytes of a small chunk are in the disk log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlobLocation {
    pub(crate) segment: u32,
    pub(crate) offset: u32,
    pub(crate) length: u32,
}

impl BlobLocation {
    const BYTES: usize = 12;

    /// Fields in their order, big-endian **[format]**.
    pub(crate) fn encode(self) -> [u8; Self::BYTES] {
        let mut out = [0; Self::BYTES];
        let mut rest = &mut out[..];
        rest.put_u32(self.segment);
        rest.put_u32(self.offset);
        rest.put_u32(self.length);
        out
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == Self::BYTES).then(|| Self {
            segment: bytes.get_u32(),
            offset: bytes.get_u32(),
            length: bytes.get_u32(),
        })
    }

    /// Returns how many bytes of the log this chunk keeps in use, with its row. The rest of a segment can be freed by moving its
    /// chunks.
    pub(crate) fn weight(self) -> u64 {
        u64::from(self.length) + 32
    }
}

/// The header of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) at: Position,
    pub(super) bytes_len: u32,
    pub(super) bytes_crc: u32,
    pub(super) rows_len: u32,
    pub(super) rows_crc: u32,
}

impl Header {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        let mut rest = &mut out[..];
        rest.put_slice(&MAGIC);
        rest.put_u32(VERSION);
        rest.put_slice(&self.at.encode());
        rest.put_u32(self.bytes_len);
        rest.put_u32(self.bytes_crc);
        rest.put_u32(self.rows_len);
        rest.put_u32(self.rows_crc);
        let crc = checksum::crc(&out[..HEADER_BYTES - 4]);
        out[HEADER_BYTES - 4..].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Decodes the header at the beginning of `block`; returns `None` if there is no valid one.
    pub(super) fn decode(block: &[u8]) -> Option<Self> {
        let mut header = block.get(..HEADER_BYTES)?;
        if header[..4] != MAGIC || checksum::crc(&header[..HEADER_BYTES - 4]) != (&header[HEADER_BYTES - 4..]).get_u32()
        {
            return None;
        }
        header.advance(4);
        if header.get_u32() != VERSION {
            return None;
        }
        let at = Position::decode(&header[..Position::BYTES])?;
        header.advance(Position::BYTES);
        Some(Self {
            at,
            bytes_len: header.get_u32(),
            bytes_crc: header.get_u32(),
            rows_len: header.get_u32(),
            rows_crc: header.get_u32(),
        })
    }

    /// As [`Self::decode`], but corrects a single flipped bit.
    pub(super) fn decode_correcting(block: &[u8]) -> Option<Self> {
        let mut header = *block.first_chunk::<HEADER_BYTES>()?;
        let (fields, crc) = header.split_last_chunk_mut()?;
        if correct(fields, u32::from_be_bytes(*crc)) {
            *crc = checksum::crc(fields).to_be_bytes();
        }
        Self::decode(&header)
    }

    /// Returns the offset in the segment at which the chunks' bytes begin.
    pub(super) fn bytes_at(&self) -> u64 {
        u64::from(self.at.offset) + HEADER_BYTES as u64
    }

    /// Returns the offset in the segment at which the rows begin.
    pub(super) fn rows_at(&self) -> u64 {
        self.bytes_at() + u64::from(self.bytes_len)
    }

    /// Returns the position after the entry; `None` if that is beyond the largest offset of a segment.
    pub(super) fn after(&self) -> Option<Position> {
        let end = self.rows_at() + u64::from(self.rows_len);
        Some(Position {
            number: self.at.number + 1,
            offset: u32::try_from(end.next_multiple_of(u64::from(BLOCK_BYTES))).ok()?,
            ..self.at
        })
    }
}

/// An entry to which small chunks' bytes are being added.
#[derive(Debug)]
pub(crate) struct Entry {
    at: Position,
    bytes: Vec<Bytes>,
    bytes_len: u32,
    bytes_crc: Hasher,
}

/// The first and the last part of an entry as it is written; the chunks' bytes come between.
#[derive(Debug)]
pub(super) struct Framed {
    pub(super) head: [u8; HEADER_BYTES],
    pub(super) rows: Vec<u8>,
    /// The position after the entry.
    pub(super) after: Position,
}

impl Entry {
    /// Returns an empty entry that will be written at `at`.
    pub(super) fn new(at: Position) -> Self {
        Self {
            at,
            bytes: Vec::new(),
            bytes_len: 0,
            bytes_crc: Hasher::new(),
        }
    }

    /// Adds the bytes of a small chunk and returns where they will be.
    pub(crate) fn push(&mut self, bytes: Bytes) -> BlobLocation {
        let length = bytes.len() as u32;
        let spot = BlobLocation {
            segment: self.at.segment,
            offset: self.at.offset + HEADER_BYTES as u32 + self.bytes_len,
            length,
        };
        self.bytes_crc.update(&bytes);
        self.bytes_len += length;
        self.bytes.push(bytes);
        spot
    }

    pub(super) fn at(&self) -> Position {
        self.at
    }

    pub(super) fn bytes(&self) -> &[Bytes] {
        &self.bytes
    }

    /// Returns whether any block of the entry except the first begins with the magic of a header.
    pub(super) fn imitates_header(&self, rows: &[u8]) -> bool {
        let parts = Vec::from_iter(self.bytes.iter().map(|part| &part[..]).chain([rows]));
        let mut next_block = BLOCK_BYTES as usize - HEADER_BYTES;
        for (index, part) in parts.iter().enumerate() {
            while next_block < part.len() {
                // The magic may be spread over several chunks.
                let rest = part[next_block..]
                    .iter()
                    .chain(parts[index + 1..].iter().copied().flatten());
                if rest.take(MAGIC.len()).eq(&MAGIC) {
                    return true;
                }
                next_block += BLOCK_BYTES as usize;
            }
            next_block -= part.len();
        }
        false
    }

    /// Returns the parts before and after the chunks' bytes, with `rows`; `None` if the entry is longer than a segment can be.
    pub(super) fn frame(&self, rows: &[u8]) -> Option<Framed> {
        let header = Header {
            at: self.at,
            bytes_len: self.bytes_len,
            bytes_crc: self.bytes_crc.clone().finalize(),
            rows_len: rows.len() as u32,
            rows_crc: checksum::crc(rows),
        };
        let after = header.after()?;
        // Whole blocks: the kernel would have to read a partial one first.
        let padded = u64::from(after.offset) - header.rows_at();
        let mut padded_rows = Vec::with_capacity(padded as usize);
        padded_rows.put_slice(rows);
        padded_rows.resize(padded as usize, 0);
        Some(Framed {
            head: header.encode(),
            rows: padded_rows,
            after,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at() -> Position {
        Position {
            log: 0x0102_0304_0506_0708,
            number: 9,
            segment: 3,
            offset: 8 << 10,
        }
    }

    fn whole(entry: &Entry, rows: &[u8]) -> (Vec<u8>, Position) {
        let framed = entry.frame(rows).unwrap();
        let bytes = entry.bytes().iter().flat_map(|part| part.to_vec());
        let all = framed.head.into_iter().chain(bytes).chain(framed.rows);
        (all.collect(), framed.after)
    }

    #[test]
    fn golden_entry() {
        let mut entry = Entry::new(at());
        let spot = entry.push(Bytes::from_static(b"abc"));
        let second = entry.push(Bytes::from_static(b"defg"));
        let (bytes, after) = whole(&entry, b"rows");
        let (begin, zeros) = bytes.split_at(HEADER_BYTES + 11);
        assert_eq!(
            gabion_protocol::keys::hex(begin),
            include_str!("../golden/log_entry.hex").trim()
        );
        assert!(zeros.iter().all(|byte| *byte == 0));
        assert_eq!(bytes.len(), BLOCK_BYTES as usize);
        assert_eq!((after.number, after.segment, after.offset), (10, 3, 12 << 10));
        assert_eq!((spot.segment, spot.offset, spot.length), (3, (8 << 10) + 52, 3));
        assert_eq!((second.offset, second.length), (spot.offset + 3, 4));
    }

    #[test]
    fn golden_places() {
        let position = gabion_protocol::keys::hex(&at().encode());
        assert_eq!(position, "010203040506070800000000000000090000000300002000");
        assert_eq!(Position::decode(&at().encode()), Some(at()));
        let spot = BlobLocation {
            segment: 3,
            offset: 4096 + 52,
            length: 10,
        };
        assert_eq!(gabion_protocol::keys::hex(&spot.encode()), "00000003000010340000000a");
        assert_eq!(BlobLocation::decode(&spot.encode()), Some(spot));
        assert_eq!(BlobLocation::decode(&spot.encode()[1..]), None);
    }

    #[test]
    fn no_flipped_bit_of_a_header_passes() {
        let mut entry = Entry::new(at());
        entry.push(Bytes::from_static(b"abc"));
        let (good, _) = whole(&entry, b"rows");
        let header = Header::decode(&good).unwrap();
        assert_eq!((header.at, header.bytes_len, header.rows_len), (at(), 3, 4));
        for bit in 0..HEADER_BYTES * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Header::decode(&bad), None, "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_no_header_and_any_header_has_an_end_or_none(bytes: Vec<u8>, offset: u32, lengths: [u32; 2]) {
            prop_assert_eq!(Header::decode(&bytes), None);
            let header = Header {
                at: Position { offset, ..at() },
                bytes_len: lengths[0],
                bytes_crc: 0,
                rows_len: lengths[1],
                rows_crc: 0,
            };
            prop_assert_eq!(Header::decode(&header.encode()), Some(header));
            let end = u64::from(offset) + 52 + u64::from(lengths[0]) + u64::from(lengths[1]);
            let after = header.after().map(|after| u64::from(after.offset));
            prop_assert_eq!(after.is_some(), end <= u64::from(u32::MAX - 4095));
            prop_assert!(after.is_none_or(|after| after >= end && after < end + 4096));
        }
    }
}
