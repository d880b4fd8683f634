//! Makes it safe for RocksDB to recycle the files of its write-ahead log (WAL).
//!
//! A sync of a growing file also commits the file system's journal, whereas a sync of a reused file takes one flush. But a reused file
//! has stale bytes after its last record. RocksDB must therefore take any bad record for the end of the log, even if it is damage. It
//! also replays stale bytes that look like a record, and users can put such bytes into their commands.
//!
//! | module | subject |
//! |---|---|
//! | `stamp` | marks each write as ours, and records what was durable before it |
//! | `records` | reads a file as RocksDB will, to find records that it must not replay |
//! | `warm_up` | provides files to reuse from the start |

mod records;
pub(crate) mod stamp;
#[cfg(test)]
mod tests;
pub(super) mod warm_up;

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use gabion_protocol::{durable, record_files, wal_tail};
use rocksdb::properties::CURRENT_SUPER_VERSION_NUMBER;
use rocksdb::{DB, DBRecoveryMode, Options, WriteBatch, WriteOptions};

use self::records::Flaw;
use self::stamp::Stamp;
use crate::log::chain::LogError;
use crate::space::Space;

/// This file has a number. While it exists, a file of the WAL with that number or a higher one has a stamp **[format]**.
/// Only opening the database discards them all.
pub(crate) const FILLED: &str = "filled";

/// Opens the database in `dir`. It recycles its files if it has a [`Stamp`], with which every write must then begin.
///
/// # Errors
/// [`LogError`] if the database is damaged or cannot be opened.
pub(super) fn open(dir: &Path, options: &Options) -> Result<(DB, Option<Stamp>), LogError> {
    if files(dir).map_err(error(dir))?.is_empty() {
        record_files::check(dir).map_err(error(dir))?;
    } else {
        // This comes first, because opening for writing destroys the evidence.
        open_trimming_tail(dir, || open_read_only(dir))?;
    }
    let removed = durable::if_present(fs::remove_file(dir.join(FILLED))).map_err(error(dir))?;
    if removed.is_some() {
        durable::sync_dir(dir).map_err(error(dir))?;
    }
    let (stamp, mut options) = (Stamp::read(dir)?, options.clone());
    if stamp.is_some() {
        options.set_recycle_log_file_num(1);
        // In the stricter modes, RocksDB silently turns recycling off.
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    }
    Ok((DB::open(&options, dir).map_err(LogError::database(dir))?, stamp))
}

/// Opens the database in `dir` without changing it, and verifies that RocksDB has recovered neither too little nor too much.
///
/// # Errors
/// As [`open`].
pub(super) fn open_read_only(dir: &Path) -> Result<DB, LogError> {
    record_files::check(dir).map_err(error(dir))?;
    let stamp = Stamp::read(dir)?;
    // In files of the ordinary format, this mode detects damage itself.
    let (mut mode, mut durable) = (DBRecoveryMode::TolerateCorruptedTailRecords, 0);
    for (number, path) in files(dir).map_err(error(dir))? {
        let bytes = fs::read(&path).map_err(error(&path))?;
        durable = durable.max(stamp.map_or(0, |stamp| stamp.highest_in(&bytes)));
        if records::is_recyclable(&bytes) {
            mode = DBRecoveryMode::PointInTime;
            let stamp = stamp.ok_or_else(|| damaged(dir, format!("the file {} is missing", stamp::FILE_NAME)))?;
            match records::find_flaw(&bytes, number, stamp) {
                Some(Flaw::Gap(at)) => return Err(damaged(&path, format!("records are missing at byte {at}"))),
                Some(Flaw::StaleRecord(offset)) => return Err(LogError::StaleRecord { path, offset }),
                None => {}
            }
        }
    }
    let mut options = Options::default();
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(mode);
    // Without this, RocksDB dereferences a null pointer if the master was stopped between a change of files and its flush.
    options.set_track_and_verify_wals_in_manifest(true);
    let db = DB::open_for_read_only(&options, dir, false).map_err(LogError::database(dir))?;
    let recovered = db.latest_sequence_number();
    if recovered < durable {
        let why = format!("it is damaged after change {recovered}, although {durable} changes were synced");
        return Err(damaged(dir, why));
    }
    Ok(db)
}

