//! The thread that changes an index: all queued changes become one entry of the log, synced once, and then rows in RocksDB.
//!
//! Invariants: a change is acknowledged only after the sync that covers it; after a failed write or sync nothing is written until
//! the log was read from the disk again; a segment of the log counts as needed as long as a row of RocksDB may refer to it; bytes
//! of chunks are moved only if they were neither changed nor removed meanwhile, which is certain here because no other thread
//! writes.

mod batches;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::process::is_disk_full_message;
use gabion_protocol::{ChunkId, Epoch};
use rocksdb::{ReadOptions, ReadTier, WriteBatch};
use tokio::sync::mpsc;

use super::change::{Change, CommitRequest};
use super::database::{DIR_NAME, room_to_flush};
use super::index_state::{Shared, open_to_read, open_to_write};
use super::reclaim::CleanerHandle;
use super::record::{KeyKind, Place, Record, State, chunk_key, setting_key};
use super::rows::Rows;
use crate::storage::disks::reserve_file::ReserveFile;
use crate::storage::disks::space::Space;
use crate::storage::error::{DiskError, index_failure, is_resource_error_text};
use crate::storage::log::{BlobLocation, Entry, Position, Tail};
use crate::storage::scheduler::{Scheduler, Work};
use crate::storage::start::parallel::ProgressCounter;
use batches::Batches;
pub(super) use batches::QUEUE_MAX;

/// Time between two attempts to open the index again after the disk was full, if free space alone does not show when (with a
/// quota, for example).
const REOPEN_AGAIN: Duration = Duration::from_secs(5);

/// An entry of the log and its rows, while they are collected.
struct Commit {
    entry: Entry,
    batch: WriteBatch,
    /// Bytes of the log that become live.
    wanted: Vec<BlobLocation>,
    /// Bytes of the log that become garbage.
    unwanted: Vec<BlobLocation>,
}

impl Commit {
    fn put_blob(&mut self, chunk: ChunkId, blob: &Bytes) {
        let spot = self.entry.push(blob.clone());
        self.batch.put(chunk_key(KeyKind::Spot, chunk), spot.encode());
        self.wanted.push(spot);
    }

    fn add(&mut self, rows: &Rows, change: &Change) -> Result<(), DiskError> {
        match change {
            Change::Put { chunk, record, blob } => {
                debug_assert!(
                    blob.as_ref()
                        .is_none_or(|blob| (record.place, record.length) == (Place::Blob, blob.len() as u64)),
                    "the bytes of chunk {chunk} do not fit {record:?}"
                );
                debug_assert!(
                    !changes_sealed_replica(rows, *chunk, record),
                    "the sealed chunk {chunk} changes to {record:?}"
                );
                self.batch.put(chunk_key(KeyKind::Record, *chunk), record.encode());
                blob.iter().for_each(|blob| self.put_blob(*chunk, blob));
            }
            Change::Delete { chunk, place } => {
                self.batch.delete(chunk_key(KeyKind::Record, *chunk));
                if *place == Place::Blob {
                    self.unwanted.extend(rows.spot(*chunk)?);
                    self.batch.delete(chunk_key(KeyKind::Spot, *chunk));
                }
            }
            Change::Move { chunk, from, blob } => {
                debug_assert_eq!(blob.len(), from.length as usize, "a move changes chunk {chunk}");
                if rows.is_at(*chunk, *from)? {
                    self.put_blob(*chunk, blob);
                    self.unwanted.push(*from);
                }
            }
            // Written with the next entry: see `Writer::epoch`.
            Change::Epoch(_) => {}
            Change::Scrub(mark) => self.batch.put(setting_key("scrub"), mark),
        }
        Ok(())
    }
}

/// Returns whether `new` would reopen a sealed replica or change its content. Only records in memory are compared.
fn changes_sealed_replica(rows: &Rows, chunk: ChunkId, new: &Record) -> bool {
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::BlockCache);
    let Ok(Some(row)) = rows.get(&chunk_key(KeyKind::Record, chunk), &options) else {
        return false;
    };
    Record::decode(&row).is_ok_and(|old| {
        (old.state, old.replica) == (State::Sealed, new.replica)
            && (new.state == State::Open || (old.length, old.crc) != (new.length, new.crc))
    })
}

/// The thread that writes one index, and its state.
pub(in crate::storage) struct Writer {
    shared: Arc<Shared>,
    /// The end of the log; `None` until there was space to search for it.
    tail: Option<Tail>,
    /// The reserve file, used when the disk is full.
    kept: Arc<ReserveFile>,
    scheduler: Arc<Scheduler>,
    failed: Option<DiskError>,
    /// Bytes of the log that become garbage once RocksDB has the rows that say so.
    pending_removals: Vec<BlobLocation>,
    /// When the index was last opened again.
    reopened: Option<Instant>,
    /// The highest epoch to be stored. It goes with the next write that succeeds: a leader's orders are followed on a full disk
    /// too, and they may be what makes space for its epoch.
    epoch: Epoch,
    is_epoch_dirty: bool,
    waker: CleanerHandle,
}

