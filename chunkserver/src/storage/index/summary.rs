//! Summaries: a short copy of each record, so that a start need not read the CRCs of every block of the disk **[format]**.
//!
//! A summary's value, numbers big-endian:
//!
//! ```text
//! state u8 | place u8 | replica u64 | length u64 | crc32 of all before u32
//! ```
//!
//! Summaries are not in the disk's log. They are derived whenever rows are written to RocksDB, in the same batch. An index begins to
//! keep them with the first record that has a hint, which shows that the cluster is at feature level 3. Each write then also
//! summarises a few of the older records, until none is left.
//!
//! Invariant: if the setting `summaries` equals the setting `log`, every record has its summary, and there are no others. A program
//! that keeps no summaries advances only `log`, so they are then ignored and made again.

use bytes::{Buf as _, BufMut as _};
use gabion_protocol::{ChunkId, ReplicaNumber, checksum};
use rocksdb::WriteBatch;

use super::record::{KeyKind, Place, Record, State, chunk_key, chunk_of, setting_key};
use super::rows::{Reach, Rows, rows_of_kind};
use crate::storage::error::DiskError;
use crate::storage::log::Position;

const SUMMARY_BYTES: usize = 22;
/// Older records that one write summarises: at most a quarter of a MiB to read.
const STEP_RECORDS: usize = 64;

/// What a start needs to know of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) state: State,
    pub(crate) place: Place,
    pub(crate) replica: ReplicaNumber,
    pub(crate) length: u64,
}

impl Summary {
    pub(crate) fn of(record: &Record) -> Self {
        Self {
            state: record.state,
            place: record.place,
            replica: record.replica,
            length: record.length,
        }
    }

    /// Returns whether the replica is sealed, and has a file of its own.
    pub(crate) fn has_sealed_file(self) -> bool {
        self.state == State::Sealed && self.place == Place::File
    }

    fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SUMMARY_BYTES);
        out.put_u8(self.state as u8);
        out.put_u8(self.place as u8);
        out.put_u64(self.replica.0);
        out.put_u64(self.length);
        out.put_u32(checksum::crc(&out));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut body, crc) = bytes.split_last_chunk()?;
        if bytes.len() != SUMMARY_BYTES || checksum::crc(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        Some(Self {
            state: State::decode(body.get_u8())?,
            place: Place::decode(body.get_u8())?,
            replica: ReplicaNumber(body.get_u64()),
            length: body.get_u64(),
        })
    }
}

/// Which records of an index have summaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// None can be relied on, and none are written.
    Off,
    /// Those before this chunk, and all that are written.
    Before(ChunkId),
    Complete,
    /// An older record could not be read. No summaries are written until the index is opened again.
    GivenUp,
}

impl Coverage {
    /// Returns the coverage of `rows`, which are stored up to the log position `at`.
    pub(super) fn stored(rows: &Rows, at: Position) -> Result<Self, DiskError> {
        let complete_at = rows.read_uncached(&setting_key("summaries"))?;
        let is_complete = complete_at.is_some_and(|row| Position::decode(&row) == Some(at));
        Ok(if is_complete { Self::Complete } else { Self::Off })
    }

    /// Adds the summaries to a `batch` that takes `rows` to the log position `after`. Returns the coverage once it is written.
    pub(super) fn extend(self, rows: &Rows, batch: &mut WriteBatch, after: Position) -> Self {
        let (mut changed, mut has_hint) = (Vec::new(), false);
        rows_of_kind(batch, KeyKind::Record, |chunk, row| {
            let record = row.map(Record::decode);
            has_hint |= matches!(&record, Some(Ok(record)) if !record.hint.is_empty());
            changed.push((chunk, record.map(summary_row)));
        });
        let coverage = match self {
            Self::GivenUp => return self,
            Self::Off if !has_hint => return self,
            Self::Off => {
                let (first, end) = KeyKind::Summary.range();
                if !matches!(rows.last(&first, &end), Ok(None)) {
                    batch.delete_range(first, end);
                }
                summarise_from(ChunkId::from_bytes([0; ChunkId::BYTES]), rows, batch)
            }
            Self::Before(next) => summarise_from(next, rows, batch),
            Self::Complete => self,
        };
        // These come last, because the older records were read without the changes of this batch.
        for (chunk, row) in changed {
            match row {
                Some(row) => batch.put(chunk_key(KeyKind::Summary, chunk), row),
                None => batch.delete(chunk_key(KeyKind::Summary, chunk)),
            }
        }
        if coverage == Self::Complete {
            batch.put(setting_key("summaries"), after.encode());
        }
        coverage
    }
}

/// Returns the row that summarises `record`. If the record is damaged, so is the row, and a start reads the records instead.
fn summary_row(record: Result<Record, String>) -> Vec<u8> {
    record.map(|record| Summary::of(&record).encode()).unwrap_or_default()
}

