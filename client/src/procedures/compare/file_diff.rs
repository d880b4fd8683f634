//! Compares the content of a local file with that of one on the cluster.
//!
//! Invariant: a CRC only ever proves a difference. Two files count as equal if their hashes or their bytes are.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::checksum::{RunningCrc, crc};
use gabion_protocol::limits::PACKET_BYTES;

use super::difference::{Depth, Difference};
use super::hashes::Hashes;
use crate::local::content_hash::{self, FileState};
use crate::procedures::control::Meter;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::{local, lookup};
use crate::{Client, Entry, Error, FsPath};

/// Two files to compare.
pub(super) struct FileDiff {
    pub(super) client: Client,
    pub(super) local: PathBuf,
    pub(super) remote: FsPath,
    /// The local file as it was listed.
    pub(super) here: Node,
    /// The file on the cluster as it was listed.
    pub(super) there: Node,
    pub(super) hashes: Arc<Hashes>,
    pub(super) depth: Depth,
    pub(super) bar: Meter,
}

impl FileDiff {
    /// Returns what differs, and whether bytes were fetched only because the hash is not known.
    pub(super) async fn compare(mut self) -> Result<(Option<(Difference, String)>, bool), Error> {
        let (here, there) = (&self.here, &self.there);
        if (here.length == 0 || here.length != there.length) && self.has_false_size() {
            return Ok((self.compare_bytes(None).await?, false));
        }
        if here.length != there.length {
            let why = format!("{} bytes locally, {} on the cluster", here.length, there.length);
            return Ok((Some((Difference::Length, why)), false));
        }
        if self.depth == Depth::Times && here.has_time_of(there) {
            return Ok((None, false));
        }
        if self.depth == Depth::Bytes {
            return Ok((self.compare_bytes(Some(here.length)).await?, false));
        }
        if here.length == 0 {
            return Ok((None, false));
        }
        let (cannot, bar) = (local::cannot("read", &self.local), std::mem::take(&mut self.bar));
        let file = Arc::new(File::open(&self.local).map_err(cannot)?);
        let state = FileState::of(&file).map_err(cannot)?;
        let found = content_hash::of_file(Arc::clone(&file), here.length, move |bytes| bar.advance(bytes)).await;
        let Some((crc, hash)) = found.map_err(cannot)? else {
            let why = format!(
                "the local file was truncated to less than {} bytes during the comparison",
                here.length
            );
            return Ok((Some((Difference::Length, why)), false));
        };
        if let Some(difference) = there.crc.and_then(|known| differs(crc, known)) {
            return Ok((Some(difference), false));
        }
        if let Some(known) = self.hashes.of(there) {
            let difference = (Difference::Checksum, "the hashes of the contents differ".to_owned());
            return Ok(((known != hash).then_some(difference), false));
        }
        let difference = self.compare_bytes(Some(self.here.length)).await?;
        if let Some(version) = there.version.filter(|_| difference.is_none() && state.holds_for(&file)) {
            self.hashes.learn(version, hash);
        }
        Ok((difference, true))
    }

    fn has_false_size(&self) -> bool {
        let is_false = |file: File| file.metadata().is_ok_and(|found| local::has_false_size(&file, &found));
        !self.here.is_pipe && File::open(&self.local).is_ok_and(is_false)
    }

    /// Compares every byte, and the local checksum with the one that the masters have. `length` is that of the local file, if it
    /// is known.
    async fn compare_bytes(&self, length: Option<u64>) -> Result<Option<(Difference, String)>, Error> {
        let cannot = local::cannot("read", &self.local);
        let mut local = LocalBytes {
            file: File::open(&self.local).map_err(cannot)?,
            crc: RunningCrc::default(),
        };
        let reader = self.client.open(&self.remote).await?.without_disk_cache();
        let mut stream = reader.stream();
        let mut at = 0;
        while let Some(remote) = stream.next().await? {
            let here = local.next(remote.len()).await.map_err(cannot)?;
            if here != remote {
                let same = here.iter().zip(&remote).take_while(|(a, b)| a == b).count();
                return Ok(Some((
                    Difference::Content,
                    format!("first difference at byte {}", at + same as u64),
                )));
            }
            at += remote.len() as u64;
            self.bar.advance(remote.len() as u64);
        }
        let why = match length {
            Some(length) => (at != length).then(|| format!("{length} bytes locally, {at} on the cluster")),
            None => {
                let rest = local.next(PACKET_BYTES).await.map_err(cannot)?;
                (!rest.is_empty()).then(|| format!("the local file is longer than the {at} bytes on the cluster"))
            }
        };
        if let Some(why) = why {
            return Ok(Some((Difference::Length, why)));
        }
        Ok(self.there.crc.and_then(|known| differs(local.crc.crc(), known)))
    }
}

/// Whether the file `local` has the same content as the file `remote`, whose entry is `entry`. The bytes are compared if
/// its hash is not known.
pub(crate) async fn is_same(
    client: &Client,
    hashes: &Arc<Hashes>,
    (local, remote): (&Path, &FsPath),
    entry: &Entry,
) -> Result<bool, Error> {
    let found = std::fs::metadata(local).map_err(|error| Error::file("read", local.display(), &error))?;
    let stored = lookup::unchanged(client, remote, entry).await?;
    let diff = FileDiff {
        client: client.clone(),
        local: local.to_owned(),
        remote: remote.clone(),
        here: Node::from(&found),
        there: stored.unwrap_or_else(|| entry.clone().into()),
        hashes: Arc::clone(hashes),
        depth: Depth::Checksums,
        bar: Meter::default(),
    };
    let (difference, _) = Box::pin(diff.compare()).await?;
    Ok(difference.is_none())
}

fn differs(here: u32, there: u32) -> Option<(Difference, String)> {
    let why = format!("crc32 {here:08x} locally, {there:08x} on the cluster");
    (here != there).then_some((Difference::Checksum, why))
}

/// A local file that is read in order, and the CRC of the bytes read so far.
struct LocalBytes {
    file: File,
    crc: RunningCrc,
}

impl LocalBytes {
    /// Returns the next `length` bytes; fewer at the end of the file.
    async fn next(&mut self, length: usize) -> std::io::Result<Bytes> {
        let mut file = self.file.try_clone()?;
        let read = tokio::task::spawn_blocking(move || local::read_buffer(&mut file, length));
        let bytes = read.await.map_err(std::io::Error::other)??;
        self.crc.append(crc(&bytes), bytes.len() as u64);
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn local_files_are_read_in_order_with_their_checksum() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "123456789").unwrap();
        let mut local = LocalBytes {
            file: File::open(file.path()).unwrap(),
            crc: RunningCrc::default(),
        };
        assert_eq!(local.next(4).await.unwrap(), "1234");
        assert_eq!(local.next(100).await.unwrap(), "56789");
        assert!(local.next(1).await.unwrap().is_empty());
        assert_eq!(local.crc.crc(), 0xcbf4_3926);
    }
}
