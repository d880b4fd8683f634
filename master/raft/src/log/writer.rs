//! The one thread that writes the Raft log's database.
//!
//! All writes go through one queue and become durable in its order, so a vote is never reordered with entries. Operations that
//! arrive during a sync become the next batch and share one sync, so there is no timer.
//!
//! Invariants: an entry's callback and a vote's answer fire only after the sync that covers them. After a failed write or
//! sync the state of the disk is unknown, so the process aborts. The one exception is a full disk: RocksDB then refuses every
//! write until it has flushed its buffers into other files than the one that failed, and only after that accepts the same
//! batch again.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gabion_protocol::config::Span;
use gabion_protocol::process::monotonic;
use gabion_status::metrics::Durations;
use parking_lot::Mutex;
use rocksdb::DB;
use tokio::sync::mpsc;

use crate::log::database::Database;
use crate::log::keys::Row;
use crate::log::wal::stamp::{Stamp, new_batch};
use crate::log::wal::{self, write_synced};
use crate::space::Space;

/// A batch that has reached this many bytes is written although more is queued: a larger sync would only add latency.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Most operations in the queue. When a disk hangs the log store waits for a free place, so memory stays bounded.
pub(crate) const QUEUE_MAX: usize = 1024;
/// The operator is warned of syncs that take this long.
const SLOW_SYNC: Duration = Duration::from_millis(200);

/// One atomic change of the log's database.
pub(crate) struct Operation {
    /// The rows to store.
    pub(crate) rows: Vec<Row>,
    /// The keys to remove.
    pub(crate) removed: Option<Range<[u8; 9]>>,
    /// Called on the writer thread when the change is durable.
    pub(crate) on_durable: Box<dyn FnOnce() + Send>,
}

/// Counters of the writer thread, since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct WriterStats {
    /// How long each synced write took.
    pub(crate) sync_durations: Durations,
    /// Number of writes that were too slow since [`Self::take_slow`] was last called, and how long the slowest took.
    slow: Mutex<(u64, Duration)>,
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
        self.sync_durations.record(took);
        if took >= SLOW_SYNC {
            let mut slow = self.slow.lock();
            *slow = (slow.0 + 1, slow.1.max(took));
        }
    }

    /// Returns how many syncs were too slow since the last call, and how long the slowest took.
    pub(crate) fn take_slow(&self) -> (u64, Duration) {
        std::mem::take(&mut *self.slow.lock())
    }

    /// Returns for how long the write in progress has been running; zero if there is none.
    pub(crate) fn writing_for(&self) -> Duration {
        match self.writing_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => monotonic().saturating_sub(Duration::from_millis(since)),
        }
    }
}

/// Writes the operations in `queue`, until the queue is closed and empty.
pub(super) fn run(
    database: &Database,
    space: Option<&Space>,
    mut queue: mpsc::Receiver<Operation>,
    stats: &WriterStats,
) {
    let mut marked = None;
    while let Some(first) = queue.blocking_recv() {
        #[cfg(test)]
        drop(stats.gate.blocking_lock());
        let since = Span(monotonic()).millis();
        stats.writing_since.store(since.max(1), Ordering::Relaxed);
        let (db, stamp) = (&database.db, database.stamp);
        let (mut batch, mut callbacks) = (new_batch(db, stamp), Vec::new());
        for operation in std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())) {
            operation.rows.iter().for_each(|(key, value)| batch.put(key, value));
            if let Some(removed) = operation.removed {
                batch.delete_range(removed.start, removed.end);
            }
            callbacks.push(operation.on_durable);
            if batch.size_in_bytes() >= BATCH_BYTES_MAX {
                break;
            }
        }
        let started = Instant::now();
        let written = write_synced(db, &batch, space).and_then(|()| {
            let generation = || stamp.and_then(|_| wal::generation(db));
            confirm(db, stamp, space)?;
            // The confirmation may have begun a file. RocksDB deletes the one before it after a flush, so this one must be durable.
            while marked != generation() {
                marked = generation();
                write_synced(db, &new_batch(db, stamp), space)?;
                wal::mark_filled(db);
            }
            Ok(())
        });
        if let Err(error) = written {
            tracing::error!(%error, path = %db.path().display(), "cannot write the raft log; aborting the process");
            std::process::abort();
        }
        stats.sync(started.elapsed());
        stats.writing_since.store(0, Ordering::Relaxed);
        callbacks.into_iter().for_each(|callback| callback());
    }
}

/// Logs a stamp which proves that the last write was durable, so that damage to it cannot pass for a torn write. The stamp reaches
/// the disk with the next commit.
fn confirm(db: &DB, stamp: Option<Stamp>, space: Option<&Space>) -> Result<(), rocksdb::Error> {
    if stamp.is_none() {
        return Ok(());
    }
    let write = || db.write(new_batch(db, stamp));
    space.map_or_else(write, |space| space.retry_when_full(write))
}
