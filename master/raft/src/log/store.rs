//! The Raft log on RocksDB: implements openraft's log storage with a database of its own and one writer thread.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use rocksdb::Options;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::failure::Failure;
use crate::log::chain::LogError;
use crate::log::codec;
use crate::log::database::Database;
use crate::log::keys::{self, Row};
use crate::log::migrate::journal;
use crate::log::scan::scan;
use crate::log::sizes::LogSizes;
use crate::log::tail::Shared;
use crate::log::writer::{self, Operation, WriterStats};
use crate::space::Space;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// Most bytes of entries that one read for replication or apply returns: the size of one message.
const READ_BYTES_MAX: usize = gabion_protocol::limits::RAFT_BATCH_BYTES_MAX;

/// The log store; clones share one log.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Operation>,
}

/// Reads the log. It does not keep the writer thread alive.
#[derive(Clone)]
pub(crate) struct LogReader(Arc<Shared>);

/// Handle of the writer thread, which ends when every [`LogStore`] is dropped.
#[must_use = "the log's directory is free only after the writer has ended"]
pub(crate) struct Writer(JoinHandle<()>);

impl Writer {
    /// Waits until everything queued is written and the writer thread has ended. Aborts the process if that thread has
    /// panicked.
    pub(crate) fn join(self) {
        if self.0.join().is_err() {
            tracing::error!("the raft log writer panicked; aborting the process");
            std::process::abort();
        }
    }
}

