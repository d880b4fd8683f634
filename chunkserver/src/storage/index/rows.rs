//! The rows of an index: those in RocksDB, overlaid with those of the log that could not be written to it yet.
//!
//! There is an overlay only while RocksDB is open read-only: on a disk without space for new tables, and during the inspection of
//! a stopped server's directory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use gabion_protocol::ChunkId;
use parking_lot::Mutex;
use rocksdb::{DB, IteratorMode, ReadOptions, WriteBatch, WriteBatchIterator, WriteOptions};

use super::database::Database;
use super::record::{KeyKind, chunk_key, chunk_of, setting_key};
use super::summary::Coverage;
use crate::storage::error::{DiskError, index_error};
use crate::storage::log::{BlobLocation, Position};

/// Bytes of a table that a long scan reads at once. The record of a large chunk fills a block, and a system call for each would
/// make a start much slower.
const READAHEAD_BYTES: usize = 256 << 10;

/// How far a scan is expected to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Short,
    Long,
}

/// The rows as readers see them.
pub(in crate::storage) struct Rows {
    db: Database,
    /// The disk's directory, for errors.
    dir: PathBuf,
    to_read: bool,
    /// The overlay by key; `None` for a row that was deleted.
    newer: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Which records have summaries. The overlay has none, so it stays off while RocksDB is read-only.
    summaries: Mutex<Coverage>,
}

/// Returns the key of the log position up to which rows are in RocksDB.
pub(super) fn position_key() -> Vec<u8> {
    setting_key("log")
}

/// Returns the options of all writes: without RocksDB's own log, because the disk has one.
pub(super) fn without_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

impl Rows {
    /// Returns the rows of `db`, the index of the disk in `disk_dir`; `to_read` says that it is open read-only.
    pub(in crate::storage) fn new(disk_dir: &Path, db: Database, to_read: bool) -> Self {
        Self {
            db,
            dir: disk_dir.to_owned(),
            to_read,
            newer: BTreeMap::new(),
            summaries: Mutex::new(Coverage::Off),
        }
    }

    fn failed(&self, why: impl ToString) -> DiskError {
        index_error(&self.dir, why.to_string())
    }

    /// Returns whether RocksDB is open read-only.
    pub(super) fn is_to_read(&self) -> bool {
        self.to_read
    }

    pub(super) fn db(&self) -> &DB {
        &self.db
    }

    /// Returns the log position after the last row that RocksDB has; `None` in an index that never had a log.
    pub(in crate::storage) fn position(&self) -> Result<Option<Position>, DiskError> {
        let bad = || self.failed("cannot decode the index's log position");
        let row = self.read_uncached(&position_key())?;
        row.map(|row| Position::decode(&row).ok_or_else(bad)).transpose()
    }

    /// Continues to keep summaries if they are complete up to `at`, the [position](Self::position) of these rows.
    pub(super) fn resume_summaries(&self, at: Position) -> Result<(), DiskError> {
        *self.summaries.lock() = Coverage::stored(self, at)?;
        Ok(())
    }

    pub(super) fn has_all_summaries(&self) -> bool {
        *self.summaries.lock() == Coverage::Complete
    }

    /// Reads a row that no reader will ask for, without adding it to the cache.
    pub(super) fn read_uncached(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        self.get(key, &options).map_err(|e| self.failed(e))
    }

    /// Writes rows to RocksDB that are in the log already, together with `after`, the log position after them: its tables will
    /// have both or neither.
    pub(in crate::storage) fn write(&self, mut batch: WriteBatch, after: Position) -> Result<(), String> {
        let mut summaries = self.summaries.lock();
        let coverage = summaries.extend(self, &mut batch, after);
        batch.put(position_key(), after.encode());
        let written = self.db.write_opt(batch, &without_log());
        written.map_err(rocksdb::Error::into_string)?;
        *summaries = coverage;
        Ok(())
    }

    /// Adds the rows of a log entry to the overlay.
    pub(super) fn overlay_entry(&mut self, entry: &[u8]) {
        let lay = |key: &[u8], row: Option<&[u8]>| {
            self.newer.insert(key.to_vec(), row.map(<[u8]>::to_vec));
        };
        WriteBatch::from_data(entry).iterate(&mut Each(lay));
    }

