//! The index of one disk: a record for each chunk, and the one thread that changes it.
//!
//! **Group commit.** Callers queue their changes; the thread takes all that wait, writes them to the disk's log as one entry,
//! syncs it once, and then answers all callers ([`writer`]). Hundreds of small chunks share one sync, and a seal waits for
//! one sync at most twice. RocksDB holds the rows for lookups; a start brings it up to date from the log.
//!
//! Invariants: a change is acknowledged only after the synced write that holds it; after a failed sync everything queued and
//! every later write fails, until the log has been read from the disk again, by a restart or when a full disk has space again.
//!
//! **Full disk.** Without space reads go on, and so do writes once some is free. If it was the log that found none, the next
//! change tries again. If it was RocksDB, which stays read-only after such an error, it is closed and opened again, as a restart
//! would; what it missed is in the log, also a change whose sender was told that it failed. A start on a full disk is the same:
//! RocksDB is opened for reading first. Space comes from files that are removed, or at once if the reserve file holds some
//! ([`ReserveFile`]).

pub(super) mod change;
pub(super) mod database;
pub(super) mod index_state;
pub(super) mod newest_chunks;
pub(super) mod rebuild;
pub(super) mod reclaim;
pub(super) mod record;
pub(super) mod rows;
pub(super) mod summary;
pub(super) mod writer;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::{ChunkId, Epoch, MasterId};
use parking_lot::MappedRwLockReadGuard;
use rocksdb::{ReadOptions, ReadTier};
use tokio::sync::{mpsc, oneshot};

use super::chunks::page_cache::drop_cache;
use super::disks::reserve_file::ReserveFile;
use super::error::{DiskError, index_error};
use super::log::{BlobLocation, Log, Tail};
use super::scheduler::Scheduler;
use super::start::parallel::ProgressCounter;
use change::{Change, CommitRequest};
use database::DIR_NAME;
use index_state::{Opened, Shared, open_to_read, open_to_write};
use reclaim::{Cleaner, CleanerHandle, waker};
use record::{KeyKind, Record, chunk_key, setting_key};
use rows::Rows;
use summary::Summary;
use writer::{QUEUE_MAX, Writer};

/// An index with at most this many records reads them all at a start, so that it notices damage at once.
const FEW_RECORDS: usize = 1000;

/// The index of one disk.
#[derive(derive_more::Debug)]
#[debug("Index({:?})", shared.dir)]
pub(crate) struct Index {
    shared: Arc<Shared>,
    queue: Option<mpsc::Sender<CommitRequest>>,
    writer: Option<JoinHandle<()>>,
    cleaner: Option<JoinHandle<()>>,
    waker: Option<CleanerHandle>,
    /// The number of small chunks whose bytes seemed to be missing from the log at the start.
    pub(super) lost_blobs: u64,
}

impl Index {
    /// Opens the index of the disk in `disk_dir` and starts its threads; it is created only if `make` is set. On a full disk the
    /// space of the reserve file `kept` is used, and if that is too little, the index serves reads until there is space.
    pub(super) fn open(
        disk_dir: &Path,
        make: bool,
        kept: &Arc<ReserveFile>,
        scheduler: &Arc<Scheduler>,
        pulse: &ProgressCounter,
    ) -> Result<Self, DiskError> {
        let is_full = |opened: &Result<Opened, DiskError>| opened.as_ref().is_err_and(DiskError::is_full);
        let mut log = Log::open(disk_dir)?;
        log.release_excess_space(|| pulse.tick());
        let mut opened = open_to_write(disk_dir, make, &log, pulse);
        if is_full(&opened) && kept.release() {
            log = Log::open(disk_dir)?;
            opened = open_to_write(disk_dir, make, &log, pulse);
        }
        let (Opened { rows, flushed, end }, full) = if !make && is_full(&opened) {
            log = Log::open(disk_dir)?;
            (open_to_read(disk_dir, &log)?, opened.err())
        } else {
            (opened?, None)
        };
        pulse.tick();
        let shared = Arc::new(Shared::new(disk_dir, log, rows)?);
        let lost_blobs = shared.weigh(pulse)?;
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let (waker, woken) = waker();
        let cleaner = Cleaner::new(
            Arc::clone(&shared),
            Arc::clone(kept),
            queue.downgrade(),
            flushed.segment,
        );
        let mut index = Self {
            shared: Arc::clone(&shared),
            queue: Some(queue),
            writer: None,
            cleaner: None,
            waker: Some(waker.clone()),
            lost_blobs,
        };
        // Without space, the writer searches for the end of the log once there is some.
        let tail = match full {
            None => Some(Tail::new(Arc::clone(&shared.log), end)?),
            Some(_) => None,
        };
        let mut writer = Writer::new(shared, tail, Arc::clone(kept), Arc::clone(scheduler), waker);
        if let Some(error) = full {
            writer.fail(error.to_string());
        }
        index.writer = Some(index.thread("index-writer", move || writer.run(waiting))?);
        index.cleaner = Some(index.thread("index-cleaner", move || cleaner.run(&woken))?);
        Ok(index)
    }

