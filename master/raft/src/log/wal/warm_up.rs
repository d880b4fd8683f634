//! Fills two files of the WAL with padding when a master starts.
//!
//! RocksDB reuses only files that the same process has filled. Without padding, a quiet master would pay two flushes for each commit
//! until it had filled two write buffers.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rocksdb::DB;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::stamp::{Stamp, new_batch};
use crate::log::keys;
use crate::log::writer::write_synced;

/// A disk that syncs faster than this gains too little to justify the padding.
const FAST_SYNC: Duration = Duration::from_micros(2500);
const PIECE_BYTES: usize = 256 << 10;

/// Warms up `db`, whose write buffers have `buffer_bytes`, if its disk is slow and has plenty of space.
pub(crate) fn run(db: &DB, stamp: Stamp, buffer_bytes: usize) -> Result<(), rocksdb::Error> {
    for _ in 0..3 {
        let began = Instant::now();
        write_synced(db, &new_batch(db, Some(stamp)), None)?;
        if began.elapsed() < FAST_SYNC {
            return Ok(());
        }
    }
    if check_space(db.path(), buffer_bytes as u64).is_err() {
        return Ok(());
    }
    let padding = vec![0xff_u8; PIECE_BYTES];
    for _ in 0..2 {
        // Small commits take a little more space in the WAL than in the write buffer.
        for _ in 0..(buffer_bytes * 5 / 4).div_ceil(PIECE_BYTES) {
            let mut batch = new_batch(db, Some(stamp));
            batch.put_log_data(&padding);
            db.write(batch)?;
        }
        // A flush moves on to the next file only if something has changed.
        let mut batch = new_batch(db, Some(stamp));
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