/// Adds the summaries of a few records from the chunk `first` on to `batch`, and returns the coverage with them.
fn summarise_from(first: ChunkId, rows: &Rows, batch: &mut WriteBatch) -> Coverage {
    let (from, (_, end)) = (chunk_key(KeyKind::Record, first), KeyKind::Record.range());
    let (mut coverage, mut left) = (Coverage::Complete, STEP_RECORDS);
    let scanned = rows.scan(&from, &end, Reach::Short, |key, row| {
        match chunk_of(key) {
            Some(chunk) if left > 0 => {
                batch.put(chunk_key(KeyKind::Summary, chunk), summary_row(Record::decode(row)));
                left -= 1;
            }
            next => coverage = Coverage::Before(next.unwrap_or(first)),
        }
        coverage == Coverage::Complete
    });
    // The write does not depend on older records, so it must not fail because of them.
    if let Err(error) = scanned {
        tracing::warn!(%error, "cannot summarise the index's older records; the next start will read all records");
        return Coverage::GivenUp;
    }
    coverage
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use gabion_protocol::hint::Hint;
    use gabion_protocol::{Generation, Ino};

    use super::*;
    use crate::storage::index::database::open_db;
    use crate::storage::testing::chunk;

    fn record(replica: u64, has_hint: bool) -> Record {
        Record {
            state: [State::Open, State::Sealed, State::SetAside][replica as usize % 3],
            place: Place::File,
            generation: Generation(1),
            replica: ReplicaNumber(replica),
            owner: Ino(9),
            file_offset: 0,
            length: 258,
            crc: 0,
            crcs: vec![0],
            hint: Hint(Vec::from_iter(has_hint.then_some(1))),
        }
    }

    fn open(dir: &Path) -> Rows {
        let rows = Rows::new(dir, open_db(dir, true).unwrap(), false);
        if let Some(at) = rows.position().unwrap() {
            rows.resume_summaries(at).unwrap();
        }
        rows
    }

    fn stored(rows: &Rows) -> BTreeMap<ChunkId, Summary> {
        let ((first, end), mut all) = (KeyKind::Summary.range(), BTreeMap::new());
        let add = |key: &[u8], row: &[u8]| {
            all.insert(chunk_of(key).unwrap(), Summary::decode(row).unwrap())
                .is_none()
        };
        rows.scan(&first, &end, Reach::Long, add).unwrap();
        all
    }

    #[test]
    fn golden_summary() {
        let (summary, key) = (Summary::of(&record(7, false)), chunk_key(KeyKind::Summary, chunk(1)));
        let bytes = summary.encode();
        let hex = gabion_protocol::keys::hex(&bytes);
        assert_eq!(
            (key[0], hex.as_str()),
            (4, "020200000000000000070000000000000102258709ad")
        );
        assert_eq!(Summary::decode(&bytes), Some(summary));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Summary::decode(&flipped), None, "bit {bit}");
        }
    }

    /// Records come and go. The process restarts, and a program without summaries runs in between.
    #[test]
    fn complete_summaries_always_equal_the_records() {
        let (dir, mut seed) = (tempfile::tempdir().unwrap(), 4_u64);
        let mut below = move |end: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % end
        };
        let (mut rows, mut model) = (open(dir.path()), BTreeMap::new());
        let (mut compared, mut filling) = (0, 0);
        for step in 1..=1500 {
            let (mut batch, has_hints) = (WriteBatch::default(), step > 100);
            for _ in 0..4 {
                let (chunk, record) = (chunk(below(400)), record(below(1000), has_hints));
                if below(4) == 0 {
                    batch.delete(chunk_key(KeyKind::Record, chunk));
                    model.remove(&chunk);
                } else {
                    batch.put(chunk_key(KeyKind::Record, chunk), record.encode());
                    model.insert(chunk, Summary::of(&record));
                }
            }
            let (at, is_old_program) = (Position::first(step), step % 170 == 0);
            if is_old_program {
                batch.put(setting_key("log"), at.encode());
                rows.db().write(batch).unwrap();
            } else {
                rows.write(batch, at).unwrap();
            }
            if is_old_program || below(40) == 0 {
                let was_complete = rows.has_all_summaries() && !is_old_program;
                rows.db().flush().unwrap();
                drop(rows);
                rows = open(dir.path());
                assert_eq!(rows.has_all_summaries(), was_complete, "step {step}");
            }
            if !has_hints {
                assert!(stored(&rows).is_empty(), "nothing new is stored before level 3");
            } else if rows.has_all_summaries() {
                assert_eq!(stored(&rows), model, "step {step}");
                compared += 1;
            } else {
                filling += 1;
            }
        }
        assert!(compared > 1000 && filling > 20, "{compared} {filling}");
    }
}
