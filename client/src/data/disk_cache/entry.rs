//! The file that holds the cached blocks of one chunk.
//!
//! The file is sparse. It begins with a little-endian checksum of four bytes for each block, and the chunk's bytes follow. A checksum is
//! the block's CRC, mixed with the file's name and the block's number. A hole, a torn write or a misplaced block is therefore a miss,
//! and nothing needs to be synced.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use gabion_protocol::checksum::{blocks_match, crc};
use gabion_protocol::ids::{ChunkId, ClusterId};
use gabion_protocol::limits::BLOCK_BYTES;

const BLOCK: u64 = BLOCK_BYTES as u64;
const CHECKSUM_BYTES: u64 = 4;
/// A hit updates the file's time of last use at most this often.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60);

/// Identifies the content of a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    /// The name of its file.
    pub(super) name: String,
    pub(super) chunk_length: u64,
}

impl Key {
    pub(crate) fn new(cluster: ClusterId, chunk: ChunkId, chunk_length: u64, chunk_crc: u32) -> Self {
        let name = format!("{cluster}-{chunk}-{chunk_length:x}-{chunk_crc:08x}");
        Self { name, chunk_length }
    }

    /// Returns the key of the chunk as a token that is limited to `range` shows it, with zeros around that range.
    pub(crate) fn limited_to(mut self, range: Option<Range<u64>>) -> Self {
        self.name
            .extend(range.map(|range| format!("-{:x}-{:x}", range.start, range.end)));
        self
    }

    /// Returns where the byte at `offset` of the chunk lies in the file.
    fn position(&self, offset: u64) -> u64 {
        self.chunk_length.div_ceil(BLOCK) * CHECKSUM_BYTES + offset
    }

    /// Turns the CRCs of the blocks from `start` on into the stored checksums, or the reverse.
    fn mix(&self, start: u64, crcs: &[u32]) -> Vec<u32> {
        let salt = |block: u64| crc(&[self.name.as_bytes(), &block.to_le_bytes()].concat());
        let numbered = (start / BLOCK..).zip(crcs);
        numbered.map(|(block, crc)| crc ^ salt(block)).collect()
    }
}

/// Whole blocks of a chunk, each with its CRC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CachedBlocks {
    /// The offset in the chunk of the first byte.
    pub(crate) start: u64,
    pub(crate) bytes: Bytes,
    pub(crate) crcs: Vec<u32>,
}

impl CachedBlocks {
    pub(crate) fn new(start: u64, bytes: &Bytes, crcs: &[u32]) -> Self {
        Self {
            start,
            bytes: bytes.clone(),
            crcs: crcs.to_vec(),
        }
    }
}

pub(super) fn write(file: &File, key: &Key, blocks: &CachedBlocks) -> io::Result<()> {
    file.write_all_at(&blocks.bytes, key.position(blocks.start))?;
    let checksums = key.mix(blocks.start, &blocks.crcs);
    let encoded: Vec<u8> = checksums.into_iter().flat_map(u32::to_le_bytes).collect();
    file.write_all_at(&encoded, blocks.start / BLOCK * CHECKSUM_BYTES)
}

/// Reads and verifies the whole blocks in `range`. It fails if any is missing or damaged.
pub(super) fn read(file: &File, key: &Key, range: Range<u64>) -> io::Result<CachedBlocks> {
    let checksums = read_checksums(file, &range)?;
    if checksums.contains(&0) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let (mut bytes, crcs) = (
        vec![0; (range.end - range.start) as usize],
        key.mix(range.start, &checksums),
    );
    file.read_exact_at(&mut bytes, key.position(range.start))?;
    if !blocks_match(&bytes, &crcs) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let now = SystemTime::now();
    let age = now.duration_since(file.metadata()?.modified()?);
    if !age.is_ok_and(|age| age < TOUCH_INTERVAL) {
        // If this fails, the entry is only evicted earlier.
        let _ = file.set_modified(now);
    }
    Ok(CachedBlocks {
        start: range.start,
        bytes: bytes.into(),
        crcs,
    })
}

/// Returns how many of the bytes in `range` lie in blocks that have been stored.
pub(super) fn present_bytes(file: &File, range: Range<u64>) -> io::Result<u64> {
    let checksums = match read_checksums(file, &range) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
        checksums => checksums?,
    };
    let stored = (range.start / BLOCK..)
        .zip(checksums)
        .filter(|(_, checksum)| *checksum != 0);
    let overlap = |block: u64| range.end.min((block + 1) * BLOCK) - range.start.max(block * BLOCK);
    Ok(stored.map(|(block, _)| overlap(block)).sum())
}

fn read_checksums(file: &File, range: &Range<u64>) -> io::Result<Vec<u32>> {
    let blocks = range.start / BLOCK..range.end.div_ceil(BLOCK);
    let mut encoded = vec![0; ((blocks.end - blocks.start) * CHECKSUM_BYTES) as usize];
    file.read_exact_at(&mut encoded, blocks.start * CHECKSUM_BYTES)?;
    Ok(encoded.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect())
}
