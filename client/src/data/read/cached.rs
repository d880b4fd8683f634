//! Reads pieces through the client's disk cache.

use std::ops::Range;

use bytes::Bytes;
use gabion_protocol::checksum::crc;
use gabion_protocol::ids::ChunkId;
use gabion_protocol::limits::BLOCK_BYTES;
use gabion_protocol::messages::master::Extent;

use super::fetch::{Blocks, blocks_of};
use super::locate::is_hole;
use super::{FileReader, PIECE_BYTES, Piece};
use crate::Error;
use crate::data::disk_cache::{CachedBlocks, DiskCache, Key};
use crate::data::state::ClientState;

/// How a reader uses the disk cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CacheUse {
    #[default]
    Normal,
    Never,
    /// Every piece must be stored before it is returned.
    Warm,
}

/// Where the disk cache keeps one version of a small file. [`Client::read_cached`](crate::Client::read_cached) reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CachedFile {
    chunk: ChunkId,
    length: u32,
    crc: u32,
}

impl CachedFile {
    pub(crate) async fn read(self, client: &ClientState, range: Range<u64>) -> Option<Bytes> {
        let (length, block) = (u64::from(self.length), BLOCK_BYTES as u64);
        let (start, end) = (range.start.min(length), range.end.min(length));
        if start >= end {
            return Some(Bytes::new());
        }
        let key = Key::new(client.config.key.cluster, self.chunk, length, self.crc);
        let blocks = start / block * block..end.next_multiple_of(block).min(length);
        let cached = client.disk_cache.as_deref()?.read(&key, blocks).await?;
        // An ordinary read of a wrong chunk removes it from the cache.
        let is_wrong = cached.bytes.len() as u64 == length && crc(&cached.bytes) != self.crc;
        let within = |offset: u64| (offset - cached.start) as usize;
        (!is_wrong).then(|| cached.bytes.slice(within(start)..within(end)))
    }
}

impl FileReader {
    /// Returns where the disk cache keeps this file once it has been read. Returns `None` unless there is a cache, and the file is one
    /// whole chunk of at most 1 MiB that has been located.
    #[must_use]
    #[doc(hidden)]
    pub fn as_cached(&self) -> Option<CachedFile> {
        self.0.client.disk_cache.as_ref()?;
        let (entry, extent) = (&self.0.entry, self.0.map.lock().at(0)?);
        let is_whole = (extent.length, extent.chunk_length) == (entry.length, entry.length)
            && entry.known_crc() == Some(extent.chunk_crc);
        (is_whole && entry.length <= PIECE_BYTES && self.cache_for(&extent).is_some()).then_some(CachedFile {
            chunk: extent.chunk,
            length: entry.length as u32,
            crc: extent.chunk_crc,
        })
    }

    /// Makes this reader and its clones fetch everything from the chunkservers. Use it to verify stored data, because a cache would
    /// hide the loss of a chunk.
    #[must_use]
    pub fn without_disk_cache(self) -> Self {
        *self.0.cache_use.lock() = CacheUse::Never;
        self
    }

    /// Makes this reader and its clones store all that they read in the disk cache, even if that displaces other data. Reads then wait
    /// for the cache, and fail if it does.
    #[must_use]
    #[doc(hidden)]
    pub fn warming_disk_cache(self) -> Self {
        *self.0.cache_use.lock() = CacheUse::Warm;
        self
    }

    /// Returns how many bytes of the file can be read without a chunkserver: those in the disk cache, and those in holes.
    ///
    /// # Errors
    /// As [`Self::all_extents`] and [`DiskCache::used_bytes`].
    #[doc(hidden)]
    pub async fn cached_bytes(&self) -> Result<u64, Error> {
        let (entry, extents) = self.all_extents().await?;
        let mut missing = 0;
        for extent in &extents {
            let length = extent.length.min(entry.length - extent.offset);
            missing += length;
            if let Some((cache, key)) = self.cache_for(extent) {
                missing -= cache
                    .present_bytes(key, extent.chunk_offset..extent.chunk_offset + length)
                    .await?;
            }
        }
        Ok(entry.length - missing)
    }

    fn key_of(&self, extent: &Extent) -> Key {
        let cluster = self.0.client.config.key.cluster;
        let range = extent.replicas.first().and_then(|replica| replica.token.grant.range());
        Key::new(cluster, extent.chunk, extent.chunk_length, extent.chunk_crc).limited_to(range)
    }

    fn cache_for(&self, extent: &Extent) -> Option<(&DiskCache, Key)> {
        let cache = self.0.client.disk_cache.as_deref()?;
        (!is_hole(extent) && *self.0.cache_use.lock() != CacheUse::Never).then(|| (cache, self.key_of(extent)))
    }

    pub(super) async fn read_from_cache(&self, piece: &Piece) -> Option<Blocks> {
        let (cache, key) = self.cache_for(&piece.extent)?;
        let CachedBlocks { start, bytes, crcs } = cache.read(&key, blocks_of(piece)).await?;
        let servers = Vec::new();
        Some(Blocks {
            start,
            bytes,
            crcs,
            servers,
        })
    }

    pub(super) async fn add_to_cache(&self, extent: &Extent, blocks: &Blocks) -> Result<(), Error> {
        let Some((cache, key)) = self.cache_for(extent) else {
            return Ok(());
        };
        if *self.0.cache_use.lock() != CacheUse::Warm {
            cache.offer(key, blocks.start, &blocks.bytes, &blocks.crcs);
            return Ok(());
        }
        let blocks = CachedBlocks::new(blocks.start, &blocks.bytes, &blocks.crcs);
        cache.insert(key, blocks, self.0.client.config.wait).await
    }

    /// Removes a chunk from the cache after its bytes have turned out to be wrong. Another reader may have cached them.
    pub(super) async fn discard_from_cache(&self, extent: &Extent) {
        if let Some(cache) = &self.0.client.disk_cache {
            cache.discard(self.key_of(extent)).await;
        }
    }

    /// Removes all chunks of the file from the cache, because one of them is wrong.
    pub(super) async fn discard_file_from_cache(&self) {
        if self.0.client.disk_cache.is_some()
            && let Ok((_, extents)) = self.all_extents().await
        {
            for extent in &extents {
                self.discard_from_cache(extent).await;
            }
        }
    }
}
