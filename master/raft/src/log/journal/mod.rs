//! Makes small appends durable faster than RocksDB can.
//!
//! RocksDB extends a file with each write, so each sync also has to update the file system's metadata. The journal is a small file that is
//! only overwritten. An append goes there first, and reaches the database together with many others.
//!
//! Invariants:
//! * The log is the database followed by the records after [`keys::JOURNAL`]. That key is written atomically with their rows.
//! * Every other write to the database includes all records, so the order of changes is kept.
//! * Every write to the database is synced before the next record is written. So no record overtakes it, or replaces rows that it could
//!   still lose.

mod format;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use rocksdb::{DB, WriteBatch};
use rustix::fs::OFlags;

use crate::log::chain::LogError;
use crate::log::keys;
use crate::space::is_full;
use crate::store::durable;
pub(super) use format::Row;
use format::{FILE_BYTES, Records, SLOT_BYTES, SLOTS};

/// The feature level from which masters use a journal. An older release would ignore it, and so forget entries.
pub const LEVEL_JOURNAL: u32 = 3;

/// The name of the file in the log's directory.
const FILE_NAME: &str = "journal";

/// What the file contained when it was read.
pub(super) struct Content(io::Result<Vec<u8>>);

impl Content {
    /// Reads the journal of the log in `dir`. If a master may be running, do this before opening the database: the master overwrites
    /// records as soon as the database has them.
    pub(super) fn read(dir: &Path) -> Self {
        let read = || {
            let (file, mut buffer) = (open(dir, false)?, Aligned::new(FILE_BYTES));
            file.read_exact_at(buffer.bytes(), 0)?;
            Ok(buffer.bytes().to_vec())
        };
        Self(read())
    }

    /// Returns the rows that `db` lacks, oldest first.
    ///
    /// # Errors
    /// [`LogError`] if the database relies on a journal that is missing, unreadable or damaged.
    pub(super) fn rows_after(self, db: &DB, dir: &Path) -> Result<Vec<Row>, LogError> {
        Ok(self.records_after(db, dir)?.map(|found| found.rows).unwrap_or_default())
    }

    /// Returns the records that `db` lacks, or `None` if it has never used a journal.
    fn records_after(self, db: &DB, dir: &Path) -> Result<Option<Records>, LogError> {
        let Some(stored) = db.get(keys::JOURNAL).map_err(LogError::database(dir))? else {
            return Ok(None);
        };
        let damaged = |why: String| failure(dir)(io::Error::new(ErrorKind::InvalidData, why));
        let stored = stored.try_into().map(u64::from_be_bytes);
        let stored = stored.map_err(|_| damaged("its position in the database is invalid".to_owned()))?;
        let file = self.0.map_err(failure(dir))?;
        format::decode(&file, stored).map(Some).map_err(damaged)
    }
}

/// The journal of a running master.
pub(super) struct Journal {
    file: File,
    slot: Aligned,
    /// The number of the last record that was written, or begun.
    last: u64,
    /// The number of the last record that the database has. If it is `None`, the database must be written before the next record.
    stored: Option<u64>,
    /// The rows that the database lacks.
    rows: Vec<Row>,
}

impl Journal {
    /// Creates an empty journal for the log in `dir`, which has never used one.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        if let Err(error) = durable::write_file(&path, &format::empty_file()) {
            // The disk may be full.
            let _ = std::fs::remove_file(durable::temporary_name(&path));
            return Err(io::Error::other(error));
        }
        Self::open(dir, 0, Vec::new())
    }

    /// Opens the journal of the log in `dir`, if `db` uses one. Its rows must be [handed over](Self::hand_over) before the log is read.
    ///
    /// # Errors
    /// As [`Content::rows_after`].
    pub(super) fn recover(db: &DB, dir: &Path) -> Result<Option<Self>, LogError> {
        let records = Content::read(dir).records_after(db, dir)?;
        // The number of a record that may have been begun is not used again, or the sectors of two records could pass for one.
        let opened = records.map(|Records { rows, end }| Self::open(dir, end, rows));
        opened.transpose().map_err(failure(dir))
    }

    fn open(dir: &Path, last: u64, rows: Vec<Row>) -> io::Result<Self> {
        Ok(Self {
            file: open(dir, true)?,
            slot: Aligned::new(SLOT_BYTES),
            last,
            stored: None,
            rows,
        })
    }

    /// Makes `rows` durable, and takes them. Returns `false` if there is no room, and they must be written to the database instead.
    ///
    /// # Errors
    /// If the disk fails. It is then unknown what the journal contains.
    pub(super) fn append(&mut self, rows: &mut Vec<Row>) -> io::Result<bool> {
        let has_free_slot = self.stored.is_some_and(|stored| self.last - stored < SLOTS);
        if !has_free_slot || !format::encode(self.last + 1, rows, self.slot.bytes()) {
            return Ok(false);
        }
        self.last += 1;
        let offset = format::offset(self.last) as u64;
        let written = self.file.write_all_at(self.slot.bytes(), offset);
        match written.and_then(|()| self.file.sync_data()) {
            Ok(()) => {
                self.rows.append(rows);
                Ok(true)
            }
            // A file system with copy-on-write needs space even to overwrite.
            Err(error) if is_full(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Moves all that the database lacks into `batch`. The caller must write and sync the batch before it appends again.
    pub(super) fn hand_over(&mut self, batch: &mut WriteBatch) {
        if self.stored.replace(self.last) == Some(self.last) {
            return;
        }
        self.rows.drain(..).for_each(|(key, value)| batch.put(key, value));
        batch.put(keys::JOURNAL, self.last.to_be_bytes());
    }
}

fn failure(dir: &Path) -> impl Fn(io::Error) -> LogError {
    move |source| LogError::Journal {
        path: dir.join(FILE_NAME),
        source,
    }
}

/// Opens the file with `O_DIRECT` where that works, because the page cache would only add work to each sync.
fn open(dir: &Path, is_for_writing: bool) -> io::Result<File> {
    let open_with = |flags: OFlags| {
        let mut options = File::options();
        options.read(true).write(is_for_writing);
        let file = options.custom_flags(flags.bits() as i32).open(dir.join(FILE_NAME))?;
        // A file system may accept the flag, and yet refuse transfers of this size.
        file.read_exact_at(Aligned::new(SLOT_BYTES).bytes(), SLOT_BYTES as u64)?;
        Ok::<_, io::Error>(file)
    };
    match open_with(OFlags::DIRECT) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => open_with(OFlags::empty()),
        opened => opened,
    }
}

/// Memory with the alignment that `O_DIRECT` requires.
struct Aligned(Vec<u8>);

impl Aligned {
    fn new(length: usize) -> Self {
        Self(vec![0; length + SLOT_BYTES])
    }

    fn bytes(&mut self) -> &mut [u8] {
        let (start, length) = (
            self.0.as_ptr().addr().wrapping_neg() % SLOT_BYTES,
            self.0.len() - SLOT_BYTES,
        );
        &mut self.0[start..][..length]
    }
}
