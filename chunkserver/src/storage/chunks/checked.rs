//! Reads blocks that this server checks against their CRCs itself. Ordinary reads leave that to the reader, which is cheaper.

use std::fs::File;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use gabion_protocol::ChunkId;
use gabion_protocol::checksum::combine_blocks;
use rustix::fs::Advice;

use super::data_dirs::chunk_path;
use super::lookup::Found;
use super::write::Packet;
use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::{Place, Record};

/// Returns whether the replica was completely written once, and the CRCs of its blocks combine to the CRC of its chunk.
pub(super) fn has_sound_checksums(record: &Record) -> bool {
    record.length > 0 && combine_blocks(&record.crcs, record.length) == record.crc
}

impl Found {
    /// Returns `range` of this replica of `chunk`. The range consists of whole blocks.
    ///
    /// # Errors
    /// [`DiskError`] if any of the blocks cannot be read or does not match its CRC. The replica is not set aside for that.
    pub(super) async fn read_checked(&self, chunk: ChunkId, range: Range<u64>) -> Result<Packet, DiskError> {
        let (path, place) = (chunk_path(&self.disk.dir, chunk), self.record.place);
        let crcs = self.record.crcs_in(&range).to_vec();
        let read = move |index: &Index| {
            let bytes = match place {
                Place::File => read_file(&path, &range).map_err(|error| DiskError::io("read", &path, error))?,
                Place::Blob => index.blob_range(chunk, &range)?,
            };
            Packet::verify(chunk, range.start, crcs, bytes)
        };
        self.disk.read_index(&self.disk.reads, read).await
    }
}

/// Reads `range` of a file, and leaves none of it in the page cache.
fn read_file(path: &Path, range: &Range<u64>) -> std::io::Result<Bytes> {
    let (file, length) = (File::open(path)?, range.end - range.start);
    // Read-ahead could run into a bad sector beside the range.
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::Random);
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    let _ = rustix::fs::fadvise(&file, range.start, NonZeroU64::new(length), Advice::DontNeed);
    Ok(bytes.into())
}
