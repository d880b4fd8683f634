//! The state of a disk's index that its readers, its writer and its cleaner share: the rows in RocksDB, and the log that is ahead
//! of them. Opening both brings the rows up to date from the log.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use rocksdb::WriteBatch;

use super::database::{open_db, open_db_to_read};
use super::newest_chunks::NewestChunks;
use super::rows::Rows;
use crate::storage::disks::threads::BusySince;
use crate::storage::error::{DiskError, index_error};
use crate::storage::log::{Log, Position};
use crate::storage::start::parallel::ProgressCounter;

/// The state that readers, the writer and the cleaner share.
pub(in crate::storage) struct Shared {
    /// The disk's directory.
    pub(in crate::storage) dir: PathBuf,
    /// The rows; `None` if RocksDB could not be opened again.
    pub(in crate::storage) rows: RwLock<Option<Rows>>,
    pub(in crate::storage) log: Arc<Log>,
    /// Bytes that must be free before writes are accepted again after the disk was full; 0 while writes are accepted.
    pub(in crate::storage) room_wanted: AtomicU64,
    /// Since when the writer has been busy with a write.
    pub(in crate::storage) writing: BusySince,
    /// Spares most new chunks a lookup, which would take a tenth of the time that a server has for a small one.
    pub(in crate::storage) newest: Mutex<NewestChunks>,
}

impl Shared {
    pub(in crate::storage) fn new(disk_dir: &Path, log: Log, rows: Rows) -> Result<Self, DiskError> {
        let newest = rows.last_chunk()?;
        Ok(Self {
            dir: disk_dir.to_owned(),
            rows: RwLock::new(Some(rows)),
            log: Arc::new(log),
            room_wanted: AtomicU64::new(0),
            writing: BusySince::default(),
            newest: Mutex::new(NewestChunks::after(newest)),
        })
    }

    /// Locks the rows for reading. Release them soon.
    ///
    /// # Errors
    /// [`DiskError::Index`] if RocksDB could not be opened again.
    pub(in crate::storage) fn rows(&self) -> Result<MappedRwLockReadGuard<'_, Rows>, DiskError> {
        let rows = RwLockReadGuard::try_map(self.rows.read(), Option::as_ref);
        rows.map_err(|_| index_error(&self.dir, "the index could not be reopened".to_owned()))
    }

    /// Counts the live bytes in each segment of the log. Returns the number of small chunks whose bytes the log may have lost.
    pub(super) fn weigh(&self, pulse: &ProgressCounter) -> Result<u64, DiskError> {
        let mut lost = 0;
        self.rows()?.spots(|spot| {
            pulse.tick();
            self.log.add_live(spot);
            lost += u64::from(!self.log.contains(spot) || self.log.may_lack(spot));
        })?;
        Ok(lost)
    }

    /// Cancels RocksDB compactions for good: call it right before the database is closed.
    pub(super) fn give_up_compactions(&self) {
        if let Some(rows) = &*self.rows.read() {
            rows.db().cancel_all_background_work(false);
        }
    }
}

/// The rows of a disk, brought up to date from its log.
pub(in crate::storage) struct Opened {
    pub(in crate::storage) rows: Rows,
    /// The log position up to which the rows are in RocksDB's tables.
    pub(in crate::storage) flushed: Position,
    /// The end of the log.
    pub(in crate::storage) end: Position,
}

/// Opens RocksDB for writing and applies to it the entries of `log` that it lacks. RocksDB is created only if `make` is
/// set, so that a lost index is not mistaken for an empty one.
pub(super) fn open_to_write(
    disk_dir: &Path,
    make: bool,
    log: &Log,
    pulse: &ProgressCounter,
) -> Result<Opened, DiskError> {
    let failed = |why: String| index_error(disk_dir, why);
    let rows = Rows::new(disk_dir, open_db(disk_dir, make)?, false);
    let flushed = match rows.position()? {
        Some(position) => position,
        None if !make => return Err(failed("the log position is missing from the index".to_owned())),
        None => {
            let first = log.begin()?;
            rows.write(WriteBatch::default(), first).map_err(failed)?;
            rows.db().flush().map_err(|e| failed(e.into_string()))?;
            first
        }
    };
    rows.resume_summaries(flushed)?;
    let end = log.replay(flushed, |entry, after| {
        pulse.tick();
        rows.write(WriteBatch::from_data(entry), after).map_err(failed)
    })?;
    Ok(Opened { rows, flushed, end })
}

/// Opens RocksDB for reading, with the entries of `log` that it lacks overlaid in memory: nothing changes on the disk.
pub(super) fn open_to_read(disk_dir: &Path, log: &Log) -> Result<Opened, DiskError> {
    let mut rows = Rows::new(disk_dir, open_db_to_read(disk_dir)?, true);
    let Some(flushed) = rows.position()? else {
        // Its creation was interrupted, so it has no rows and no log yet.
        let none = Position::first(0);
        let (flushed, end) = (none, none);
        return Ok(Opened { rows, flushed, end });
    };
    let end = log.replay(flushed, |entry, _| {
        rows.overlay_entry(entry);
        Ok(())
    })?;
    Ok(Opened { rows, flushed, end })
}
