//! The hash that shows whether two files have the same content **[format]**.
//!
//! A CRC detects damage and can prove a difference, but all files of one length that end in their own CRC have the same one.
//!
//! The hash is built from SHA-256 in two levels, so that several threads can compute it and holes cost nothing. The digest of a
//! segment covers the offset and the bytes of each block that is not all zeros. The hash covers the offset and the digest of each
//! segment that has such a block, and then the length of the file. All numbers have eight big-endian bytes.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::messages::master::{AttributeChange, ChangeOptions, Metadata};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};

/// The hidden attribute that holds a generation of a file, in four big-endian bytes, and then the hash of that generation.
pub(crate) const ATTRIBUTE: &str = "\0hidden:content-hash";

const BLOCK_BYTES: usize = 64 << 10;
const SEGMENT_BYTES: u64 = 64 << 20;
/// The most bytes of one read. It is a multiple of a block.
const READ_BYTES: u64 = 1 << 20;
/// The most segments of one file that are hashed concurrently.
const THREADS: usize = 4;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ContentHash(pub(crate) [u8; 32]);

impl ContentHash {
    /// Returns the hash that is recorded for the present content of `file`, which must have been read with the [`ATTRIBUTE`].
    pub(crate) fn recorded(file: &Metadata) -> Option<Self> {
        let hash = file
            .attribute(ATTRIBUTE)?
            .strip_prefix(&file.generation.to_be_bytes())?;
        hash.try_into().ok().map(Self)
    }

    /// Returns the change that records this as the hash of a file's `generation`.
    pub(crate) fn record(self, generation: u32) -> ChangeOptions {
        let (name, value) = (
            ATTRIBUTE.to_owned(),
            [&generation.to_be_bytes()[..], &self.0[..]].concat(),
        );
        let mut options = ChangeOptions::default();
        options.attributes.changes.push(AttributeChange::Set { name, value });
        options
    }
}

/// Identifies a local file and its last change. Unlike the modification time, the time of that change cannot be set back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileState([u64; 5]);

impl FileState {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        let found = file.metadata()?;
        let (seconds, nanos) = (found.ctime().cast_unsigned(), found.ctime_nsec().cast_unsigned());
        Ok(Self([found.dev(), found.ino(), found.len(), seconds, nanos]))
    }

    /// Returns whether `file` is still in this state.
    pub(crate) fn holds_for(self, file: &File) -> bool {
        Self::of(file).is_ok_and(|now| now == self)
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        self.0.map(u64::to_be_bytes).concat()
    }
}

/// Returns the CRC and the hash of the first `length` bytes of `file`, or `None` if it ends before. `progress` is called with the
/// number of bytes since its last call. This moves the position of `file`.
pub(crate) async fn of_file(
    file: Arc<File>,
    length: u64,
    progress: impl Fn(u64) + Send + Sync + 'static,
) -> io::Result<Option<(u32, ContentHash)>> {
    let (progress, source, mut next) = (Arc::new(progress), Arc::clone(&file), 0);
    let segments = std::iter::from_fn(move || {
        let data = next_data(&source, next, length)?;
        let begin = data - data % SEGMENT_BYTES;
        next = length.min(begin + SEGMENT_BYTES);
        let (file, progress, end) = (Arc::clone(&source), Arc::clone(&progress), next);
        Some(tokio::task::spawn_blocking(move || {
            read_segment(&file, begin, end, &*progress)
        }))
    });
    let mut segments = stream::iter(segments).buffered(THREADS).boxed();
    let (mut crc, mut hasher) = (RunningCrc::default(), Sha256::new());
    while let Some(segment) = segments.next().await {
        let segment = match segment.map_err(io::Error::other)? {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            segment => segment?,
        };
        fill_with_zeros(&mut crc, segment.begin);
        crc.append(segment.crc.crc(), segment.crc.len());
        if let Some(digest) = segment.digest {
            hasher.update(segment.begin.to_be_bytes());
            hasher.update(digest.finalize());
        }
    }
    fill_with_zeros(&mut crc, length);
    hasher.update(length.to_be_bytes());
    // The end of a file that was truncated looks like a hole.
    let is_complete = file.metadata()?.len() >= length;
    Ok(is_complete.then(|| (crc.crc(), ContentHash(hasher.finalize().into()))))
}

