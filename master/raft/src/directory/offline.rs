//! Verifies a stopped master's directory: every log entry, every row, and the state's hash.
//!
//! Both databases are opened read-only and nothing is changed, so this can also run on a copy.

use std::path::{Path, PathBuf};

use openraft::EntryPayload;

use crate::log::chain::LogError;
use crate::log::scan::ReadOnlyLog;
use crate::log::wal;
use crate::store::hash::state_hash;
use crate::store::memory::{Memory, MemoryLimits};
use crate::store::state_db::StateDb;
use crate::store::{StoreError, states};
use gabion_state::rows::RowsError;

/// What a verified directory contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Index of the first and of the last entry in the log; `None` if it has no entries.
    pub log: Option<(u64, u64)>,
    /// Number of log entries verified.
    pub entries: u64,
    /// Number of log entries that contain a command.
    pub commands: u64,
    /// The term of the stored vote.
    pub term: u64,
    /// Index of the last entry that is applied to the rows on disk.
    pub applied: u64,
    /// Number of state rows verified.
    pub rows: u64,
    /// SHA-256 over the state rows on disk, in hexadecimal.
    pub state_hash: String,
}

/// Why a directory does not verify.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The log is damaged or unreadable.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state rows are damaged or unreadable.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A state row is damaged or unreadable.
    #[error("in {path}: {source}")]
    Row {
        /// The rows' directory.
        path: PathBuf,
        /// What is wrong.
        source: RowsError,
    },
    /// A log entry's command does not decode.
    #[error("the command in log entry {index} cannot be decoded: {why}")]
    Command {
        /// The entry's index.
        index: u64,
        /// The decoder's error.
        why: String,
    },
    /// Log and rows cannot belong together.
    #[error(
        "the metadata includes changes up to log entry {applied}, but the log starts at entry {first}, so the \
         entries in between are lost"
    )]
    Gap {
        /// Index up to which the log is applied to the rows.
        applied: u64,
        /// First index in the log.
        first: u64,
    },
}

/// Verifies the master directory `dir`. `row` checks the key and value of each row, and `command` each logged command,
/// because this module does not know their formats.
///
/// # Errors
/// [`OfflineError`] names the first defect found.
pub fn verify(
    dir: &Path,
    mut row: impl FnMut(&[u8], &[u8]) -> Result<(), RowsError>,
    mut command: impl FnMut(&[u8]) -> Result<(), String>,
) -> Result<Report, OfflineError> {
    let log_dir = dir.join(crate::LOG_DIR);
    let log = ReadOnlyLog::open(&log_dir)?;
    if wal::is_missing(&log_dir) {
        let why = "its files *.log, which hold the latest changes, are missing or empty";
        return Err(StoreError::damaged(log_dir, why).into());
    }
    let (mut first, mut entries, mut commands) = (None, 0, 0);
    let mut undecodable = None;
    let verified = log.scan(0, &mut |entry| {
        first.get_or_insert(entry.log_id.index);
        entries += 1;
        if let EntryPayload::Normal(logged) = &entry.payload {
            commands += 1;
            if let Err(why) = command(&logged.0) {
                undecodable.get_or_insert((entry.log_id.index, why));
            }
        }
    })?;
    if let Some((index, why)) = undecodable {
        return Err(OfflineError::Command { index, why });
    }
    drop(log);

    let root = dir.join(crate::STATE_DIR);
    let missing = || {
        StoreError::damaged(
            root.join("CURRENT"),
            "this file, which identifies the current metadata database, is missing",
        )
    };
    let number = states::current_number(&root)?.ok_or_else(missing)?;
    let path = root.join(number.to_string());
    let db = std::sync::Arc::new(StateDb::open_read_only(&path, &Memory::new(MemoryLimits::default()))?);
    let applied = db.applied()?.last.map_or(0, |id| id.index);
    let view = db.view();
    let mut rows = 0;
    let in_rows = |source| OfflineError::Row {
        path: path.clone(),
        source,
    };
    view.for_each(|key, value| {
        rows += 1;
        row(key, value)
    })
    .map_err(in_rows)?;
    let state_hash = state_hash(&view).map_err(in_rows)?;
    if let Some(first) = first.filter(|first| *first > applied + 1) {
        return Err(OfflineError::Gap { applied, first });
    }
    Ok(Report {
        log: first.zip(verified.last.map(|id| id.index)),
        entries,
        commands,
        term: verified.vote.map_or(0, |vote| vote.leader_id.term),
        applied,
        rows,
        state_hash,
    })
}