    fn thread(&self, name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, DiskError> {
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run);
        thread.map_err(|e| self.failed(e))
    }

    /// Opens the index of a stopped server's disk for inspection: nothing is written and no thread starts.
    pub(crate) fn open_read_only(disk_dir: &Path) -> Result<Self, DiskError> {
        let log = Log::open(disk_dir)?;
        let rows = open_to_read(disk_dir, &log)?.rows;
        Ok(Self {
            shared: Arc::new(Shared::new(disk_dir, log, rows)?),
            queue: None,
            writer: None,
            cleaner: None,
            waker: None,
            lost_blobs: 0,
        })
    }

    /// Describes the damage that was found when the log was replayed.
    pub(crate) fn log_damage(&self) -> Vec<String> {
        self.shared.log.damage()
    }

    /// Checks that nobody has deleted a segment of the log that is in use.
    pub(super) fn check_segments(&self) -> Result<(), DiskError> {
        let deleted = self.shared.log.deleted_segment();
        deleted.map_or(Ok(()), |path| {
            Err(DiskError::io("find", &path, rustix::io::Errno::NOENT))
        })
    }

    /// Returns the bytes of the log that garbage collection can free.
    pub(crate) fn garbage(&self) -> u64 {
        self.shared.log.garbage()
    }

    /// Tells the cleaner that a write found no space on the disk.
    pub(crate) fn want_room(&self) {
        self.waker.iter().for_each(CleanerHandle::want_room);
    }

    /// Returns whether the index accepts writes while `free` bytes are free: false after the disk was full, until there is enough
    /// space.
    pub(crate) fn takes_writes(&self, free: u64) -> bool {
        free >= self.shared.room_wanted.load(Ordering::Relaxed)
    }

    /// Returns whether a write has taken longer than `patience`.
    pub(super) fn hangs(&self, patience: Duration) -> bool {
        self.shared.writing.exceeds(patience)
    }

