//! Reads a recyclable file of the WAL as RocksDB's `log::Reader` does, to find what RocksDB would wrongly accept.
//!
//! The file consists of blocks of 32 KiB. Each write is one record, which has a fragment in every block that it touches:
//!
//! ```text
//! fragment: masked CRC-32C from the kind on, u32 | length of the data, u16 | kind, u8 | file number, u32 | data
//! record:   first sequence number, u64 | number of changes, u32 | tag and length of the stamp | stamp | changes
//! ```
//!
//! These integers are little-endian. Fragments of the ordinary format lack the file number, and RocksDB accepts them in any file.

use gabion_protocol::record_files::checksum;

use super::stamp::Stamp;

const BLOCK_BYTES: usize = 32 << 10;
const KIND_OFFSET: usize = 6;
const ORDINARY_HEADER_BYTES: usize = 7;
const HEADER_BYTES: usize = 11;
const STAMP_OFFSET: usize = 14;

const WHOLE: u8 = 5;
const FIRST: u8 = 6;
const LAST: u8 = 8;

/// Why RocksDB must not replay a file. Each variant has the offset at which the good records end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// Changes are missing, and later ones follow.
    Gap(u64),
    /// Nothing is missing, but the stale bytes look like a record.
    StaleRecord(u64),
}

pub(super) fn is_recyclable(file: &[u8]) -> bool {
    matches!(file.get(KIND_OFFSET).copied(), Some(WHOLE | FIRST))
}

/// Checks the records that RocksDB would replay from the `file` with this `number`. Like RocksDB, it stops at a bad fragment.
pub(super) fn find_flaw(file: &[u8], number: u64, stamp: Stamp) -> Option<Flaw> {
    let (mut end, mut sequence) = (0, None::<u64>);
    let mut records = Records {
        file,
        number,
        offset: 0,
    };
    loop {
        let record = records.read()?;
        match (sequences(&record, stamp), sequence) {
            (Some((before, _)), Some(expected)) if before > expected => return Some(Flaw::Gap(end as u64)),
            (Some((_, after)), _) => (end, sequence) = (records.offset, Some(after)),
            // Records without a stamp are written only while the log is opened, and that is always to a new file.
            (None, None) => {}
            (None, Some(last)) if stamp.highest_in(&file[end..]) > last => return Some(Flaw::Gap(end as u64)),
            (None, Some(_)) => return Some(Flaw::StaleRecord(end as u64)),
        }
    }
}

/// Returns the sequence numbers before and after `record`, if it has a stamp.
fn sequences(record: &[u8], stamp: Stamp) -> Option<(u64, u64)> {
    stamp.decode(record.get(STAMP_OFFSET..)?)?;
    let before = u64::from_le_bytes(*record.first_chunk()?).checked_sub(1)?;
    let changes = u32::from_le_bytes(*record[size_of::<u64>()..].first_chunk()?);
    Some((before, before + u64::from(changes)))
}

struct Records<'a> {
    file: &'a [u8],
    number: u64,
    offset: usize,
}

impl Records<'_> {
    /// Returns the next record. An intact fragment of a kind that we never write counts as an empty record.
    fn read(&mut self) -> Option<Vec<u8>> {
        let mut record = None::<Vec<u8>>;
        loop {
            let left_in_block = BLOCK_BYTES - self.offset % BLOCK_BYTES;
            let rest = self.file.get(self.offset..)?;
            let [crc @ .., low, high, kind] = *rest.first_chunk::<ORDINARY_HEADER_BYTES>()?;
            let length = usize::from(u16::from_le_bytes([low, high]));
            if left_in_block < HEADER_BYTES || (kind, length) == (0, 0) {
                self.offset += left_in_block;
                continue;
            }
            let is_intact = |header: &usize| rest.get(KIND_OFFSET..*header + length).map(checksum) == Some(crc);
            let header = [HEADER_BYTES, ORDINARY_HEADER_BYTES].into_iter().find(is_intact)?;
            self.offset += header + length;
            if header != HEADER_BYTES || !(WHOLE..=LAST).contains(&kind) {
                return Some(Vec::new());
            }
            if rest[ORDINARY_HEADER_BYTES..HEADER_BYTES] != (self.number as u32).to_le_bytes() {
                return None;
            }
            if matches!(kind, WHOLE | FIRST) {
                record = Some(Vec::new());
            }
            record.as_mut()?.extend_from_slice(&rest[header..][..length]);
            if matches!(kind, WHOLE | LAST) {
                return record;
            }
        }
    }
}