impl LogStore {
    /// Opens the log in `path`, creating an empty one if there is none, and verifies the entries from the index
    /// `verify_from` on; [`crate::log::old_entries`] does the rest. `cache_bytes_max` limits the cached entries, `options` are
    /// RocksDB's; `space` frees the disk's reserve when the disk is full.
    ///
    /// # Errors
    /// [`LogError`] if the log is damaged, has a hole or cannot be opened.
    pub(crate) fn open(
        path: &Path,
        options: &Options,
        verify_from: u64,
        cache_bytes_max: usize,
        space: Option<Arc<Space>>,
    ) -> Result<(Self, Writer), LogError> {
        let database = Database::open(path, options)?;
        journal::import(&database.db, database.stamp, space.as_deref())?;
        let tail = scan(&database.db, &[], verify_from, &mut |_| ())?;
        let stats = Arc::new(WriterStats::default());
        let shared = Arc::new(Shared {
            database,
            tail: Mutex::new(tail),
            stats,
            cache_bytes_max,
            readable: watch::Sender::new(0),
            is_damaged: false.into(),
        });
        let (queue, operations) = mpsc::channel(writer::QUEUE_MAX);
        let owned = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || {
                writer::run(&owned.database, space.as_deref(), operations, &owned.stats);
                owned.store_committed();
            })
            .map_err(LogError::Thread)?;
        Ok((Self { shared, queue }, Writer(thread)))
    }

    pub(crate) fn database(&self) -> &Database {
        &self.shared.database
    }

    /// Queues `operation` for the writer thread. Waits while the queue is full.
    async fn push(&self, operation: Operation) -> io::Result<()> {
        let sent = self.queue.send(operation).await;
        sent.map_err(|_| io::Error::other("the raft log writer has stopped"))
    }

    pub(crate) fn stats(&self) -> &Arc<WriterStats> {
        &self.shared.stats
    }

    /// Returns the failure for an error with this `message`. Its cause is the log if a read has found that damaged.
    pub(crate) fn failure(&self, message: String) -> Failure {
        match self.shared.is_damaged.load(Ordering::Relaxed) {
            true => Failure::Damaged(message),
            false => Failure::Other(message),
        }
    }

    /// Returns whether this master has never voted or logged anything.
    pub(crate) fn is_pristine(&self) -> bool {
        let tail = self.shared.tail.lock();
        tail.vote.is_none() && tail.last.is_none()
    }

    /// Returns the vote. Its term and its candidate are on disk.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.tail.lock().vote
    }

    /// Returns the last entry's log id, or that of the last purged entry if no entry follows it.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.shared.tail.lock().last
    }

    /// Returns the index of the last entry; 0 for an empty log.
    pub(crate) fn last_index(&self) -> u64 {
        self.shared.tail.lock().last.map_or(0, |last| last.index)
    }

    /// Returns the smallest index from which on all entries together take at most `bytes_max` on disk; `None` if not even the
    /// last few do. Entries that are not verified yet have no known size: they fit if all others do.
    pub(crate) fn first_within(&self, bytes_max: u64) -> Option<u64> {
        let tail = self.shared.tail.lock();
        let first = tail.sizes.first_within(bytes_max)?;
        Some(match tail.unverified_below {
            Some(end) if first <= end => tail.first,
            _ => first,
        })
    }

    /// Returns the index below which [`Self::open`] has left entries out, until [`Self::end_verification`].
    pub(crate) fn unverified_below(&self) -> Option<u64> {
        self.shared.tail.lock().unverified_below
    }

    /// Records the sizes of the entries that [`Self::open`] has left out.
    pub(crate) fn end_verification(&self, sizes: LogSizes) {
        let tail = &mut *self.shared.tail.lock();
        if tail.unverified_below.take().is_some_and(|end| tail.first < end) {
            tail.sizes.prepend(sizes);
            tail.sizes.purge(tail.first, false);
        }
    }

    /// Returns a reader of the log.
    pub(crate) fn reader(&self) -> LogReader {
        LogReader(Arc::clone(&self.shared))
    }

    /// Subscribes to the index of the last entry, which is updated after each append.
    pub(crate) fn readable(&self) -> watch::Receiver<u64> {
        self.shared.readable.subscribe()
    }

    /// Stores `rows` and removes the keys in `removed`, and returns when that is durable.
    async fn write(&self, rows: Vec<Row>, removed: Option<Range<[u8; 9]>>) -> io::Result<()> {
        let (durable, wait) = oneshot::channel();
        // The caller may have stopped waiting.
        let on_durable = Box::new(move || _ = durable.send(()));
        let operation = Operation {
            rows,
            removed,
            on_durable,
        };
        self.push(operation).await?;
        wait.await.map_err(io::Error::other)
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl LogReader {
    /// Returns when this process last finished syncing a vote.
    pub(crate) fn voted_at(&self) -> Option<Instant> {
        self.0.tail.lock().voted_at
    }

    /// Returns as many of the entries with `start <= index < end` as fit into a message, and at least one if the log has any.
    ///
    /// # Errors
    /// [`LogError`] if one of them is damaged or missing.
    pub(crate) fn page(&self, start: u64, end: u64) -> Result<Vec<Entry>, LogError> {
        self.0.read(start, end, READ_BYTES_MAX)
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        Ok(self.0.read(start, end, usize::MAX)?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.tail.lock().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        Ok(self.page(start, end)?)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let tail = self.shared.tail.lock();
        Ok(LogState {
            last_purged_log_id: tail.purged,
            last_log_id: tail.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        debug_assert!(
            self.vote().is_none_or(|old| old.leader_id.term <= vote.leader_id.term),
            "{vote} is from an earlier term than the stored vote"
        );
        let rows = vec![(keys::VOTE.to_vec(), codec::encode_vote(vote))];
        if self.vote().is_some_and(|old| old.leader_id == vote.leader_id) {
            // The only news is that the candidate has won, and a crash may safely lose that. Raft neither sends nor answers
            // heartbeats until this function returns, so a slow sync would use up the new leader's lease.
            let operation = Operation {
                rows,
                removed: None,
                on_durable: Box::new(|| ()),
            };
            self.push(operation).await?;
        } else {
            self.write(rows, None).await?;
            self.shared.tail.lock().voted_at = Some(Instant::now());
        }
        self.shared.tail.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut tail = self.shared.tail.lock();
        tail.committed = committed;
        tail.committed_is_new = true;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.shared.tail.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let operation = self.shared.extend(entries, flushed)?;
        self.push(operation).await?;
        self.shared.readable.send_replace(self.last_index());
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |last| last.index + 1);
        {
            let tail = self.shared.tail.lock();
            assert!(
                from >= tail.first,
                "truncating from {from}, but entries up to {:?} are purged, hence applied",
                tail.purged
            );
            if from >= tail.next_index() {
                return Ok(());
            }
        }
        tracing::debug!(from, "removing log entries that conflict with those of the leader");
        let link = last_log_id.map(|last| self.shared.link_at(last.index)).transpose()?;
        {
            let mut tail = self.shared.tail.lock();
            tail.sizes.truncate(from);
            tail.last = link.map(|(id, _)| id);
            tail.trim_cache();
            tail.last_crc = link.map_or(0, |(_, crc)| crc);
        }
        // Durable before openraft goes on to install a snapshot that contradicts the truncated entries: a crash between the
        // two must not bring them back.
        let removed = keys::entry(from)..keys::entry_end();
        self.write(Vec::new(), Some(removed)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let from = {
            let mut tail = self.shared.tail.lock();
            if tail.purged.is_some_and(|purged| purged.index >= log_id.index) {
                return Ok(());
            }
            let from = tail.first;
            tail.purged = Some(log_id);
            tail.first = log_id.index + 1;
            let is_empty = tail.last.is_none_or(|last| last.index <= log_id.index);
            let first = tail.first;
            tail.sizes.purge(first, is_empty);
            if is_empty {
                // A snapshot was installed beyond the end of the log: the next entry follows none of those that were here.
                tail.last = Some(log_id);
                tail.last_crc = 0;
            }
            // Usually the purged entries have long left the cache.
            if tail
                .cached
                .front()
                .is_some_and(|front| front.stored.entry.log_id.index < first)
            {
                tail.trim_cache();
            }
            from
        };
        // Nothing waits for a purge: if a crash loses it, it also loses all later writes.
        let purge = Operation {
            rows: vec![(keys::PURGED.to_vec(), codec::encode_log_id(Some(&log_id)))],
            removed: Some(keys::entry(from)..keys::entry(log_id.index + 1)),
            on_durable: Box::new(|| ()),
        };
        self.push(purge).await
    }
}

#[cfg(test)]
mod tests;