    /// Locks the rows for reading. Release them at once: the writer may have to open them again.
    fn rows(&self) -> Result<MappedRwLockReadGuard<'_, Rows>, DiskError> {
        self.shared.rows()
    }

    /// Applies `changes` and returns when they are durable. They share a sync with other changes that wait.
    ///
    /// # Errors
    /// [`DiskError::Full`] on a full disk; [`DiskError::Index`] if the index failed; [`DiskError::Stopping`] if it is closed.
    pub(crate) async fn commit(&self, changes: Vec<Change>) -> Result<(), DiskError> {
        for change in &changes {
            if let Change::Put { chunk, .. } = change {
                self.shared.newest.lock().insert(*chunk);
            }
        }
        let (done, answer) = oneshot::channel();
        let queue = self.queue.as_ref().ok_or(DiskError::Stopping)?;
        queue
            .send(CommitRequest { changes, done })
            .await
            .map_err(|_| DiskError::Stopping)?;
        answer.await.map_err(|_| DiskError::Stopping)?
    }

    fn failed(&self, why: impl ToString) -> DiskError {
        index_error(&self.shared.dir, why.to_string())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        let row = self.rows()?.get(key, &ReadOptions::default());
        row.map_err(|e| self.failed(e))
    }

    /// Returns the record of `chunk`, if there is one. It may read the disk.
    pub(crate) fn record(&self, chunk: ChunkId) -> Result<Option<Record>, DiskError> {
        let row = self.get(&chunk_key(KeyKind::Record, chunk))?;
        row.map(|row| self.decode(chunk, &row)).transpose()
    }

    /// Looks the record of `chunk` up in memory: `Some(None)` if there is certainly none, `None` if the disk must be read to
    /// tell. It never blocks, which saves a thread switch.
    pub(crate) fn record_in_memory(&self, chunk: ChunkId) -> Option<Option<Record>> {
        if self.shared.newest.lock().excludes(chunk) {
            return Some(None);
        }
        match self.in_memory(&chunk_key(KeyKind::Record, chunk))? {
            Some(value) => Record::decode(&value).ok().map(Some),
            None => Some(None),
        }
    }

    /// Returns a `range` of the small chunk `chunk` if it is in memory. It does not wait for a read of the disk.
    pub(crate) fn blob_in_memory(&self, chunk: ChunkId, range: &Range<u64>) -> Option<Bytes> {
        let location = self.location_in_memory(chunk)?;
        self.shared.log.read_cached(part_of(location, range))
    }

    /// Tells the log's read-ahead that a client reads the small chunk `chunk`. It never blocks.
    pub(crate) fn record_read(&self, chunk: ChunkId) {
        if let Some(location) = self.location_in_memory(chunk) {
            self.shared.log.record_read(location);
        }
    }

    /// As [`Self::record_read`], for a chunk that was not cached. It may start loading the following chunks, which can block.
    pub(crate) fn read_ahead(&self, chunk: ChunkId) {
        if let Some(location) = self.location_in_memory(chunk) {
            self.shared.log.record_read(location);
            self.shared.log.read_ahead(location);
        }
    }

    fn location_in_memory(&self, chunk: ChunkId) -> Option<BlobLocation> {
        BlobLocation::decode(&self.in_memory(&chunk_key(KeyKind::Spot, chunk))??)
    }

    /// Looks a row up in memory: `Some(None)` if there is certainly none, `None` if that would take a read of the disk, a wait or
    /// an error.
    fn in_memory(&self, key: &[u8]) -> Option<Option<Vec<u8>>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        // The writer holds this lock for long while it opens the index again.
        let rows = self.shared.rows.try_read()?;
        rows.as_ref()?.get(key, &options).ok()
    }

    /// Returns the bytes of the small chunk `chunk` as they are stored, without a check: the caller has their CRCs. It may read
    /// the disk.
    ///
    /// # Errors
    /// [`DiskError::Damaged`] or [`DiskError::SetAside`] if they are gone or cannot be read: this is damage of the chunk and not
    /// of the disk, because nothing else depends on these bytes. Other errors are those of the index.
    pub(crate) fn blob(&self, chunk: ChunkId) -> Result<Bytes, DiskError> {
        self.blob_range(chunk, &(0..u64::MAX))
    }

    /// As [`Self::blob`], and checks that the bytes have this `length`.
    pub(super) fn whole_blob(&self, chunk: ChunkId, length: u64) -> Result<Bytes, DiskError> {
        let bytes = self.blob(chunk)?;
        if bytes.len() as u64 == length {
            return Ok(bytes);
        }
        let what = format!("its stored data has {} bytes instead of {length}", bytes.len());
        Err(DiskError::Damaged { chunk, what })
    }

    /// As [`Self::blob`], but reads only the bytes in `range`.
    pub(crate) fn blob_range(&self, chunk: ChunkId, range: &Range<u64>) -> Result<Bytes, DiskError> {
        let mut last = None;
        loop {
            let spot = self.rows()?.spot(chunk)?.map(|whole| part_of(whole, range));
            let bytes = spot.map_or(Ok(None), |spot| self.logged_blob(chunk, spot))?;
            match bytes {
                Some(bytes) => return Ok(bytes),
                // They may have been moved since the lookup.
                None if last != Some(spot) => last = Some(spot),
                None => {
                    let what = "its data is missing from the disk's log".to_owned();
                    return Err(DiskError::Damaged { chunk, what });
                }
            }
        }
    }

    /// Returns whether the small chunk `chunk` was in a segment of the log that is missing or too short. It may read the disk.
    pub(super) fn has_lost_blob(&self, chunk: ChunkId) -> Result<bool, DiskError> {
        let spot = self.rows()?.spot(chunk)?;
        // The second lookup shows whether the bytes were only moved, and their segment retired.
        Ok(spot.is_some_and(|spot| !self.shared.log.contains(spot)) && self.rows()?.spot(chunk)? == spot)
    }

    /// Returns the bytes at `spot`; `None` if that segment of the log was removed.
    fn logged_blob(&self, chunk: ChunkId, spot: BlobLocation) -> Result<Option<Bytes>, DiskError> {
        self.shared.log.read(spot).map_err(|error| match error {
            DiskError::Io { path, why, .. } => {
                let (at, path) = (spot.offset, path.display());
                let what = format!("cannot read its data at offset {at} of {path}: {why}");
                DiskError::SetAside { chunk, what }
            }
            error => error,
        })
    }

    /// Returns whether a removal of the small chunk `chunk` finds the row that it needs in memory.
    pub(crate) fn is_removed_from_memory(&self, chunk: ChunkId) -> bool {
        self.in_memory(&chunk_key(KeyKind::Spot, chunk)).is_some()
    }

    /// Reads the row that a removal of the small chunk `chunk` needs into the cache.
    pub(crate) fn prepare_removal(&self, chunk: ChunkId) -> Result<(), DiskError> {
        self.rows()?.spot(chunk).map(drop)
    }

    /// Returns where the log has the bytes of `chunk`.
    #[cfg(test)]
    pub(super) fn spot(&self, chunk: ChunkId) -> Option<BlobLocation> {
        self.rows().unwrap().spot(chunk).unwrap()
    }

    /// Returns the highest epoch whose orders were followed, as this disk has stored it.
    pub(crate) fn epoch(&self) -> Result<Epoch, DiskError> {
        let Some(value) = self.get(&setting_key("epoch"))? else {
            return Ok(Epoch::default());
        };
        let (&[term, leader], []) = value.as_chunks::<8>() else {
            return Err(self.failed("cannot decode the saved Raft term and ID of the last known leader"));
        };
        Ok(Epoch {
            term: u64::from_be_bytes(term),
            leader: MasterId(u64::from_be_bytes(leader)),
        })
    }

    /// Calls `see` with every record, in key order; a record that does not decode is an `Err`.
    pub(crate) fn for_each_record(
        &self,
        mut see: impl FnMut(ChunkId, Result<Record, String>),
    ) -> Result<(), DiskError> {
        self.rows()?.scan_chunks(KeyKind::Record, None, |chunk, row| {
            see(chunk, Record::decode(row));
            Ok(true)
        })
    }

    /// Calls `see` with the summary of every record, in key order. A large index does not read the records themselves, if it can
    /// avoid that. Returns whether it has read them.
    ///
    /// # Errors
    /// [`DiskError::IndexDamaged`] if a row does not decode.
    pub(crate) fn for_each_summary(&self, mut see: impl FnMut(ChunkId, Summary)) -> Result<bool, DiskError> {
        let rows = self.rows()?;
        // They are read twice, so that a damaged summary costs only time, and not the disk.
        let mut count = 0;
        if rows.has_all_summaries() {
            match self.scan_summaries(&rows, |_, _| count += 1) {
                Ok(()) if count > FEW_RECORDS => return self.scan_summaries(&rows, see).map(|()| false),
                Ok(()) => {}
                Err(error) => tracing::warn!(%error, "cannot read the index's summaries; reading its records instead"),
            }
        }
        drop(rows);
        self.records_from(None, |chunk, record| {
            see(chunk, Summary::of(&record));
            true
        })?;
        Ok(true)
    }

    fn scan_summaries(&self, rows: &Rows, mut see: impl FnMut(ChunkId, Summary)) -> Result<(), DiskError> {
        let damaged = || self.failed("the index contains a damaged summary");
        rows.scan_chunks(KeyKind::Summary, None, |chunk, row| {
            see(chunk, Summary::decode(row).ok_or_else(damaged)?);
            Ok(true)
        })
    }

    /// Returns the encoded scrub cursor that [`Change::Scrub`] stored last.
    pub(crate) fn scrub(&self) -> Result<Option<Vec<u8>>, DiskError> {
        self.get(&setting_key("scrub"))
    }

    /// Calls `take` with each record from chunk `from` on, or from the first, in key order, until it returns false.
    ///
    /// # Errors
    /// [`DiskError::IndexDamaged`] if a record does not decode.
    pub(crate) fn records_from(
        &self,
        from: Option<ChunkId>,
        mut take: impl FnMut(ChunkId, Record) -> bool,
    ) -> Result<(), DiskError> {
        let see = |chunk, row: &[u8]| Ok(take(chunk, self.decode(chunk, row)?));
        self.rows()?.scan_chunks(KeyKind::Record, from, see)
    }

    /// As [`Self::records_from`], but without the chunk `after` itself.
    pub(crate) fn records_after(
        &self,
        after: Option<ChunkId>,
        mut take: impl FnMut(ChunkId, Record) -> bool,
    ) -> Result<(), DiskError> {
        self.records_from(after, |chunk, record| Some(chunk) == after || take(chunk, record))
    }

    fn decode(&self, chunk: ChunkId, row: &[u8]) -> Result<Record, DiskError> {
        Record::read(&self.shared.dir, chunk, row)
    }

    /// Returns the highest chunk id that has a record. After a start on a full disk it may be one that was removed.
    pub(crate) fn last_chunk(&self) -> Result<Option<ChunkId>, DiskError> {
        self.rows()?.last_chunk()
    }

    /// Asks the kernel to drop the pages of log and tables from its cache, so that they are read from the disk again.
    pub(crate) fn forget_cached(&self) {
        self.shared.log.forget_cached();
        let dir = self.shared.dir.join(DIR_NAME);
        for name in database::tables_in(&dir).unwrap_or_default() {
            if let Ok(file) = std::fs::File::open(dir.join(name)) {
                drop_cache(&file);
            }
        }
    }

    /// Stops the writer after the changes that are queued, and flushes all rows to tables, so that the next start replays
    /// nothing.
    pub(crate) fn close(&mut self) -> Result<(), DiskError> {
        self.stop_writer();
        let flushed = self.rows()?.db().flush().map_err(|e| self.failed(e));
        self.stop();
        flushed
    }

    /// Stops both threads. A RocksDB compaction in progress is cancelled.
    fn stop(&mut self) {
        self.stop_writer();
        self.waker = None;
        self.shared.give_up_compactions();
        if self.cleaner.take().is_some_and(|cleaner| cleaner.join().is_err()) {
            tracing::error!(
                dir = %self.shared.dir.display(),
                "the thread that reclaims space from deleted small chunks panicked"
            );
        }
    }

    fn stop_writer(&mut self) {
        self.queue = None;
        if self.writer.take().is_some_and(|writer| writer.join().is_err()) {
            tracing::error!(dir = %self.shared.dir.display(), "the index writer thread panicked");
        }
    }
}

/// Returns the location of a `range` of the chunk at `whole`, as far as the chunk goes.
fn part_of(whole: BlobLocation, range: &Range<u64>) -> BlobLocation {
    let [start, end] = [range.start, range.end].map(|offset| offset.min(whole.length.into()) as u32);
    BlobLocation {
        offset: whole.offset + start,
        length: end - start,
        ..whole
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.stop();
    }
}
