//! The Raft log on RocksDB: implements openraft's log storage with a database of its own and one writer thread.
//!
//! `append` returns as soon as the entries can be read. Until the writer has stored them, they are read from a cache of the
//! log's tail. The cache drops an entry only after the database has it, and otherwise keeps entries up to its limit in bytes,
//! so that replication and the state machine rarely read from disk.
//!
//! Invariants: indexes are consecutive from the purged one on, which is checked on append, after a start and on every
//! read; an entry below the cache is in the database. A gap or a damaged entry is an error, never a shorter log.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use futures_util::Stream;
use gabion_protocol::wal_tail;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use rocksdb::{DB, IteratorMode, Options, ReadOptions};
use tokio::sync::{mpsc, oneshot, watch};

use super::codec::{self, StoredEntry};
use super::log_chain::{Chain, LogError};
use super::log_keys;
use super::log_scan::scan;
use super::log_sizes::LogSizes;
use super::log_writer::{self, Appended, Operation, WriterStats};
use super::types::{Entry, LogId, TypeConfig, Vote};
use crate::space::Space;

/// Most bytes of entries that one read for replication or apply returns: the size of one message.
const READ_BYTES_MAX: usize = gabion_protocol::limits::RAFT_BATCH_BYTES_MAX;

/// The state of the log that is known without reading the database.
#[derive(Default)]
pub(crate) struct Tail {
    pub(crate) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// Whether `committed` has changed since it was last handed to the writer.
    committed_is_new: bool,
    pub(super) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    /// Index of the first entry in the log, or of the first that an empty log would hold.
    pub(super) first: u64,
    /// The CRC of the last entry, 0 if the log holds none.
    pub(super) last_crc: u32,
    /// Number of appends so far.
    appends: u64,
    /// The newest entries, consecutive, up to the last one.
    cached: VecDeque<Cached>,
    cached_bytes: usize,
    /// Sizes of all verified entries, as they are stored.
    pub(super) sizes: LogSizes,
    /// The index below which entries were not read since the log was opened, if there were any.
    pub(super) unverified_below: Option<u64>,
}

#[derive(Clone)]
struct Cached {
    stored: StoredEntry,
    bytes: usize,
    /// Number of the append that brought the entry: once the writer has finished that one, the database has the entry.
    append: u64,
}

impl Tail {
    fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// Returns the encoded committed log id if it has changed since the last call.
    fn new_committed(&mut self) -> Option<Vec<u8>> {
        std::mem::take(&mut self.committed_is_new).then(|| codec::encode_log_id(self.committed.as_ref()))
    }

    /// Returns the index of the first cached entry; those below it are only in the database.
    fn cache_start(&self) -> u64 {
        self.next_index() - self.cached.len() as u64
    }
}

/// What the log store, its readers and its writer thread share.
struct Shared {
    db: DB,
    path: PathBuf,
    tail: Mutex<Tail>,
    stats: Arc<WriterStats>,
    cache_bytes_max: usize,
    /// Index of the last entry as of the latest append.
    readable: watch::Sender<u64>,
    /// Set once a read has found the log damaged: openraft passes the error on as text alone.
    is_damaged: Arc<AtomicBool>,
}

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
    /// `verify_from` on; [`super::old_entries`] does the rest. `cache_bytes_max` limits the cached entries, `options` are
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
        let database = LogError::database(path);
        let db = match DB::open(options, path) {
            Err(source) if source.kind() == rocksdb::ErrorKind::Corruption => {
                // Only a log whose end a power cut left unsynced ends in zeros; any other damage stays an error.
                let Ok(Some(cut)) = wal_tail::trim_zero_tail(path) else {
                    return Err(database(source));
                };
                tracing::warn!(
                    ?cut,
                    "removed trailing zeros from the raft log, probably left by a power failure; reopening the log"
                );
                DB::open(options, path)
            }
            opened => opened,
        };
        let db = db.map_err(database)?;
        let tail = scan(&db, path, verify_from, &mut |_| Ok(()))?;
        let stats = Arc::new(WriterStats::default());
        let shared = Arc::new(Shared {
            db,
            path: path.to_owned(),
            tail: Mutex::new(tail),
            stats,
            cache_bytes_max,
            readable: watch::Sender::new(0),
            is_damaged: Arc::default(),
        });
        let (queue, operations) = mpsc::channel(log_writer::QUEUE_MAX);
        let owned = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || {
                log_writer::run(&owned.db, operations, &owned.stats, space.as_deref());
                owned.store_committed();
            })
            .map_err(LogError::Thread)?;
        Ok((Self { shared, queue }, Writer(thread)))
    }

    pub(crate) fn stats(&self) -> &Arc<WriterStats> {
        &self.shared.stats
    }

    /// Returns the flag that is set once a read has found the log damaged.
    pub(super) fn damage_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.shared.is_damaged)
    }

    /// Returns whether this master has never voted or logged anything.
    pub(crate) fn is_pristine(&self) -> bool {
        let tail = self.shared.tail.lock();
        tail.vote.is_none() && tail.last.is_none()
    }

    /// Returns the vote that is on disk.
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
    pub(super) fn first_within(&self, bytes_max: u64) -> Option<u64> {
        let tail = self.shared.tail.lock();
        let first = tail.sizes.first_within(bytes_max)?;
        Some(match tail.unverified_below {
            Some(end) if first <= end => tail.first,
            _ => first,
        })
    }

    /// Returns the index below which [`Self::open`] has left entries out, until [`Self::end_verification`].
    pub(super) fn unverified_below(&self) -> Option<u64> {
        self.shared.tail.lock().unverified_below
    }

    /// Records the sizes of the entries that [`Self::open`] has left out.
    pub(super) fn end_verification(&self, sizes: LogSizes) {
        let tail = &mut *self.shared.tail.lock();
        if tail.unverified_below.take().is_some_and(|end| tail.first < end) {
            tail.sizes.prepend(sizes);
            tail.sizes.purge(tail.first, false);
        }
    }

    /// Returns a reader of the log.
    pub(super) fn reader(&self) -> LogReader {
        LogReader(Arc::clone(&self.shared))
    }

    /// Subscribes to the index of the last entry, which is updated after each append.
    pub(crate) fn readable(&self) -> watch::Receiver<u64> {
        self.shared.readable.subscribe()
    }

    async fn enqueue(&self, operation: Operation) -> io::Result<()> {
        let stopped = |_| io::Error::other("the raft log writer has stopped");
        self.queue.send(operation).await.map_err(stopped)
    }

    /// Returns when everything that was enqueued before is durable.
    pub(crate) async fn barrier(&self) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        self.enqueue(Operation::Barrier { done }).await?;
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