    pub(in crate::storage) fn get(&self, key: &[u8], options: &ReadOptions) -> Result<Option<Vec<u8>>, rocksdb::Error> {
        match self.newer.get(key) {
            Some(row) => Ok(row.clone()),
            None => self.db.get_opt(key, options),
        }
    }

    /// Calls `see` with each row from `from` on and before `until`, in key order, until it returns false.
    pub(super) fn scan(
        &self,
        from: &[u8],
        until: &[u8],
        reach: Reach,
        mut see: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), DiskError> {
        let mut newer = self
            .newer
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(until)))
            .peekable();
        let mut options = reading(from, until);
        if reach == Reach::Long {
            options.set_readahead_size(READAHEAD_BYTES);
        }
        let mut rows = self.db.raw_iterator_opt(options);
        rows.seek_to_first();
        while let Some((key, value)) = rows.item() {
            while let Some((first, row)) = newer.next_if(|(first, _)| first.as_slice() < key) {
                if row.as_ref().is_some_and(|row| !see(first, row)) {
                    return Ok(());
                }
            }
            let replaced = newer.next_if(|(first, _)| first.as_slice() == key);
            let row = replaced.map_or(Some(value), |(_, row)| row.as_deref());
            if row.is_some_and(|row| !see(key, row)) {
                return Ok(());
            }
            rows.next();
        }
        rows.status().map_err(|e| self.failed(e))?;
        for (key, row) in newer {
            if row.as_ref().is_some_and(|row| !see(key, row)) {
                break;
            }
        }
        Ok(())
    }

    /// Returns where the log has the bytes of `chunk`; `None` if they are not in the log.
    pub(in crate::storage) fn spot(&self, chunk: ChunkId) -> Result<Option<BlobLocation>, DiskError> {
        let row = self.get(&chunk_key(KeyKind::Spot, chunk), &ReadOptions::default());
        let decode = |row: Vec<u8>| BlobLocation::decode(&row).ok_or_else(|| self.bad_spot(chunk));
        row.map_err(|e| self.failed(e))?.map(decode).transpose()
    }

    /// Returns the highest chunk id that has a record. It may be one that only the overlay has as deleted.
    pub(in crate::storage) fn last_chunk(&self) -> Result<Option<ChunkId>, DiskError> {
        let (first, end) = KeyKind::Record.range();
        self.last(&first, &end)?.map(|key| self.chunk_in(&key)).transpose()
    }

    fn bad_spot(&self, chunk: ChunkId) -> DiskError {
        self.failed(format!("cannot decode the log position of chunk {chunk}"))
    }

    /// Returns whether the bytes of `chunk` are those at `spot`.
    pub(super) fn is_at(&self, chunk: ChunkId, spot: BlobLocation) -> Result<bool, DiskError> {
        let row = self.read_uncached(&chunk_key(KeyKind::Spot, chunk))?;
        Ok(row.is_some_and(|row| row == spot.encode()))
    }

    /// Calls `see` with the location of each small chunk's bytes in the log.
    pub(in crate::storage) fn spots(&self, mut see: impl FnMut(BlobLocation)) -> Result<(), DiskError> {
        self.scan_chunks(KeyKind::Spot, None, |chunk, row| {
            see(BlobLocation::decode(row).ok_or_else(|| self.bad_spot(chunk))?);
            Ok(true)
        })
    }

    /// Calls `see` with each row of this `kind` from the chunk `from` on, or from the first, until it returns false or fails.
    pub(super) fn scan_chunks(
        &self,
        kind: KeyKind,
        from: Option<ChunkId>,
        mut see: impl FnMut(ChunkId, &[u8]) -> Result<bool, DiskError>,
    ) -> Result<(), DiskError> {
        let ((first, end), mut outcome) = (kind.range(), Ok(true));
        let (from, reach) = match from {
            Some(chunk) => (chunk_key(kind, chunk).to_vec(), Reach::Short),
            None => (first.to_vec(), Reach::Long),
        };
        self.scan(&from, &end, reach, |key, row| {
            outcome = self.chunk_in(key).and_then(|chunk| see(chunk, row));
            matches!(outcome, Ok(true))
        })?;
        outcome.map(drop)
    }

    fn chunk_in(&self, key: &[u8]) -> Result<ChunkId, DiskError> {
        chunk_of(key).ok_or_else(|| self.failed("the index contains a key that is not a valid chunk ID"))
    }

    /// Returns the last key from `from` on and before `until`. It may be one that only the overlay has as deleted.
    pub(in crate::storage) fn last(&self, from: &[u8], until: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        let newer = self
            .newer
            .range::<[u8], _>((Bound::Included(from), Bound::Excluded(until)));
        let newer = newer.last().map(|(key, _)| key.clone());
        let last = self.db.iterator_opt(IteratorMode::End, reading(from, until)).next();
        let last = last.transpose().map_err(|e| self.failed(e))?;
        Ok(newer.max(last.map(|(key, _)| key.into_vec())))
    }
}

