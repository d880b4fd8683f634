//! Reads a log on disk up to its last entry and finds every gap and every damaged entry. Tools read the whole log. A
//! master that starts reads only the part that it may need itself.

use std::path::Path;

use rocksdb::{DB, IteratorMode, ReadOptions};

use crate::log::chain::{Chain, LogError};
use crate::log::codec;
use crate::log::keys::{self, Row};
use crate::log::migrate::journal::Journal;
use crate::log::tail::Tail;
use crate::log::wal;
use crate::types::Entry;

/// A log that is open only for reading.
#[derive(Debug)]
pub(crate) struct ReadOnlyLog {
    db: DB,
    /// The rows that only the journal of release 0.2.0 has.
    journalled: Vec<Row>,
}

impl ReadOnlyLog {
    /// Opens the log in `path` without changing it.
    ///
    /// # Errors
    /// [`LogError`] if its database or its journal cannot be used.
    pub(crate) fn open(path: &Path) -> Result<Self, LogError> {
        let journal = Journal::read(path);
        let db = wal::open_read_only(path)?;
        Ok(Self {
            journalled: journal.rows_after(&db)?.unwrap_or_default(),
            db,
        })
    }

    /// Reads and verifies this log, including its journal. See [`scan`] for the arguments and errors.
    pub(crate) fn scan(&self, from: u64, each: &mut dyn FnMut(&Entry)) -> Result<Tail, LogError> {
        scan(&self.db, &self.journalled, from, each)
    }
}

/// Reads and verifies the log that consists of `db` and the `journalled` rows, and calls `each` for every entry. Begins at the index
/// `from` if the log has that entry, and else at its first one. Returns what is needed to continue the log.
///
/// # Errors
/// [`LogError`] if the log is damaged or has a gap.
pub(crate) fn scan(db: &DB, journalled: &[Row], from: u64, each: &mut dyn FnMut(&Entry)) -> Result<Tail, LogError> {
    let path = db.path();
    let value = |key: &[u8]| match journalled.iter().rfind(|(other, _)| other == key) {
        Some((_, value)) => Ok(Some(value.clone())),
        None => db.get(key).map_err(LogError::database(path)),
    };
    let damaged = |place: &str| {
        let place = place.to_owned();
        move |source| LogError::Damaged {
            path: path.to_owned(),
            place,
            source,
        }
    };
    let mut tail = Tail::default();
    if let Some(bytes) = value(&keys::VOTE)? {
        tail.vote = Some(codec::decode_vote(&bytes).map_err(damaged("the vote"))?);
    }
    if let Some(bytes) = value(&keys::COMMITTED)? {
        tail.committed = codec::decode_log_id(&bytes).map_err(damaged("the committed log id"))?;
    }
    if let Some(bytes) = value(&keys::PURGED)? {
        tail.purged = codec::decode_log_id(&bytes).map_err(damaged("the purged log id"))?;
    }
    tail.last = tail.purged;
    tail.first = tail.purged.map_or(0, |purged| purged.index + 1);
    let skips = from > tail.first && value(&keys::entry(from))?.is_some();
    tail.unverified_below = skips.then_some(from);
    let mut chain = Chain::starting_at(path, if skips { from } else { tail.first }, tail.purged);
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_iterate_upper_bound(keys::entry_end());
    let from = keys::entry(if skips { from } else { 0 });
    let stored = db.iterator_opt(IteratorMode::From(&from, rocksdb::Direction::Forward), options);
    let later = journalled.iter().filter(|(key, _)| key[..] >= from[..]);
    for row in stored.chain(later.map(|(key, value)| Ok((key[..].into(), value[..].into())))) {
        let (key, bytes) = row.map_err(LogError::database(path))?;
        let size = bytes.len() as u64;
        let stored = chain.next(&key, bytes.into())?;
        tail.sizes.append(stored.entry.log_id.index, size);
        tail.last = Some(stored.entry.log_id);
        tail.last_crc = stored.crc;
        each(&stored.entry);
    }
    Ok(tail)
}