/// Returns how many bytes a cached entry takes, about.
fn weight(entry: &Entry) -> usize {
    let body = match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    body + size_of::<Cached>()
}

impl Shared {
    /// Returns the entries with `start <= index < end` that the log holds. Stops after `bytes_max`, but returns at least one
    /// entry if there is one.
    fn read(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        self.read_verified(start, end, bytes_max).inspect_err(|error| {
            self.is_damaged.fetch_or(error.is_damage(), Ordering::Relaxed);
        })
    }

    fn read_verified(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        let hole = LogError::hole(&self.path);
        let mut entries = Vec::new();
        let mut bytes = 0;
        // The RocksDB snapshot is taken under the lock: what the tail says is in the database stays readable for this call,
        // whatever the writer removes meanwhile.
        let (below, cached, mut chain) = {
            let tail = self.tail.lock();
            let start = start.max(tail.first);
            let end = end.min(tail.next_index());
            if start >= end {
                return Ok(entries);
            }
            let cache_start = tail.cache_start();
            let below = (start < cache_start).then(|| (start, end.min(cache_start), self.db.snapshot()));
            let skip = usize::try_from(start.saturating_sub(cache_start)).unwrap_or(usize::MAX);
            let take = usize::try_from(end.saturating_sub(start.max(cache_start))).unwrap_or(usize::MAX);
            let mut cached = Vec::new();
            let mut cached_bytes = 0;
            for item in tail.cached.iter().skip(skip).take(take) {
                if cached_bytes >= bytes_max {
                    break;
                }
                cached_bytes += item.bytes;
                cached.push(item.clone());
            }
            (below, cached, Chain::starting_at(&self.path, start, None))
        };
        if let Some((from, to, snapshot)) = below {
            let mut options = ReadOptions::default();
            // Entries are read once, and would push rows of the state out of the cache.
            options.fill_cache(false);
            options.set_iterate_upper_bound(log_keys::entry(to));
            let first = log_keys::entry(from);
            for row in snapshot.iterator_opt(IteratorMode::From(&first, rocksdb::Direction::Forward), options) {
                let (key, value) = row.map_err(LogError::database(&self.path))?;
                bytes += value.len() + size_of::<Cached>();
                entries.push(chain.next(&key, value.into())?.entry);
                if bytes >= bytes_max {
                    return Ok(entries);
                }
            }
            if chain.next != to {
                return Err(hole(format!("entry {} is missing", chain.next)));
            }
        }
        for item in cached {
            if bytes >= bytes_max && !entries.is_empty() {
                break;
            }
            chain.link(&item.stored).map_err(&hole)?;
            bytes += item.bytes;
            entries.push(item.stored.entry);
        }
        Ok(entries)
    }

    /// Stores the committed log id if no append has taken it along. If it is lost, the next start learns it from the leader.
    fn store_committed(&self) {
        let Some(value) = self.tail.lock().new_committed() else {
            return;
        };
        if let Err(error) = self.db.put(log_keys::COMMITTED, value) {
            tracing::warn!(%error, path = %self.path.display(), "cannot save the position of the last committed raft \
                 log entry");
        }
    }

