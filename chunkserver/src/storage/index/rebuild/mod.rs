//! Replaces a damaged index by a new one that has every row which can still be found.
//!
//! RocksDB cannot iterate past a damaged block, and its own repair discards the whole table. The rows therefore come from three
//! sources, of which each overrides the previous one:
//!
//! 1. The tables without damage. They need no MANIFEST, but a damaged table may have had newer rows.
//! 2. The entries that are still in the log. They name every small chunk, but some of their rows may be outdated.
//! 3. A lookup of each chunk in the damaged index. Its answer is always right, and it fails only if it needs a damaged block.
//!
//! An outdated row does no harm: the data must still match its checksums, and the masters compare the replica with their own rows.
//!
//! The work takes place in `rebuild/`. The damaged index stays untouched until the new one is complete and durable.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use gabion_protocol::ChunkId;
use rocksdb::WriteBatch;

use super::database::{self, DIR_NAME};
use super::record::{KeyKind, Place, Record, State, chunk_key, setting_key};
use super::rows::{Reach, Rows, position_key, rows_of_kind, without_log};
use crate::storage::chunks::data_dirs::for_each_file;
use crate::storage::disks::durable::sync_dir;
use crate::storage::error::{DiskError, index_error};
use crate::storage::log::{Log, Position};
use crate::storage::start::parallel::ProgressCounter;

/// The working directory, in the disk's directory.
const WORK: &str = "rebuild";
/// The name that the damaged index gets in the working directory when it is replaced.
const REPLACED: &str = "replaced";

/// Rebuilds the index of the disk in `dir`, which must not be open.
///
/// # Errors
/// [`DiskError`] if the disk fails or is full. The damaged index then stays in place.
pub(in crate::storage) fn rebuild(dir: &Path, pulse: &ProgressCounter) -> Result<(), DiskError> {
    tracing::warn!(dir = %dir.display(), "rebuilding a damaged index");
    finish(dir)?;
    let work = dir.join(WORK);
    let built = build(dir, &work, pulse).and_then(|()| {
        sync_dir(&work)?;
        sync_dir(dir)?;
        rename(&dir.join(DIR_NAME), &work.join(REPLACED), [&work, dir])
    });
    let finished = finish(dir);
    built.and(finished)?;
    tracing::warn!(dir = %dir.display(), "rebuilt the index; any replicas that it has lost will be repaired");
    Ok(())
}

/// Completes a rebuild that has already moved the damaged index away, and removes the working directory of any rebuild.
pub(in crate::storage) fn finish(dir: &Path) -> Result<(), DiskError> {
    let (work, index) = (dir.join(WORK), dir.join(DIR_NAME));
    let exists = |path: &Path| path.try_exists().map_err(|e| DiskError::io("stat", path, e));
    if !exists(&work)? {
        return Ok(());
    }
    if exists(&work.join(REPLACED))? && !exists(&index)? {
        rename(&work.join(DIR_NAME), &index, [&work, dir])?;
    }
    fs::remove_dir_all(&work).map_err(|e| DiskError::io("remove", &work, e))?;
    sync_dir(dir)
}

fn rename(from: &Path, to: &Path, parents: [&Path; 2]) -> Result<(), DiskError> {
    fs::rename(from, to).map_err(|e| DiskError::io("rename", from, e))?;
    parents.into_iter().try_for_each(sync_dir)
}

/// Builds the new index in `work`.
fn build(dir: &Path, work: &Path, pulse: &ProgressCounter) -> Result<(), DiskError> {
    let log = Log::open(dir)?;
    let (tables, has_all_tables) = database::open_intact_tables(dir, &work.join("tables"))?;
    let damaged = match database::open_despite_damage(dir) {
        Err(DiskError::IndexDamaged { .. }) => None,
        opened => Some(Rows::new(dir, opened?, true)),
    };
    let mut files = BTreeSet::new();
    for_each_file(dir, |chunk, _| {
        pulse.tick();
        files.extend(chunk);
        Ok(())
    })?;
    let new = Rows::new(dir, database::open_db(work, true)?, false);
    let builder = Builder {
        dir,
        damaged,
        new,
        files,
        pulse,
    };
    builder.copy(&Rows::new(dir, tables, true))?;
    // If only the MANIFEST is damaged, the tables are complete, and the log would only add outdated rows.
    if builder.damaged.is_some() || !has_all_tables || builder.new.position()?.is_none() {
        builder.copy_log(&log)?;
    }
    builder.confirm_all()?;
    if builder.new.position()?.is_none() {
        // The log has no entry either, so nothing was ever stored here.
        builder.set(&position_key(), Some(&log.begin()?.encode()))?;
    }
    builder.new.db().flush().map_err(|e| index_error(dir, e.into_string()))
}

