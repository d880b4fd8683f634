//! Relates the extents of files to the shards of stripes.

use crate::messages::master::{Extent, Replica, SHARD_GENERATION, StripeInfo};

impl StripeInfo {
    /// Returns the whole shard `index` as an extent, for code that verifies or lists replicas. It has no offset in a file.
    #[must_use]
    pub fn extent(&self, index: usize) -> Option<Extent> {
        let (shard, length) = (self.shard(index)?, self.layout.shard_length(index));
        Some(Extent {
            offset: 0,
            length,
            chunk: shard.chunk,
            chunk_offset: 0,
            chunk_length: length,
            chunk_crc: shard.crc,
            generation: SHARD_GENERATION,
            replicas: shard.replicas.clone(),
        })
    }
}

impl Extent {
    /// Returns whether the extent belongs to an erasure-coded chunk. Some of its replicas are then [proxies](Replica::is_proxy).
    #[must_use]
    pub fn is_encoded(&self) -> bool {
        self.replicas.iter().any(Replica::is_proxy)
    }
}
