//! The database of the Raft log, which can begin to recycle its write-ahead log while the master runs.
//!
//! RocksDB accepts that setting only when it is opened, so the writer thread reopens it between two commits. On disk, those are the
//! steps of a restart. Readers use a read-only instance meanwhile, because their threads also send the heartbeats.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use rocksdb::{DB, Options, WaitForCompactOptions};

use crate::log::chain::LogError;
use crate::log::wal::stamp::{Stamp, enable_recycling};
use crate::log::wal::{self, warm_up};
use crate::store::StoreError;

/// Commits wait for several dozen syncs while the database is reopened. With slower syncs than this, that is left to the next start.
const REOPEN_SYNC_MAX: Duration = Duration::from_millis(100);

/// The database of one log.
pub(crate) struct Database {
    dir: PathBuf,
    options: Options,
    current: RwLock<Instance>,
    /// The size of a write buffer, which [`Options`] does not reveal.
    buffer_bytes: OnceLock<usize>,
    wants_reopening: AtomicBool,
}

/// An open RocksDB.
pub(crate) struct Instance {
    pub(crate) db: DB,
    /// Present if it recycles its write-ahead log.
    pub(crate) stamp: Option<Stamp>,
}

impl Database {
    pub(super) fn open(dir: &Path, options: &Options) -> Result<Self, LogError> {
        let (db, stamp) = wal::open(dir, options)?;
        Ok(Self {
            dir: dir.to_owned(),
            options: options.clone(),
            current: RwLock::new(Instance { db, stamp }),
            buffer_bytes: OnceLock::new(),
            wants_reopening: AtomicBool::new(false),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.dir
    }

    /// Returns the current instance. Call this before you lock the log's tail, and never while you hold an earlier result.
    pub(super) fn current(&self) -> RwLockReadGuard<'_, Instance> {
        self.current.read()
    }

    /// Gives a log that recycles its files some to begin with. Call this before the first write. It waits for the disk.
    pub(crate) fn warm_up(&self, buffer_bytes: usize) {
        self.buffer_bytes.get_or_init(|| buffer_bytes);
        let current = self.current();
        if current.stamp.is_some() && warm_up::is_worthwhile(&current.db, current.stamp, buffer_bytes, Duration::MAX) {
            warm_up::run(&current.db, current.stamp, buffer_bytes);
        }
    }

    /// Makes the log recycle its files from the next commit if that is worth a pause, and otherwise from the next start. It waits
    /// for the disk.
    pub(crate) fn enable_recycling(&self) -> Result<(), StoreError> {
        enable_recycling(&self.dir)?;
        self.wants_reopening.store(true, Ordering::Release);
        Ok(())
    }

    /// Carries out [`Self::enable_recycling`]. Only the writer thread may call this. After an error, the database is read-only.
    pub(super) fn reopen_if_wanted(&self) -> Result<(), LogError> {
        let is_wanted = self.wants_reopening.swap(false, Ordering::Acquire) && self.current().stamp.is_none();
        let Some(&buffer_bytes) = self.buffer_bytes.get().filter(|_| is_wanted) else {
            return Ok(());
        };
        if !warm_up::is_worthwhile(&self.current().db, None, buffer_bytes, REOPEN_SYNC_MAX) {
            return Ok(());
        }
        match self.open_for_readers() {
            Ok(db) => self.replace(Instance { db, stamp: None }),
            Err(error) => {
                tracing::warn!(%error, "cannot reopen the raft log; it will recycle its files from the next start");
                return Ok(());
            }
        }
        let (db, stamp) = wal::open(&self.dir, &self.options)?;
        warm_up::run(&db, stamp, buffer_bytes);
        self.replace(Instance { db, stamp });
        tracing::info!("reopened the raft log to recycle its files");
        Ok(())
    }

    /// Opens a read-only instance with all rows. It keeps its files open, so a later instance may delete them.
    fn open_for_readers(&self) -> Result<DB, LogError> {
        // A flush in the background could delete a file before the new instance has read it.
        let idle = self.current().db.wait_for_compact(&WaitForCompactOptions::default());
        idle.map_err(LogError::database(&self.dir))?;
        wal::open_read_only(&self.dir)
    }

    fn replace(&self, new: Instance) {
        let old = std::mem::replace(&mut *self.current.write(), new);
        // Closing waits for the disk, so it must not hold the lock.
        drop(old);
    }
}