    /// Adds new entries to the tail, and returns what the writer has to store.
    ///
    /// # Panics
    /// If the entries do not follow the last one: a hole in the log is the one thing Raft cannot survive.
    fn extend(&self, entries: impl IntoIterator<Item = Entry>) -> io::Result<Appended> {
        let mut tail = self.tail.lock();
        tail.appends += 1;
        let append = tail.appends;
        let mut rows = Vec::new();
        for entry in entries {
            let id = entry.log_id;
            match tail.last {
                Some(last) => assert!(
                    id.index == last.index + 1 && id.leader_id >= last.leader_id,
                    "entry {id} is appended after {last}"
                ),
                None => tail.first = id.index,
            }
            let (bytes, crc) = codec::encode_entry(&entry, tail.last_crc).map_err(io::Error::other)?;
            tail.sizes.append(id.index, bytes.len() as u64);
            rows.push((log_keys::entry(id.index), bytes));
            let stored = StoredEntry {
                previous: tail.last_crc,
                crc,
                entry,
            };
            let bytes = weight(&stored.entry);
            tail.cached_bytes += bytes;
            tail.cached.push_back(Cached { stored, bytes, append });
            tail.last = Some(id);
            tail.last_crc = crc;
        }
        self.shrink(&mut tail);
        Ok(Appended {
            rows,
            committed: tail.new_committed(),
            number: append,
        })
    }

    /// Drops the oldest cached entries while the cache is over its limit, but only those that the database has.
    fn shrink(&self, tail: &mut Tail) {
        let written = self.stats.written_append.load(Ordering::Acquire);
        while tail.cached_bytes > self.cache_bytes_max {
            match tail.cached.front() {
                Some(front) if front.append <= written => {
                    tail.cached_bytes -= front.bytes;
                    tail.cached.pop_front();
                }
                _ => break,
            }
        }
    }

    /// Returns the log id and the CRC of the entry at `index`; the CRC is 0 for the purged entry.
    fn link_at(&self, index: u64) -> Result<(LogId, u32), LogError> {
        {
            let tail = self.tail.lock();
            if let Some(purged) = tail.purged.filter(|purged| purged.index == index) {
                return Ok((purged, 0));
            }
            let at = index.checked_sub(tail.cache_start());
            if let Some(cached) = at.and_then(|at| tail.cached.get(usize::try_from(at).ok()?)) {
                return Ok((cached.stored.entry.log_id, cached.stored.crc));
            }
        }
        let key = log_keys::entry(index);
        let bytes = self.db.get(key).map_err(LogError::database(&self.path))?;
        let bytes = bytes.ok_or_else(|| LogError::hole(&self.path)(format!("entry {index} is missing")))?;
        let stored = Chain::starting_at(&self.path, index, None).next(&key, bytes.into())?;
        Ok((stored.entry.log_id, stored.crc))
    }
}

impl LogReader {
    /// Returns as many of the entries with `start <= index < end` as fit into a message, and at least one if the log has any.
    ///
    /// # Errors
    /// [`LogError`] if one of them is damaged or missing.
    pub(super) fn page(&self, start: u64, end: u64) -> Result<Vec<Entry>, LogError> {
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

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let shared = Arc::clone(&self.0);
        let mut next = Some(start);
        let mut ready = VecDeque::new();
        futures_util::stream::iter(std::iter::from_fn(move || {
            if ready.is_empty() {
                let start = next?;
                match shared.read(start, end, READ_BYTES_MAX) {
                    Ok(entries) => {
                        next = entries.last().map(|entry| entry.log_id.index + 1);
                        ready.extend(entries);
                    }
                    Err(error) => {
                        next = None;
                        return Some(Err(error.into()));
                    }
                }
            }
            ready.pop_front().map(Ok)
        }))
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
        let (durable, wait) = oneshot::channel();
        let value = codec::encode_vote(vote);
        self.enqueue(Operation::Vote { value, durable }).await?;
        wait.await.map_err(io::Error::other)?;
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

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let appended = self.shared.extend(entries)?;
        let flushed = callback;
        self.enqueue(Operation::Append { appended, flushed }).await?;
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
        let link = match last_log_id {
            Some(last) => Some(self.shared.link_at(last.index)?),
            None => None,
        };
        {
            let mut tail = self.shared.tail.lock();
            while let Some(back) = tail.cached.back().filter(|back| back.stored.entry.log_id.index >= from) {
                tail.cached_bytes -= back.bytes;
                tail.cached.pop_back();
            }
            tail.sizes.truncate(from);
            tail.last = link.map(|(id, _)| id);
            if tail.last.is_none() {
                tail.first = 0;
            }
            tail.last_crc = link.map_or(0, |(_, crc)| crc);
        }
        // Durable before openraft goes on to install a snapshot that contradicts the truncated entries: a crash between the
        // two must not bring them back.
        let (durable, wait) = oneshot::channel();
        self.enqueue(Operation::TruncateFrom { from, durable }).await?;
        wait.await.map_err(io::Error::other)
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
            while let Some(front) = tail
                .cached
                .front()
                .filter(|front| front.stored.entry.log_id.index <= log_id.index)
            {
                tail.cached_bytes -= front.bytes;
                tail.cached.pop_front();
            }
            from
        };
        self.enqueue(Operation::Purge {
            from,
            upto: log_id.index,
            value: codec::encode_log_id(Some(&log_id)),
        })
        .await
    }
}

#[cfg(test)]
#[path = "log_store_tests.rs"]
mod tests;
