//! The one thread that writes the Raft log's database.
//!
//! All writes go through one queue and become durable in its order, so a vote is never reordered with entries. Small appends go
//! to the [journal](crate::log::journal) first. Operations that arrive during a sync become the next batch and share one sync, so there is
//! no timer.
//!
//! Invariants: an entry's callback and a vote's answer fire only after the sync that covers them. After a failed write or
//! sync the state of the disk is unknown, so the process aborts. The one exception is a full disk: RocksDB then refuses every
//! write until it has flushed its buffers into other files than the one that failed, and only after that accepts the same
//! batch again.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gabion_protocol::config::Span;
use gabion_protocol::process::monotonic;
use gabion_status::metrics::Durations;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};
use tokio::sync::{mpsc, oneshot};

use crate::log::journal::{Journal, Row};
use crate::log::keys;
use crate::space::Space;
use crate::types::TypeConfig;

/// A batch that has reached this many bytes is written although more is queued: a larger sync would only add latency.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Most operations in the queue. When a disk hangs the log store waits for a free place, so memory stays bounded.
pub(crate) const QUEUE_MAX: usize = 1024;

/// What one append stores.
pub(crate) struct Appended {
    /// Encoded entries under their keys, and the committed log id if it has changed. A write of its own for each change of that id would
    /// cost every command a thread switch, and a master that starts learns the id from the leader anyway.
    pub(crate) rows: Vec<Row>,
    /// The index of the last of these entries.
    pub(crate) last_index: Option<u64>,
    /// Whether the log may use a journal from now on.
    pub(crate) may_use_journal: bool,
    /// Number of the append, by which the cache knows which entries the database has.
    pub(crate) number: u64,
}

/// One change of the log's database.
pub(crate) enum Operation {
    /// Stores entries; `flushed` is called when they are durable.
    Append {
        appended: Appended,
        flushed: IOFlushed<TypeConfig>,
    },
    /// Stores the vote; `durable` is answered when it is durable.
    Vote {
        value: Vec<u8>,
        durable: oneshot::Sender<()>,
    },
    /// Removes the entries from index `from` on; `durable` is answered when that is durable.
    TruncateFrom { from: u64, durable: oneshot::Sender<()> },
    /// Removes entries `from..=upto` and stores the purged log id.
    Purge { from: u64, upto: u64, value: Vec<u8> },
    /// Changes nothing; `done` is answered when everything before it is written and synced.
    Barrier { done: oneshot::Sender<()> },
}

/// Counters of the writer thread, since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct WriterStats {
    /// How long each synced write took.
    pub(crate) sync_durations: Durations,
    /// Microseconds from which on a synced write is too slow for Raft's time settings; 0 to count no slow writes.
    pub(crate) slow_from: AtomicU64,
    /// Number of writes that were too slow since [`Self::take_slow`] was last called, and microseconds of the slowest.
    slow: Mutex<(u64, u64)>,
    /// Number of the last append that is in the database: its entries need not stay cached.
    pub(crate) written_append: AtomicU64,
    /// Index of the last entry made durable.
    pub(crate) durable_index: AtomicU64,
    /// When the write that is in progress began, in monotonic milliseconds; 0 if there is none.
    pub(crate) writing_since: AtomicU64,
    /// Nothing is written while a test holds this lock.
    #[cfg(test)]
    pub(crate) gate: tokio::sync::Mutex<()>,
}

impl WriterStats {
    fn sync(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.sync_durations.record(took);
        let slow_from = self.slow_from.load(Ordering::Relaxed);
        if slow_from > 0 && micros >= slow_from {
            let mut slow = self.slow.lock();
            *slow = (slow.0 + 1, slow.1.max(micros));
        }
    }

    /// Returns how many syncs were too slow since the last call, and how long the slowest took.
    pub(crate) fn take_slow(&self) -> (u64, Duration) {
        let (count, micros) = std::mem::take(&mut *self.slow.lock());
        (count, Duration::from_micros(micros))
    }

    /// Returns for how long the write in progress has been running; zero if there is none.
    pub(crate) fn writing_for(&self) -> Duration {
        match self.writing_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => monotonic().saturating_sub(Duration::from_millis(since)),
        }
    }
}

/// Writes what comes through `queue`, until the queue is closed and empty.
pub(crate) fn run(db: &DB, mut disk: Disk, mut queue: mpsc::Receiver<Operation>, stats: &WriterStats) {
    while let Some(first) = queue.blocking_recv() {
        #[cfg(test)]
        drop(stats.gate.blocking_lock());
        let mut pending = Pending::default();
        pending.add(first);
        while pending.bytes < BATCH_BYTES_MAX
            && let Ok(operation) = queue.try_recv()
        {
            pending.add(operation);
        }
        pending.write(db, &mut disk, stats);
    }
    if let Err(error) = disk.empty_journal(db) {
        tracing::warn!(%error, path = %db.path().display(), "cannot empty the raft log's journal; the next start will do so");
    }
}

/// What one write changes.
#[derive(Default)]
struct Changes {
    /// Rows to store, each followed by the removal of a range of keys.
    with_removals: Vec<(Vec<Row>, Range<[u8; 9]>)>,
    /// Rows to store after those.
    rows: Vec<Row>,
    needs_sync: bool,
    /// Whether there are other operations than appends. Those always go to the database.
    has_others: bool,
    may_use_journal: bool,
}

impl Changes {
    fn remove(&mut self, keys: Range<[u8; 9]>) {
        self.with_removals.push((std::mem::take(&mut self.rows), keys));
    }
}