struct Builder<'a> {
    dir: &'a Path,
    /// The damaged index, if RocksDB can open it.
    damaged: Option<Rows>,
    new: Rows,
    /// The chunks that have a file.
    files: BTreeSet<ChunkId>,
    pulse: &'a ProgressCounter,
}

impl Builder<'_> {
    fn set(&self, key: &[u8], row: Option<&[u8]>) -> Result<(), DiskError> {
        self.pulse.tick();
        let written = match row {
            Some(row) => self.new.db().put_opt(key, row, &without_log()),
            None => self.new.db().delete_opt(key, &without_log()),
        };
        written.map_err(|e| index_error(self.dir, e.into_string()))
    }

    /// Copies all rows of `tables` except the summaries, which the new index derives again.
    fn copy(&self, tables: &Rows) -> Result<(), DiskError> {
        let ((first, _), (end, _)) = (KeyKind::Setting.range(), KeyKind::Summary.range());
        let mut copied = Ok(());
        tables.scan(&first, &end, Reach::Long, |key, row| {
            copied = self.set(key, Some(row));
            copied.is_ok()
        })?;
        copied?;
        self.set(&setting_key("summaries"), None)
    }

    /// Copies the rows of all entries of `log`. The position of the new index becomes the first entry after the last retired
    /// segment, because a replay from there gives the right result whatever the true position was.
    fn copy_log(&self, log: &Log) -> Result<(), DiskError> {
        let (mut start, mut previous) = (None, None::<Position>);
        for segment in log.held(u32::MAX) {
            log.rows_in(segment.segment, |at, entry| {
                // After a damaged header, the search for the next entry passes over users' data.
                if previous.is_some_and(|previous| previous.log != at.log) {
                    return Ok(());
                }
                if previous
                    .replace(at)
                    .is_none_or(|previous| previous.segment + 1 < at.segment)
                {
                    start = Some(at);
                }
                self.copy_entry(&WriteBatch::from_data(entry))
            })?;
        }
        start.map_or(Ok(()), |start| self.set(&position_key(), Some(&start.encode())))
    }

    fn copy_entry(&self, entry: &WriteBatch) -> Result<(), DiskError> {
        let mut rows = Vec::new();
        for kind in [KeyKind::Record, KeyKind::Spot] {
            rows_of_kind(entry, kind, |chunk, row| {
                rows.push((chunk_key(kind, chunk), row.map(<[u8]>::to_vec)))
            });
        }
        let is_open = |row: &[u8]| Record::decode(row).is_ok_and(|record| record.state == State::Open);
        for (key, row) in rows {
            // The entry that has sealed this chunk may be in a retired segment.
            if !row.as_deref().is_some_and(is_open) || self.new.read_uncached(&key)?.is_none() {
                self.set(&key, row.as_deref())?;
            }
        }
        Ok(())
    }

    /// Returns the row from the damaged index if that can be read, and otherwise the one that was copied.
    fn best(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        match self.damaged.as_ref().map(|damaged| damaged.read_uncached(key)) {
            None | Some(Err(DiskError::IndexDamaged { .. })) => self.new.read_uncached(key),
            Some(row) => row,
        }
    }

    fn confirm_all(&self) -> Result<(), DiskError> {
        for key in [position_key(), setting_key("epoch"), setting_key("scrub")] {
            self.set(&key, self.best(&key)?.as_deref())?;
        }
        for kind in [KeyKind::Record, KeyKind::Spot] {
            self.new
                .scan_chunks(kind, None, |chunk, _| self.confirm(chunk).map(|()| true))?;
        }
        self.files.iter().try_for_each(|chunk| self.confirm(*chunk))
    }

    /// Gives `chunk` its best rows, or removes them if they do not lead to any data.
    fn confirm(&self, chunk: ChunkId) -> Result<(), DiskError> {
        let [record_key, spot_key] = [KeyKind::Record, KeyKind::Spot].map(|kind| chunk_key(kind, chunk));
        let (record, spot) = (self.best(&record_key)?, self.best(&spot_key)?);
        let place = match record.as_deref().map(|row| Record::read(self.dir, chunk, row)) {
            None | Some(Err(DiskError::IndexDamaged { .. })) => None,
            Some(record) => Some(record?.place),
        };
        let (record, spot) = match place {
            Some(Place::Blob) if spot.is_some() => (record, spot),
            Some(Place::File) if self.files.contains(&chunk) => (record, None),
            _ => (None, None),
        };
        self.set(&record_key, record.as_deref())?;
        self.set(&spot_key, spot.as_deref())
    }
}

#[cfg(test)]
mod tests;
