//! Reads pieces through the client's disk cache.

use gabion_protocol::messages::master::Extent;

use super::fetch::{Blocks, blocks_of};
use super::locate::is_hole;
use super::{FileReader, Piece};
use crate::Error;
use crate::data::disk_cache::{CachedBlocks, DiskCache, Key};

/// How a reader uses the disk cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CacheUse {
    #[default]
    Normal,
    Never,
    /// Every piece must be stored before it is returned.
    Warm,
}

impl FileReader {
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
    pub fn warming_disk_cache(self) -> Self {
        *self.0.cache_use.lock() = CacheUse::Warm;
        self
    }

    /// Returns how many bytes of the file can be read without a chunkserver: those in the disk cache, and those in holes.
    ///
    /// # Errors
    /// As [`Self::all_extents`] and [`DiskCache::used_bytes`].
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
        Key::new(cluster, extent.chunk, extent.chunk_length, extent.chunk_crc)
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
