//! How far a program may write ahead of the chunkservers.
//!
//! A disk accepts little while it syncs a chunk. A program that needs time to produce its bytes should not stand still meanwhile. But
//! whatever it writes ahead must be stored before its memory is free and before a flush returns, so that must not take long.

use std::time::Duration;

/// The cluster should be able to store what was written ahead within this time.
const AHEAD: Duration = Duration::from_millis(500);

/// Returns how many bytes of its next chunk may wait to be sent, for a writer that has written `written` bytes in `elapsed`.
pub(crate) fn bytes_ahead(written: u64, elapsed: Duration, chunk_bytes: u64) -> u64 {
    let bytes = u128::from(written) * AHEAD.as_millis() / elapsed.as_millis().max(1);
    u64::try_from(bytes).map_or(chunk_bytes, |bytes| bytes.min(chunk_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fast_cluster_lets_a_writer_get_far_ahead() {
        let ahead_mib = |mib: u64, millis| bytes_ahead(mib << 20, Duration::from_millis(millis), 64 << 20) >> 20;
        assert_eq!(ahead_mib(0, 0), 0, "nothing is known of the first chunk");
        assert_eq!(ahead_mib(64, 32_000), 1);
        assert_eq!(ahead_mib(64, 1000), 32);
        assert_eq!(ahead_mib(64, 0), 64);
        assert_eq!(ahead_mib(u64::MAX >> 20, 1), 64);
    }
}
