//! The database of the Raft log.

use std::path::Path;

use rocksdb::{DB, Options};

use crate::log::chain::LogError;
use crate::log::wal::stamp::Stamp;
use crate::log::wal::{self, warm_up};

/// The database of one log.
pub(crate) struct Database {
    pub(super) db: DB,
    /// Present if it recycles its write-ahead log.
    pub(super) stamp: Option<Stamp>,
}

impl Database {
    pub(super) fn open(dir: &Path, options: &Options) -> Result<Self, LogError> {
        let (db, stamp) = wal::open(dir, options)?;
        Ok(Self { db, stamp })
    }

    /// Gives a log that recycles its files some to begin with. Call this before the first write. It waits for the disk.
    pub(crate) fn warm_up(&self, buffer_bytes: usize) {
        if self.stamp.is_some() && warm_up::is_worthwhile(&self.db, self.stamp, buffer_bytes) {
            warm_up::run(&self.db, self.stamp, buffer_bytes);
        }
    }
}