struct Segment {
    begin: u64,
    /// The CRC up to the last byte that was read.
    crc: RunningCrc,
    /// This is `None` if the segment has only zeros.
    digest: Option<Sha256>,
}

fn read_segment(file: &File, begin: u64, end: u64, progress: &dyn Fn(u64)) -> io::Result<Segment> {
    let (mut crc, mut digest) = (RunningCrc::default(), None::<Sha256>);
    let mut buffer = vec![0; READ_BYTES.min(end - begin) as usize];
    while let Some(data) = next_data(file, begin + crc.len(), end) {
        let at = data - data % BLOCK_BYTES as u64;
        let bytes = &mut buffer[..READ_BYTES.min(end - at) as usize];
        file.read_exact_at(bytes, at)?;
        for (block, offset) in bytes.chunks(BLOCK_BYTES).zip((at..).step_by(BLOCK_BYTES)) {
            if *block != ZEROS[..block.len()] {
                let digest = digest.get_or_insert_default();
                digest.update(offset.to_be_bytes());
                digest.update(block);
            }
        }
        fill_with_zeros(&mut crc, at - begin);
        crc.append(checksum::crc(bytes), bytes.len() as u64);
        progress(bytes.len() as u64);
    }
    Ok(Segment { begin, crc, digest })
}

/// Returns the first offset from `from` on that may hold data, if it is before `end`.
fn next_data(file: &File, from: u64, end: u64) -> Option<u64> {
    let data = match (end - from > READ_BYTES).then(|| seek(file, SeekFrom::Data(from))) {
        Some(Ok(data)) => data.max(from),
        Some(Err(Errno::NXIO)) => end,
        Some(Err(_)) | None => from,
    };
    (data < end).then_some(data)
}

fn fill_with_zeros(crc: &mut RunningCrc, length: u64) {
    let missing = length - crc.len();
    if missing > 0 {
        crc.append(checksum::zeros(missing), missing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn hashed(parts: &[(u64, &[u8])], length: u64) -> (u32, ContentHash) {
        let file = tempfile::tempfile().unwrap();
        for (offset, bytes) in parts {
            file.write_all_at(bytes, *offset).unwrap();
        }
        file.set_len(length).unwrap();
        let file = Arc::new(file);
        assert_eq!(of_file(Arc::clone(&file), length + 1, |_| ()).await.unwrap(), None);
        of_file(file, length, |_| ()).await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn the_hash_and_its_record_are_frozen() {
        let (crc, hash) = hashed(
            &[(0, b"123"), (2 * SEGMENT_BYTES + 70_000, b"456")],
            3 * SEGMENT_BYTES + 5,
        )
        .await;
        let hex = |bytes: &[u8]| Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat();
        assert_eq!(crc, 0x4342_d07f);
        assert_eq!(
            hex(&hash.0),
            "7108779e7fcfd534585eec82684f907fca0ff5b70abe046e8a7cd6b59cf3fb56"
        );
        let (name, value) = (
            "\0hidden:content-hash".to_owned(),
            [&[0, 0, 1, 2], &hash.0[..]].concat(),
        );
        assert_eq!(
            hash.record(0x102).attributes.changes,
            [AttributeChange::Set { name, value }]
        );
    }

    #[tokio::test]
    async fn a_hole_counts_as_zeros() {
        let (zeros, end) = (vec![0; 3 << 20], (3 << 20, &b"end"[..]));
        let sparse = hashed(&[end], 5 << 20).await;
        assert_eq!(hashed(&[(0, &zeros), end], 5 << 20).await, sparse);
        assert_ne!(hashed(&[(2 << 20, b"end")], 5 << 20).await.1, sparse.1);
        assert_ne!(hashed(&[end], 6 << 20).await.1, sparse.1);
    }
}
