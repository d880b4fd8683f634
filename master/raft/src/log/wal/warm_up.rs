//! Fills two files of the WAL with padding when the log is opened.
//!
//! RocksDB reuses only files that the same process has filled. Without padding, a quiet master would pay two flushes for each commit
//! until it had filled two write buffers.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rocksdb::DB;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::stamp::{Stamp, new_batch};
use super::write_synced;
use crate::log::keys;

/// A disk that syncs faster than this gains too little to justify the padding.
const FAST_SYNC: Duration = Duration::from_micros(2500);
const PIECE_BYTES: usize = 256 << 10;

/// Returns whether the disk of `db` has plenty of space for write buffers of `buffer_bytes`, and syncs slowly.
pub(crate) fn is_worthwhile(db: &DB, stamp: Option<Stamp>, buffer_bytes: usize) -> bool {
    for _ in 0..3 {
        let began = Instant::now();
        // RocksDB reports the same error to the next commit, which handles it.
        let has_failed = write_synced(db, &new_batch(db, stamp), None).is_err();
        if has_failed || began.elapsed() < FAST_SYNC {
            return false;
        }
    }
    check_space(db.path(), buffer_bytes as u64).is_ok()
}

/// Warms up `db`, whose write buffers have `buffer_bytes`.
pub(crate) fn run(db: &DB, stamp: Option<Stamp>, buffer_bytes: usize) {
    if let Err(error) = pad(db, stamp, buffer_bytes) {
        tracing::warn!(%error, "cannot prepare the files of the raft log");
    }
}

fn pad(db: &DB, stamp: Option<Stamp>, buffer_bytes: usize) -> Result<(), rocksdb::Error> {
    let padding = vec![0xff_u8; PIECE_BYTES];
    for _ in 0..2 {
        // Small commits take a little more space in the WAL than in the write buffer.
        for _ in 0..(buffer_bytes * 5 / 4).div_ceil(PIECE_BYTES) {
            let mut batch = new_batch(db, stamp);
            batch.put_log_data(&padding);
            db.write(batch)?;
        }
        // A flush moves on to the next file only if something has changed.
        let mut batch = new_batch(db, stamp);
        batch.delete(keys::UNUSED);
        write_synced(db, &batch, None)?;
        db.flush()?;
    }
    Ok(())
}

fn check_space(dir: &Path, buffer_bytes: u64) -> io::Result<()> {
    let disk = statvfs(dir)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < 64 * buffer_bytes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    // Only an attempt reveals a quota.
    Ok(fallocate(
        tempfile::tempfile_in(dir)?,
        FallocateFlags::empty(),
        0,
        8 * buffer_bytes,
    )?)
}
