//! Reads the journal that release 0.2.0 kept in front of the log's database **[format]**. No later release writes one.
//!
//! If the database has the key [`keys::JOURNAL`], the log consists of the database and the records after the number in that key. Without
//! the key, the file is ignored.
//!
//! The file is a ring of [`SLOTS`] slots. Record number `n` fills slot `n % SLOTS`, which consists of eight sectors:
//!
//! ```text
//! sector: record number u64 | 500 bytes of the record | CRC-32 of the bytes before, u32      (big-endian)
//! record: its rows, encoded by postcard and padded with zeros
//! ```
//!
//! A disk writes each sector completely or not at all. If a power cut has interrupted a write, its slot therefore still has an intact
//! sector of an older record. That distinguishes an unfinished write, which was never acknowledged, from damage.

#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind};
use std::path::Path;

use rocksdb::DB;

use crate::log::chain::LogError;
use crate::log::keys::{self, Row};
use crate::log::wal::stamp::{Stamp, new_batch};
use crate::log::wal::write_synced;
use crate::space::Space;

/// The name of the file in the log's directory.
const FILE_NAME: &str = "journal";
const SLOTS: u64 = 256;
const SLOT_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;
const FILE_BYTES: usize = SLOTS as usize * SLOT_BYTES;

/// The content of a journal's file. A missing file is an error only if the database relies on it.
pub(in crate::log) struct Journal(io::Result<Vec<u8>>);

impl Journal {
    /// Reads the journal of the log in `dir`. If a master may be running, call this before opening the database, because the master
    /// discards records as soon as the database has them.
    pub(in crate::log) fn read(dir: &Path) -> Self {
        Self(std::fs::read(dir.join(FILE_NAME)))
    }

    /// Returns the rows that `db` lacks, oldest first, or `None` if `db` has no journal.
    ///
    /// # Errors
    /// [`LogError`] if the database relies on a journal that is missing, unreadable or damaged.
    pub(in crate::log) fn rows_after(self, db: &DB) -> Result<Option<Vec<Row>>, LogError> {
        let Some(stored) = db.get(keys::JOURNAL).map_err(LogError::database(db.path()))? else {
            return Ok(None);
        };
        let rows = self.0.and_then(|file| {
            let stored = stored.try_into().map(u64::from_be_bytes);
            let stored = stored.map_err(|_| "its position in the database is invalid".to_owned());
            let rows = stored.and_then(|stored| decode(&file, stored));
            rows.map_err(|why| io::Error::new(ErrorKind::InvalidData, why))
        });
        let path = db.path().join(FILE_NAME);
        rows.map(Some).map_err(|source| LogError::Journal { path, source })
    }
}

/// Moves the journal of `db`, if there is one, into the database. One atomic write stores the rows and deletes the journal's key, so
/// the import can be interrupted at any point.
///
/// # Errors
/// As [`Journal::rows_after`], or if the database cannot be written.
pub(in crate::log) fn import(db: &DB, stamp: Option<Stamp>, space: Option<&Space>) -> Result<(), LogError> {
    if let Some(rows) = Journal::read(db.path()).rows_after(db)? {
        let mut batch = new_batch(db, stamp);
        rows.iter().for_each(|(key, value)| batch.put(key, value));
        batch.delete(keys::JOURNAL);
        write_synced(db, &batch, space).map_err(LogError::database(db.path()))?;
    }
    // A file that is left behind is ignored.
    let _ = std::fs::remove_file(db.path().join(FILE_NAME));
    Ok(())
}

/// Returns the rows of the records in `file` that follow the number `after`.
///
/// # Errors
/// A description of the damage, if it may affect a record that was acknowledged.
fn decode(file: &[u8], after: u64) -> Result<Vec<Row>, String> {
    if file.len() != FILE_BYTES {
        return Err(format!("it has {} bytes instead of {FILE_BYTES}", file.len()));
    }
    let (mut rows, mut end) = (Vec::new(), after + 1);
    loop {
        let slot = Vec::from_iter(sectors(&file[offset(end)..][..SLOT_BYTES]));
        if slot.iter().flatten().any(|(number, _)| *number < end) {
            break;
        }
        let pieces = slot
            .into_iter()
            .map(|sector| Some(sector.filter(|(number, _)| *number == end)?.1));
        let record = pieces.collect::<Option<Vec<_>>>().map(|pieces| pieces.concat());
        let decoded = record.and_then(|record| postcard::from_bytes::<Vec<Row>>(&record).ok());
        rows.extend(decoded.ok_or_else(|| format!("record {end} is damaged"))?);
        end += 1;
    }
    match sectors(file).flatten().find(|(number, _)| *number > end) {
        Some((later, _)) => Err(format!("record {end} is missing, although record {later} exists")),
        None => Ok(rows),
    }
}

/// Returns where the record `number` begins in the file.
fn offset(number: u64) -> usize {
    (number % SLOTS) as usize * SLOT_BYTES
}

/// Returns the record number and the piece of each sector, or `None` for a sector that is damaged.
fn sectors(bytes: &[u8]) -> impl Iterator<Item = Option<(u64, &[u8])>> {
    bytes.as_chunks::<SECTOR_BYTES>().0.iter().map(|sector| {
        let (checked, crc) = sector.split_last_chunk()?;
        let (number, piece) = checked.split_first_chunk()?;
        (crc32fast::hash(checked) == u32::from_be_bytes(*crc)).then_some((u64::from_be_bytes(*number), piece))
    })
}