/// Calls `open`. If that fails because of what a crash has left after the last record of the log in `dir`, removes that and calls it
/// again.
pub(crate) fn open_trimming_tail<T>(dir: &Path, open: impl Fn() -> Result<T, LogError>) -> Result<T, LogError> {
    let mut opened = open();
    while let Err(LogError::StaleRecord { path, offset }) = &opened {
        tracing::warn!(path = %path.display(), offset, "removing stale bytes from the end of the raft log");
        let file = File::options().write(true).open(path).map_err(error(path))?;
        file.set_len(*offset)
            .and_then(|()| file.sync_all())
            .map_err(error(path))?;
        opened = open();
    }
    if matches!(&opened, Err(error @ LogError::Database { .. }) if error.is_damage())
        && let Ok(Some(cut)) = wal_tail::trim_zero_tail(dir)
    {
        tracing::warn!(
            ?cut,
            "removed trailing zeros from the raft log, probably left by a power failure; reopening the log"
        );
        return open();
    }
    opened
}

/// Writes and syncs `batch`. If the disk is full, `space` releases its reserve and the write is repeated.
pub(crate) fn write_synced(db: &DB, batch: &WriteBatch, space: Option<&Space>) -> Result<(), rocksdb::Error> {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    let write = || db.write_opt(WriteBatch::from_data(batch.data()), &options);
    space.map_or_else(write, |space| space.retry_when_full(write))
}

/// Returns whether the files of the WAL in `dir` were deleted or emptied, as a cleanup of `*.log` does. RocksDB would open such a
/// database without the changes since its last flush.
pub(crate) fn is_missing(dir: &Path) -> bool {
    files(dir).is_ok_and(|files| files.is_empty() || matches!(lacks_stamp(dir, &files), Ok(true)))
}

fn lacks_stamp(dir: &Path, files: &[(u64, PathBuf)]) -> Result<bool, LogError> {
    let (Ok(filled), Some(stamp)) = (fs::read_to_string(dir.join(FILLED)), Stamp::read(dir)?) else {
        return Ok(false);
    };
    // A power cut can leave the number unwritten.
    let first = filled.parse().unwrap_or(0);
    for (_, path) in files.iter().filter(|(number, _)| *number >= first) {
        if stamp.all_in(&fs::read(path).map_err(error(path))?).next().is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Records which file of the WAL of `db` is in use. Call this after a synced write with a stamp. It does not wait for the disk.
pub(super) fn mark_filled(db: &DB) {
    let mark = || {
        // After an error, RocksDB can begin a file without a write.
        let is_written = |(_, path): &(u64, PathBuf)| path.metadata().is_ok_and(|file| file.len() > 0);
        let newest = files(db.path())?.into_iter().rfind(is_written);
        newest.map_or(Ok(()), |(number, _)| {
            fs::write(db.path().join(FILLED), number.to_string())
        })
    };
    if let Err(error) = mark() {
        tracing::warn!(%error, "cannot record which file of the raft log is in use");
    }
}

/// Returns a number that changes whenever `db` moves on to another file of its WAL.
pub(super) fn generation(db: &DB) -> Option<u64> {
    db.property_int_value(CURRENT_SUPER_VERSION_NUMBER).ok().flatten()
}

/// Returns the numbers and paths of the WAL's files in `dir`, oldest first.
fn files(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    if dir.try_exists()? {
        let number = |path: &Path| path.file_name()?.to_str()?.strip_suffix(".log")?.parse::<u64>().ok();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            files.extend(number(&path).map(|number| (number, path)));
        }
    }
    files.sort();
    Ok(files)
}

fn error(path: &Path) -> impl Fn(io::Error) -> LogError {
    move |source| LogError::Wal {
        path: path.to_owned(),
        source,
    }
}

fn damaged(path: &Path, why: String) -> LogError {
    error(path)(io::Error::new(ErrorKind::InvalidData, why))
}
