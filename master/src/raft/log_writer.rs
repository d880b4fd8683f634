//! The one thread that writes the Raft log's database.
//!
//! All writes go through one queue and one write-ahead log, in the order of the queue, so a vote is never reordered with
//! entries. Operations that queue up during a sync become the next batch and share one sync: the running sync is the batching
//! window, and there is no timer.
//!
//! Invariants: an entry's callback and a vote's answer fire only after the sync that covers them. After a failed write or
//! sync the state of the disk is unknown, so the process aborts. The one exception is a full disk: RocksDB then refuses every
//! write until it has flushed its buffers into other files than the one that failed, and only after that accepts the same
//! batch again.

use std::io;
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

use super::log_keys;
use super::types::TypeConfig;
use crate::space::Space;

/// A batch that has reached this many bytes is written although more is queued: a larger sync would only add latency.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Most operations in the queue. When a disk hangs the log store waits for a free place, so memory stays bounded.
pub(crate) const QUEUE_MAX: usize = 1024;

/// What one append stores.
pub(crate) struct Appended {
    /// Encoded entries under their keys.
    pub(crate) rows: Vec<([u8; 9], Vec<u8>)>,
    /// The encoded committed log id, of entries before these, if it has changed. A write of its own for each change would
    /// cost every command a thread switch, and a master that starts learns the id from the leader anyway.
    pub(crate) committed: Option<Vec<u8>>,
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
pub(crate) fn run(db: &DB, mut queue: mpsc::Receiver<Operation>, stats: &Arc<WriterStats>, space: Option<&Space>) {
    while let Some(first) = queue.blocking_recv() {
        #[cfg(test)]
        drop(stats.gate.blocking_lock());
        let mut pending = Pending::default();
        pending.add(first);
        while pending.batch.size_in_bytes() < BATCH_BYTES_MAX
            && let Ok(operation) = queue.try_recv()
        {
            pending.add(operation);
        }
        pending.write(db, stats, space);
    }
}

#[derive(Default)]
struct Pending {
    batch: WriteBatch,
    needs_sync: bool,
    written_append: Option<u64>,
    last_index: Option<u64>,
    flushed: Vec<IOFlushed<TypeConfig>>,
    durable: Vec<oneshot::Sender<()>>,
}

impl Pending {
    fn add(&mut self, operation: Operation) {
        match operation {
            Operation::Append { appended, flushed } => {
                let last = appended.rows.last();
                self.last_index = last.and_then(|(key, _)| log_keys::entry_index(key));
                for (key, value) in appended.rows {
                    self.batch.put(key, value);
                }
                if let Some(value) = appended.committed {
                    self.batch.put(log_keys::COMMITTED, value);
                }
                self.written_append = Some(appended.number);
                self.flushed.push(flushed);
                self.needs_sync = true;
            }
            Operation::Vote { value, durable } => {
                self.batch.put(log_keys::VOTE, value);
                self.durable.push(durable);
                self.needs_sync = true;
            }
            Operation::TruncateFrom { from, durable } => {
                self.batch.delete_range(log_keys::entry(from), log_keys::entry_end());
                self.durable.push(durable);
                self.needs_sync = true;
            }
            Operation::Purge { from, upto, value } => {
                self.batch.put(log_keys::PURGED, value);
                self.batch
                    .delete_range(log_keys::entry(from), log_keys::entry(upto.saturating_add(1)));
            }
            Operation::Barrier { done } => {
                self.durable.push(done);
                self.needs_sync = true;
            }
        }
    }

    /// Writes the batch, synced if anything in it needs that, and then answers all that wait for it. Aborts the process if
    /// that fails.
    fn write(self, db: &DB, stats: &WriterStats, space: Option<&Space>) {
        let started = Instant::now();
        let since = Span(monotonic()).millis();
        stats.writing_since.store(since.max(1), Ordering::Relaxed);
        let mut options = WriteOptions::default();
        options.set_sync(self.needs_sync);
        let bytes = self.batch.data();
        let write = || db.write_opt(WriteBatch::from_data(bytes), &options);
        let written = space.map_or_else(write, |space| space.retry_when_full(write));
        if let Err(error) = written {
            let why = format!("cannot write the raft log in {}: {error}", db.path().display());
            for flushed in self.flushed {
                flushed.io_completed(Err(io::Error::other(why.clone())));
            }
            tracing::error!(%error, path = %db.path().display(), "cannot write the raft log; aborting the process");
            std::process::abort();
        }
        if self.needs_sync {
            stats.sync(started.elapsed());
        }
        stats.writing_since.store(0, Ordering::Relaxed);
        if let Some(index) = self.last_index {
            stats.durable_index.store(index, Ordering::Relaxed);
        }
        if let Some(number) = self.written_append {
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