/// Where a write has gone.
#[derive(PartialEq, Eq)]
enum Target {
    Journal,
    Database,
}

/// Writes changes to the journal or the database.
pub(crate) struct Disk {
    journal: Option<Journal>,
    has_tried_to_create_journal: bool,
    space: Option<Arc<Space>>,
}

impl Disk {
    pub(crate) fn new(journal: Option<Journal>, space: Option<Arc<Space>>) -> Self {
        Self {
            has_tried_to_create_journal: journal.is_some(),
            journal,
            space,
        }
    }

    /// Moves the rows of the journal to the database. After an error, nothing else may be written.
    pub(crate) fn empty_journal(&mut self, db: &DB) -> Result<(), rocksdb::Error> {
        self.write_to_database(db, Changes::default())
    }

    fn write(&mut self, db: &DB, mut changes: Changes) -> io::Result<Target> {
        if changes.may_use_journal && !std::mem::replace(&mut self.has_tried_to_create_journal, true) {
            let warn = |error: &io::Error| {
                tracing::warn!(%error, "cannot create the raft log's journal; changes will be slower until the next start");
            };
            self.journal = Journal::create(db.path()).inspect_err(warn).ok();
        }
        if let Some(journal) = self.journal.as_mut().filter(|_| !changes.has_others)
            && journal.append(&mut changes.rows)?
        {
            return Ok(Target::Journal);
        }
        self.write_to_database(db, changes).map_err(io::Error::other)?;
        Ok(Target::Database)
    }

    fn write_to_database(&mut self, db: &DB, changes: Changes) -> Result<(), rocksdb::Error> {
        let mut batch = WriteBatch::default();
        if let Some(journal) = &mut self.journal {
            journal.hand_over(&mut batch);
        }
        for (rows, keys) in changes.with_removals {
            rows.into_iter().for_each(|(key, value)| batch.put(key, value));
            batch.delete_range(keys.start, keys.end);
        }
        changes.rows.into_iter().for_each(|(key, value)| batch.put(key, value));
        if batch.is_empty() && !changes.needs_sync {
            return Ok(());
        }
        let mut options = WriteOptions::default();
        // A sync of the journal would not cover an earlier purge, and the log would have a gap after a power cut.
        options.set_sync(changes.needs_sync || self.journal.is_some());
        let bytes = batch.data();
        let write = || db.write_opt(WriteBatch::from_data(bytes), &options);
        self.space
            .as_ref()
            .map_or_else(write, |space| space.retry_when_full(write))
    }
}

#[derive(Default)]
struct Pending {
    changes: Changes,
    /// The bytes of the appended rows.
    bytes: usize,
    written_append: Option<u64>,
    last_index: Option<u64>,
    flushed: Vec<IOFlushed<TypeConfig>>,
    durable: Vec<oneshot::Sender<()>>,
}

impl Pending {
    fn add(&mut self, operation: Operation) {
        let changes = &mut self.changes;
        changes.needs_sync |= !matches!(operation, Operation::Purge { .. });
        changes.has_others |= !matches!(operation, Operation::Append { .. });
        match operation {
            Operation::Append { appended, flushed } => {
                self.last_index = appended.last_index;
                self.bytes += appended
                    .rows
                    .iter()
                    .map(|(key, value)| key.len() + value.len())
                    .sum::<usize>();
                changes.rows.extend(appended.rows);
                changes.may_use_journal |= appended.may_use_journal;
                self.written_append = Some(appended.number);
                self.flushed.push(flushed);
            }
            Operation::Vote { value, durable } => {
                changes.rows.push((keys::VOTE.to_vec(), value));
                self.durable.push(durable);
            }
            Operation::TruncateFrom { from, durable } => {
                changes.remove(keys::entry(from)..keys::entry_end());
                self.durable.push(durable);
            }
            Operation::Purge { from, upto, value } => {
                changes.rows.push((keys::PURGED.to_vec(), value));
                changes.remove(keys::entry(from)..keys::entry(upto.saturating_add(1)));
            }
            Operation::Barrier { done } => self.durable.push(done),
        }
    }

    /// Writes the changes, synced if any of them needs that, and then answers all that wait for them. Aborts the process if
    /// that fails.
    fn write(self, db: &DB, disk: &mut Disk, stats: &WriterStats) {
        let started = Instant::now();
        let since = Span(monotonic()).millis();
        stats.writing_since.store(since.max(1), Ordering::Relaxed);
        let needs_sync = self.changes.needs_sync;
        let target = match disk.write(db, self.changes) {
            Ok(target) => target,
            Err(error) => {
                let why = format!("cannot write the raft log in {}: {error}", db.path().display());
                for flushed in self.flushed {
                    flushed.io_completed(Err(io::Error::other(why.clone())));
                }
                tracing::error!(%error, path = %db.path().display(), "cannot write the raft log; aborting the process");
                std::process::abort();
            }
        };
        if needs_sync {
            stats.sync(started.elapsed());
        }
        stats.writing_since.store(0, Ordering::Relaxed);
        if let Some(index) = self.last_index {
            stats.durable_index.store(index, Ordering::Relaxed);
        }
        if let Some(number) = self.written_append.filter(|_| target == Target::Database) {
            // Release order: a thread that reads the number also finds the entries in the database.
            stats.written_append.store(number, Ordering::Release);
        }
        for durable in self.durable {
            // The caller may have stopped waiting; the write stands.
            let _ = durable.send(());
        }
        for flushed in self.flushed {
            flushed.io_completed(Ok(()));
        }
    }
}