impl Writer {
    pub(in crate::storage) fn new(
        shared: Arc<Shared>,
        tail: Option<Tail>,
        kept: Arc<ReserveFile>,
        scheduler: Arc<Scheduler>,
        waker: CleanerHandle,
    ) -> Self {
        Self {
            shared,
            tail,
            kept,
            scheduler,
            failed: None,
            pending_removals: Vec::new(),
            reopened: None,
            epoch: Epoch::default(),
            is_epoch_dirty: false,
            waker,
        }
    }

    /// Commits batches of requests until all senders are gone.
    pub(in crate::storage) fn run(mut self, waiting: mpsc::Receiver<CommitRequest>) {
        let (mut batches, mut queued) = (Batches::new(waiting), 0);
        while let Some(together) = batches.next(queued, self.tail.as_ref().and_then(Tail::slow_sync_time)) {
            let result = self.write(&together);
            queued = batches.queued();
            for request in together {
                // The caller may have stopped waiting.
                drop(request.done.send(result.clone()));
            }
        }
    }

    /// Commits the requests. If the disk is full, the space of the reserve file is used unless they bring new chunks, and an index
    /// that had failed for want of space is opened again once there is some.
    fn write(&mut self, together: &[CommitRequest]) -> Result<(), DiskError> {
        for change in together.iter().flat_map(|queued| &queued.changes) {
            if let Change::Epoch(epoch) = change {
                self.epoch = self.epoch.max(*epoch);
                self.is_epoch_dirty = true;
            }
        }
        if matches!(self.failed, Some(DiskError::Full { .. })) {
            if !self.has_room() {
                self.kept.release();
            }
            if self.may_reopen() {
                self.reopen();
            }
        }
        if let Some(failed) = &self.failed {
            return Err(failed.clone());
        }
        // New chunks that find no space were admitted by an outdated measurement. They would use up what removals need.
        let may_use_reserve = !together.iter().any(CommitRequest::adds_blob);
        let written = match self.commit(together) {
            Err(DiskError::Full { .. }) if self.failed.is_none() && may_use_reserve && self.kept.release() => {
                self.commit(together)
            }
            written => written,
        };
        match written {
            Ok(()) if self.shared.room_wanted.swap(0, Ordering::Relaxed) != 0 => self.log_space_regained(),
            Ok(()) => {}
            // The log had no space, and is unchanged.
            Err(DiskError::Full { .. }) if self.failed.is_none() => {
                return Err(self.no_room(self.shared.log.segment_bytes(), "its log cannot grow"));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Writes the changes to the log, and then their rows to RocksDB.
    fn commit(&mut self, together: &[CommitRequest]) -> Result<(), DiskError> {
        debug_assert!(self.failed.is_none(), "the log is written after {:?}", self.failed);
        let tail = self.tail()?;
        let segment = tail.at().segment;
        let entry = tail.begin();
        let mut commit = Commit {
            entry: entry.map_err(|error| self.classify_error(error))?,
            batch: WriteBatch::default(),
            wanted: Vec::new(),
            unwanted: Vec::new(),
        };
        let added = {
            let rows = self.shared.rows()?;
            let mut changes = together.iter().flat_map(|queued| &queued.changes);
            changes.try_for_each(|change| commit.add(&rows, change))
        };
        added.map_err(|error| match error {
            DiskError::Index { why, .. } => self.fail(why),
            lack => lack,
        })?;
        if self.is_epoch_dirty {
            let value = [self.epoch.term, self.epoch.leader.0].map(u64::to_be_bytes);
            commit.batch.put(setting_key("epoch"), value.as_flattened());
        }
        if commit.batch.is_empty() {
            return Ok(());
        }
        let shared = Arc::clone(&self.shared);
        let freed = commit.unwanted.iter().map(|spot| spot.weight()).sum();
        let written = shared.writing.during(|| self.write_through(commit));
        let after = written?;
        self.is_epoch_dirty = false;
        self.waker.freed(freed, after.segment != segment);
        Ok(())
    }

    /// Writes an entry to the log, syncs it, and writes its rows to RocksDB. Returns the position after it.
    fn write_through(&mut self, commit: Commit) -> Result<Position, DiskError> {
        let shared = Arc::clone(&self.shared);
        // Before the write: if it fails and a start finds the bytes all the same, they are live.
        commit.wanted.iter().for_each(|spot| shared.log.add_live(*spot));
        let appended = {
            // Only the writer can measure a commit. Its callers also wait for other writers, while the disk is idle.
            let scheduler = Arc::clone(&self.scheduler);
            let bytes = commit.wanted.iter().map(|spot| u64::from(spot.length)).sum();
            let _measured = scheduler.measure(Work::Commit(bytes));
            self.tail()?.append(&commit.entry, commit.batch.data())
        };
        let after = appended.map_err(|error| {
            let error = self.classify_error(error);
            if self.failed.is_none() {
                commit.wanted.iter().for_each(|spot| shared.log.remove_live(*spot));
            }
            error
        })?;
        // From here on the change is durable, whatever happens to RocksDB.
        self.pending_removals.extend(commit.unwanted);
        let written = shared.rows()?.write(commit.batch, after);
        written.map_err(|why| self.fail(why))?;
        self.apply_pending_removals();
        Ok(after)
    }

    /// Counts replaced bytes as garbage: RocksDB has all rows of the log, and none refers to them.
    fn apply_pending_removals(&mut self) {
        self.pending_removals
            .drain(..)
            .for_each(|spot| self.shared.log.remove_live(spot));
    }

    /// Returns the end of the log.
    ///
    /// # Errors
    /// [`DiskError::Full`] as long as there was no space to search for it.
    fn tail(&mut self) -> Result<&mut Tail, DiskError> {
        self.tail.as_mut().ok_or_else(|| full(&self.shared.dir))
    }

    /// Handles an error of the log. It is final, unless the disk was full or this process lacked resources, which leaves the log
    /// unchanged.
    fn classify_error(&mut self, error: DiskError) -> DiskError {
        match error {
            DiskError::Full { .. } | DiskError::ResourceExhausted { .. } => error,
            error => self.fail(error.to_string()),
        }
    }

    fn log_space_regained(&self) {
        tracing::info!(dir = %self.shared.dir.display(), "disk has free space again; the index is accepting writes");
    }

    /// Records that the index takes no writes until `wanted` bytes are free, and returns the error.
    fn no_room(&self, wanted: u64, why: &str) -> DiskError {
        if self.shared.room_wanted.swap(wanted, Ordering::Relaxed) == 0 {
            let dir = self.shared.dir.display();
            tracing::error!(%dir, why, wanted, "no space left for the index; the disk is read-only until enough space is freed");
        }
        full(&self.shared.dir)
    }

    /// Records a failure and returns its error. Nothing is written after it, neither to a log whose end is unknown nor to rows
    /// that are incomplete.
    pub(super) fn fail(&mut self, why: String) -> DiskError {
        let dir = self.shared.dir.clone();
        let error = if is_disk_full_message(&why) {
            let room = self.shared.rows().map_or(0, |rows| room_to_flush(rows.db()));
            self.kept.release();
            // Zero would mean that there is enough space.
            self.no_room(room.max(1), &why)
        } else {
            tracing::error!(dir = %dir.display(), why, "index write failed; the index will reject further writes");
            index_failure(&dir, why)
        };
        self.failed = Some(error.clone());
        error
    }

    fn has_room(&self) -> bool {
        let wanted = self.shared.room_wanted.load(Ordering::Relaxed);
        Space::of(&self.shared.dir).is_ok_and(|space| space.free >= wanted)
    }

    /// Returns whether to open the index again: there is enough space, and the last attempt is long enough ago.
    fn may_reopen(&self) -> bool {
        self.has_room() && self.reopened.is_none_or(|at| at.elapsed() >= REOPEN_AGAIN)
    }

    /// Closes RocksDB, opens it again and writes the rows that it lacks. If there is too little space for that after all, it is
    /// opened read-only.
    fn reopen(&mut self) {
        self.reopened = Some(Instant::now());
        self.shared.give_up_compactions();
        let shared = Arc::clone(&self.shared);
        let mut rows = shared.rows.write();
        // Closed first, because an open database locks its directory.
        *rows = None;
        match self.open_again() {
            Ok(opened) => {
                *rows = Some(opened);
                self.failed = None;
                self.shared.room_wanted.store(0, Ordering::Relaxed);
                self.log_space_regained();
            }
            Err(error) => {
                tracing::error!(%error, "cannot reopen the index for writing");
                match open_to_read(&self.shared.dir, &self.shared.log) {
                    Ok(opened) if may_pass(&error) => *rows = Some(opened.rows),
                    // Neither a full disk nor a lack of resources: a restart would not help either.
                    Ok(_) | Err(_) => self.failed = Some(error),
                }
            }
        }
    }

    fn open_again(&mut self) -> Result<Rows, DiskError> {
        let log = &self.shared.log;
        let opened = open_to_write(&self.shared.dir, false, log, &ProgressCounter::default())?;
        self.tail = Some(Tail::new(Arc::clone(log), opened.end)?);
        self.apply_pending_removals();
        Ok(opened.rows)
    }
}

/// Returns the error for an index without space on the disk in `disk_dir`.
fn full(disk_dir: &Path) -> DiskError {
    let path = disk_dir.join(DIR_NAME);
    DiskError::Full { path }
}

/// Returns whether an error may go away without a restart, because it is due to a full disk or to exhausted resources.
fn may_pass(error: &DiskError) -> bool {
    error.is_full() || is_resource_error_text(&error.to_string())
}

#[cfg(test)]
mod tests;
