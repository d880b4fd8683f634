//! The stamp with which each write to a recycled WAL begins **[format]**. RocksDB logs it, but stores it in no table.
//!
//! ```text
//! secret, 16 bytes | RocksDB's sequence number before this write, u64 | CRC-32 of both, u32      (big-endian)
//! ```
//!
//! The secret never leaves the log's directory, so no command can imitate a stamp. A write begins only after all earlier changes are
//! durable. Any stamp therefore proves how far a recovery must get, even if the record around it is stale, torn or damaged.

use std::io::ErrorKind;
use std::path::Path;

use gabion_protocol::ids::Incarnation;
use rocksdb::{DB, WriteBatch};

use crate::log::chain::LogError;
use crate::store::{StoreError, durable};

/// This file holds a stamp with the sequence number 0. A log recycles its WAL if the file exists.
pub(super) const FILE_NAME: &str = "stamp";
const STAMP_BYTES: usize = 28;

/// The secret of one log.
#[derive(Clone, Copy)]
pub(crate) struct Stamp(pub(super) [u8; 16]);

/// Makes the log in `dir` recycle its WAL from the next time that it is opened.
pub(crate) fn enable_recycling(dir: &Path) -> Result<(), StoreError> {
    let path = dir.join(FILE_NAME);
    if durable::read_file(&path)?.is_none() {
        durable::create_dir(dir)?;
        durable::write_file(&path, &Stamp(Incarnation::random().0).encode(0))?;
    }
    Ok(())
}

/// Begins the next write to `db`. All earlier changes must be durable.
pub(crate) fn new_batch(db: &DB, stamp: Option<Stamp>) -> WriteBatch {
    let mut batch = WriteBatch::default();
    if let Some(stamp) = stamp {
        batch.put_log_data(stamp.encode(db.latest_sequence_number()));
    }
    batch
}

impl Stamp {
    /// Returns the stamp of the log in `dir`, if it has one.
    pub(super) fn read(dir: &Path) -> Result<Option<Self>, LogError> {
        let path = dir.join(FILE_NAME);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(super::error(&path))?,
        };
        match bytes.first_chunk::<16>().copied().map(Self) {
            Some(stamp) if stamp.encode(0) == bytes => Ok(Some(stamp)),
            _ => Err(super::damaged(&path, "the file is damaged".to_owned())),
        }
    }

    pub(super) fn encode(self, sequence: u64) -> Vec<u8> {
        let checked = [&self.0[..], &sequence.to_be_bytes()].concat();
        [&checked[..], &crc32fast::hash(&checked).to_be_bytes()].concat()
    }

    /// Returns the sequence number of the stamp with which `bytes` begin, if they do.
    pub(super) fn decode(self, bytes: &[u8]) -> Option<u64> {
        let sequence = u64::from_be_bytes(*bytes.strip_prefix(&self.0[..])?.first_chunk()?);
        bytes.starts_with(&self.encode(sequence)).then_some(sequence)
    }

    /// Returns the highest sequence number of any stamp in `bytes`, or 0.
    pub(super) fn highest_in(self, bytes: &[u8]) -> u64 {
        self.all_in(bytes).max().unwrap_or(0)
    }

    /// Returns the sequence numbers of the stamps in `bytes`.
    pub(super) fn all_in(self, bytes: &[u8]) -> impl Iterator<Item = u64> {
        let candidates = bytes.windows(STAMP_BYTES).filter(move |window| window[0] == self.0[0]);
        candidates.filter_map(move |window| self.decode(window))
    }
}
