//! Checks that log entries are intact and follow each other without gaps, and defines the errors of the log.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::log::codec::{self, CodecError, StoredEntry};
use crate::log::keys;
use crate::types::LogId;

/// Why the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// RocksDB failed.
    #[error("cannot use the raft log in {path}: {source}")]
    Database {
        /// The log's directory.
        path: PathBuf,
        /// RocksDB's error.
        source: rocksdb::Error,
    },
    /// A stored value does not decode.
    #[error("the raft log in {path} is damaged at {place}: {source}")]
    Damaged {
        /// The log's directory.
        path: PathBuf,
        /// Which value it is.
        place: String,
        /// What is wrong with it.
        source: CodecError,
    },
    /// Entries are missing, or do not follow each other.
    #[error("the raft log in {path} has a gap: {why}")]
    Hole {
        /// The log's directory.
        path: PathBuf,
        /// What is missing.
        why: String,
    },
    /// The journal is missing, unreadable or damaged.
    #[error("cannot use the raft log's journal {path}: {source}")]
    Journal {
        /// The journal's file.
        path: PathBuf,
        /// What is wrong with it.
        source: io::Error,
    },
    /// RocksDB's write-ahead log is damaged or inaccessible.
    #[error("cannot use the raft log in {path}: {source}")]
    Wal {
        /// The file or its directory.
        path: PathBuf,
        /// What is wrong with it.
        source: io::Error,
    },
    /// The stale bytes at the end of a recycled file look like a record, and must be removed before RocksDB reads it.
    #[error("the raft log in {path} has stale data after byte {offset}; start this master once to remove it")]
    StaleRecord {
        /// The file.
        path: PathBuf,
        /// Where its real records end.
        offset: u64,
    },
    /// A thread that writes or reads the log could not be started.
    #[error("cannot start a thread for the raft log: {0}")]
    Thread(io::Error),
}

impl LogError {
    /// Returns the function that turns RocksDB's error into one of the log in `path`.
    pub(crate) fn database(path: &Path) -> impl Fn(rocksdb::Error) -> Self {
        move |source| Self::Database {
            path: path.to_owned(),
            source,
        }
    }

    /// Returns the function that turns a description of what is missing into an error of the log in `path`.
    pub(crate) fn hole(path: &Path) -> impl Fn(String) -> Self {
        move |why| Self::Hole {
            path: path.to_owned(),
            why,
        }
    }

    /// Returns whether the stored log is damaged, as opposed to a disk that fails and may recover.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. } | Self::Hole { .. } => true,
            Self::Database { source, .. } => source.kind() == rocksdb::ErrorKind::Corruption,
            Self::Journal { source, .. } => matches!(
                source.kind(),
                io::ErrorKind::InvalidData | io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
            ),
            Self::Wal { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::StaleRecord { .. } | Self::Thread(_) => false,
        }
    }
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Checks of consecutive log entries that each follows the one before it.
pub(crate) struct Chain<'a> {
    path: &'a Path,
    /// The index the next entry must have.
    pub(crate) next: u64,
    before: Option<LogId>,
    crc: Option<u32>,
}

impl<'a> Chain<'a> {
    /// Starts with the entry at index `next`; `before` is the log id of the entry before it, if that is known.
    pub(crate) fn starting_at(path: &'a Path, next: u64, before: Option<LogId>) -> Self {
        Self {
            path,
            next,
            before,
            crc: None,
        }
    }

    /// Decodes the entry that is stored under `key`, and checks that it follows the one before.
    pub(crate) fn next(&mut self, key: &[u8], bytes: Bytes) -> Result<StoredEntry, LogError> {
        let hole = LogError::hole(self.path);
        let next = self.next;
        let index = keys::entry_index(key).ok_or_else(|| hole(format!("key {key:02x?} is not a valid entry key")))?;
        if index != next {
            return Err(hole(format!(
                "entry {next} is missing; the next entry found is {index}"
            )));
        }
        let stored = codec::decode_entry(&bytes).map_err(|source| LogError::Damaged {
            path: self.path.to_owned(),
            place: format!("entry {index}"),
            source,
        })?;
        self.link(&stored).map_err(hole)?;
        Ok(stored)
    }

    /// Checks that `stored` follows the entry that was checked last, and remembers it for the next check. The error describes
    /// the gap.
    pub(crate) fn link(&mut self, stored: &StoredEntry) -> Result<(), String> {
        let id = stored.entry.log_id;
        if id.index != self.next {
            return Err(format!("expected entry {}, but found {id}", self.next));
        }
        if self.before.is_some_and(|before| before.leader_id > id.leader_id) {
            return Err(format!("entry {id} has an older term than the previous entry"));
        }
        let linked = stored.previous == 0 || self.crc.is_none_or(|crc| crc == stored.previous);
        if !linked {
            return Err(format!(
                "entry {id} does not follow the previous entry in the checksum chain"
            ));
        }
        self.next += 1;
        self.before = Some(id);
        self.crc = Some(stored.crc);
        Ok(())
    }
}
