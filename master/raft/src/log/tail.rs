//! The tail of the Raft log in memory, and the reads that combine it with the database.
//!
//! `append` returns as soon as the entries can be read. Until the writer has stored them, they are read from a cache of the
//! log's tail. The cache drops an entry only after the database has it, and otherwise keeps entries up to its limit in bytes,
//! so that replication and the state machine rarely read from disk.
//!
//! Invariants: indexes are consecutive from the purged one on, which is checked on append, after a start and on every
//! read; an entry below the cache is in the database. A gap or a damaged entry is an error, never a shorter log.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::EntryPayload;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use rocksdb::{IteratorMode, ReadOptions};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::log::chain::{Chain, LogError};
use crate::log::codec::{self, StoredEntry};
use crate::log::database::Database;
use crate::log::keys;
use crate::log::sizes::LogSizes;
use crate::log::wal::stamp::new_batch;
use crate::log::writer::{Operation, WriterStats};
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// The state of the log that is known without reading the database.
#[derive(Default)]
pub(crate) struct Tail {
    pub(crate) vote: Option<Vote>,
    /// When the vote became durable, unless that was before the log was opened.
    pub(crate) voted_at: Option<Instant>,
    pub(crate) committed: Option<LogId>,
    /// Whether `committed` has changed since it was last handed to the writer.
    pub(crate) committed_is_new: bool,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    /// Index of the first entry in the log, or of the first that an empty log would hold.
    pub(crate) first: u64,
    /// The CRC of the last entry, 0 if the log holds none.
    pub(crate) last_crc: u32,
    /// Number of appends so far.
    appends: u64,
    /// The newest entries, consecutive, up to the last one.
    pub(crate) cached: VecDeque<Cached>,
    pub(crate) cached_bytes: usize,
    /// Sizes of all verified entries, as they are stored.
    pub(crate) sizes: LogSizes,
    /// The index below which entries were not read since the log was opened, if there were any.
    pub(crate) unverified_below: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Cached {
    pub(crate) stored: StoredEntry,
    pub(crate) bytes: usize,
    /// Number of the append that brought the entry: once the writer has finished that one, the database has the entry.
    pub(crate) append: u64,
}

impl Tail {
    pub(crate) fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// Returns the encoded committed log id if it has changed since the last call.
    pub(crate) fn new_committed(&mut self) -> Option<Vec<u8>> {
        std::mem::take(&mut self.committed_is_new).then(|| codec::encode_log_id(self.committed.as_ref()))
    }

    /// Drops the cached entries that are no longer between `first` and `last`.
    pub(crate) fn trim_cache(&mut self) {
        let kept = self.first..self.next_index();
        self.cached
            .retain(|cached| kept.contains(&cached.stored.entry.log_id.index));
        self.cached_bytes = self.cached.iter().map(|cached| cached.bytes).sum();
    }

    /// Returns the index of the first cached entry; those below it are only in the database.
    fn cache_start(&self) -> u64 {
        let start = self.next_index() - self.cached.len() as u64;
        debug_assert!(
            self.cached
                .front()
                .is_none_or(|front| front.stored.entry.log_id.index == start),
            "the cached entries are not the end of the log"
        );
        start
    }
}

/// What the log store, its readers and its writer thread share.
pub(crate) struct Shared {
    pub(crate) database: Database,
    pub(crate) tail: Mutex<Tail>,
    pub(crate) stats: Arc<WriterStats>,
    pub(crate) cache_bytes_max: usize,
    /// Index of the last entry as of the latest append.
    pub(crate) readable: watch::Sender<u64>,
    /// Whether a read has found the log damaged.
    pub(crate) is_damaged: AtomicBool,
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
    pub(crate) fn read(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        self.read_verified(start, end, bytes_max).inspect_err(|error| {
            self.is_damaged.fetch_or(error.is_damage(), Ordering::Relaxed);
        })
    }

    fn read_verified(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        let hole = LogError::hole(self.database.db.path());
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
            let below = (start < cache_start).then(|| (start, end.min(cache_start), self.database.db.snapshot()));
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
            (below, cached, Chain::starting_at(self.database.db.path(), start, None))
        };
        if let Some((from, to, snapshot)) = below {
            let mut options = ReadOptions::default();
            // Entries are read once, and would push rows of the state out of the cache.
            options.fill_cache(false);
            options.set_iterate_upper_bound(keys::entry(to));
            let first = keys::entry(from);
            for row in snapshot.iterator_opt(IteratorMode::From(&first, rocksdb::Direction::Forward), options) {
                let (key, value) = row.map_err(LogError::database(self.database.db.path()))?;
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
    pub(crate) fn store_committed(&self) {
        let Some(value) = self.tail.lock().new_committed() else {
            return;
        };
        let mut batch = new_batch(&self.database.db, self.database.stamp);
        batch.put(keys::COMMITTED, value);
        if let Err(error) = self.database.db.write(batch) {
            tracing::warn!(%error, path = %self.database.db.path().display(), "cannot save the position of the last committed raft \
                 log entry");
        }
    }

    /// Adds new entries to the tail, and returns the operation that stores them and then calls `flushed`.
    ///
    /// # Panics
    /// If the entries do not follow the last one: a hole in the log is the one thing Raft cannot survive.
    pub(crate) fn extend(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        flushed: IOFlushed<TypeConfig>,
    ) -> io::Result<Operation> {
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
            rows.push((keys::entry(id.index).to_vec(), bytes));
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
        // The committed log id travels with the entries. A write of its own would cost every command a thread switch.
        rows.extend(tail.new_committed().map(|value| (keys::COMMITTED.to_vec(), value)));
        let (stats, last_index) = (Arc::clone(&self.stats), tail.last.map_or(0, |last| last.index));
        Ok(Operation {
            rows,
            removed: None,
            on_durable: Box::new(move || {
                stats.durable_index.store(last_index, Ordering::Relaxed);
                // Release order: a thread that reads the number also finds the entries in the database.
                let previous = stats.written_append.swap(append, Ordering::Release);
                debug_assert!(
                    previous < append,
                    "append {append} became durable after append {previous}"
                );
                flushed.io_completed(Ok(()));
            }),
        })
    }

    /// Drops the oldest cached entries while the cache is over its limit, but only those that the database has.
    fn shrink(&self, tail: &mut Tail) {
        let written = self.stats.written_append.load(Ordering::Acquire);
        while tail.cached_bytes > self.cache_bytes_max
            && let Some(front) = tail.cached.front().filter(|front| front.append <= written)
        {
            tail.cached_bytes -= front.bytes;
            tail.cached.pop_front();
        }
    }

    /// Returns the log id and the CRC of the entry at `index`; the CRC is 0 for the purged entry.
    pub(crate) fn link_at(&self, index: u64) -> Result<(LogId, u32), LogError> {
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
        let key = keys::entry(index);
        let bytes = self.database.db.get(key);
        let bytes = bytes.map_err(LogError::database(self.database.db.path()))?;
        let bytes =
            bytes.ok_or_else(|| LogError::hole(self.database.db.path())(format!("entry {index} is missing")))?;
        let stored = Chain::starting_at(self.database.db.path(), index, None).next(&key, bytes.into())?;
        Ok((stored.entry.log_id, stored.crc))
    }
}
