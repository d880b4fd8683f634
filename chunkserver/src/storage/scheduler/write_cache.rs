//! Decides when a stream must flush the drive's write cache. This module has no side effects.
//!
//! A small write is durable only after a flush, which writes everything in that cache. Streams therefore keep the cache nearly empty
//! while small writes are likely. Otherwise they fill it, because the drive then sorts their data.

use std::time::Duration;

use super::turns::TURN_BYTES;

/// For how long after a small write another one is expected.
const SMALL_WRITES_EXPECTED: Duration = Duration::from_secs(2);

/// An estimate of the bulk data in a drive's write cache.
#[derive(Debug, Default)]
pub(super) struct WriteCache {
    unflushed_bytes: u64,
    limited_until: Duration,
}

impl WriteCache {
    /// Records a small write, which flushes the cache.
    pub(super) fn add_small_write(&mut self, now: Duration) {
        self.unflushed_bytes = 0;
        self.limited_until = now + SMALL_WRITES_EXPECTED;
    }

    /// Records a bulk write, and returns whether a flush must follow it.
    pub(super) fn add_bulk_write(&mut self, bytes: u64, now: Duration) -> bool {
        self.unflushed_bytes += bytes;
        let needs_flush = now < self.limited_until && self.unflushed_bytes >= TURN_BYTES;
        if needs_flush {
            self.unflushed_bytes = 0;
        }
        needs_flush
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_flush_only_beside_small_writes() {
        let flushes = |cache: &mut WriteCache, now| [(); 4].map(|()| cache.add_bulk_write(TURN_BYTES / 2, now));
        let (cache, now) = (&mut WriteCache::default(), Duration::from_secs(1));
        assert_eq!(flushes(cache, now), [false; 4]);
        cache.add_small_write(now);
        assert_eq!(flushes(cache, now), [false, true, false, true]);
        assert_eq!(flushes(cache, now + SMALL_WRITES_EXPECTED), [false; 4]);
    }
}