fn reading(from: &[u8], until: &[u8]) -> ReadOptions {
    let mut reading = ReadOptions::default();
    // A whole scan would evict what readers use; and the scrub must not get from memory what it checks on the disk.
    reading.fill_cache(false);
    reading.set_iterate_lower_bound(from);
    reading.set_iterate_upper_bound(until);
    reading
}

/// Returns the chunks whose bytes were written to the log with this entry, and their locations.
pub(super) fn blob_locations_in(entry: &[u8]) -> Vec<(ChunkId, BlobLocation)> {
    let mut spots = Vec::new();
    rows_of_kind(&WriteBatch::from_data(entry), KeyKind::Spot, |chunk, row| {
        spots.extend(row.and_then(BlobLocation::decode).map(|spot| (chunk, spot)));
    });
    spots
}

/// Calls `see` with each row of this `kind` in `batch`, and its chunk; `None` for a row that is deleted.
pub(super) fn rows_of_kind(batch: &WriteBatch, kind: KeyKind, mut see: impl FnMut(ChunkId, Option<&[u8]>)) {
    let see = |key: &[u8], row: Option<&[u8]>| {
        if let Some(chunk) = chunk_of(key).filter(|_| key.first() == Some(&(kind as u8))) {
            see(chunk, row);
        }
    };
    batch.iterate(&mut Each(see));
}

/// Calls a function with each row of a batch; `None` for one that is deleted.
struct Each<F>(F);

impl<F: FnMut(&[u8], Option<&[u8]>)> WriteBatchIterator for Each<F> {
    fn put(&mut self, key: &[u8], value: &[u8]) {
        (self.0)(key, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        (self.0)(key, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::index::database::{open_db, open_db_to_read};

    #[test]
    fn rows_of_the_log_hide_those_in_rocksdb() {
        let dir = tempfile::tempdir().unwrap();
        let db = open_db(dir.path(), true).unwrap();
        for key in ["b", "d", "f"] {
            db.put(key, "old").unwrap();
        }
        db.flush().unwrap();
        drop(db);
        let mut rows = Rows::new(dir.path(), open_db_to_read(dir.path()).unwrap(), true);
        let mut batch = WriteBatch::default();
        batch.delete("b");
        batch.put("d", "new");
        for key in ["a", "e", "g", "h"] {
            batch.put(key, "new");
        }
        batch.delete("h");
        rows.overlay_entry(batch.data());
        let get = |key: &str| rows.get(key.as_bytes(), &ReadOptions::default()).unwrap();
        assert_eq!([get("b"), get("h"), get("x")], [None, None, None]);
        assert_eq!([get("d"), get("f")], [Some(b"new".to_vec()), Some(b"old".to_vec())]);
        let scan = |from: &str, until: &str, most: usize| {
            let mut seen = Vec::new();
            let see = |key: &[u8], value: &[u8]| {
                seen.push(String::from_utf8([key, b"=", value].concat()).unwrap());
                seen.len() < most
            };
            rows.scan(from.as_bytes(), until.as_bytes(), Reach::Short, see).unwrap();
            seen.join(" ")
        };
        assert_eq!(scan("a", "z", 9), "a=new d=new e=new f=old g=new");
        assert_eq!(scan("b", "g", 9), "d=new e=new f=old");
        assert_eq!(scan("a", "z", 1), "a=new");
        assert_eq!(scan("a", "z", 4), "a=new d=new e=new f=old");
        let last = |until: &str| rows.last(b"a", until.as_bytes()).unwrap();
        assert_eq!([last("g"), last("a")], [Some(b"f".to_vec()), None]);
    }
}
