//! The layout of the journal **[format]**.
//!
//! The file is a ring of [`SLOTS`] slots. Record number `n` fills slot `n % SLOTS`, which consists of eight sectors:
//!
//! ```text
//! sector: record number u64 | 500 bytes of the record | CRC-32 of the bytes before, u32      (big-endian)
//! record: its rows, encoded by postcard and padded with zeros
//! ```
//!
//! A disk writes each sector completely or not at all. So a slot that a power cut has interrupted still has an intact sector of an older
//! record. That tells an unfinished write, which was never acknowledged, from damage.

/// The number of records that the journal holds.
pub(super) const SLOTS: u64 = 256;
pub(super) const SLOT_BYTES: usize = 4096;
pub(super) const FILE_BYTES: usize = SLOTS as usize * SLOT_BYTES;

pub(super) const SECTOR_BYTES: usize = 512;
const NUMBER_BYTES: usize = 8;
const CRC_BYTES: usize = 4;
const PIECE_BYTES: usize = SECTOR_BYTES - NUMBER_BYTES - CRC_BYTES;
const RECORD_BYTES: usize = SLOT_BYTES / SECTOR_BYTES * PIECE_BYTES;

/// A key of the log's database with its value.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// The records that follow a given one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Records {
    /// Their rows, oldest first.
    pub(super) rows: Vec<Row>,
    /// The number after the last record. The write of that record may have begun.
    pub(super) end: u64,
}

/// Returns where the record `number` begins in the file.
pub(super) fn offset(number: u64) -> usize {
    (number % SLOTS) as usize * SLOT_BYTES
}

/// Fills `slot` with a record. Returns `false` if the rows do not fit.
pub(super) fn encode(number: u64, rows: &[Row], slot: &mut [u8]) -> bool {
    let mut record = [0; RECORD_BYTES];
    if postcard::to_slice(rows, &mut record).is_err() {
        return false;
    }
    for (sector, piece) in slot
        .chunks_exact_mut(SECTOR_BYTES)
        .zip(record.chunks_exact(PIECE_BYTES))
    {
        let (checked, crc) = sector.split_at_mut(SECTOR_BYTES - CRC_BYTES);
        checked[..NUMBER_BYTES].copy_from_slice(&number.to_be_bytes());
        checked[NUMBER_BYTES..].copy_from_slice(piece);
        crc.copy_from_slice(&crc32fast::hash(checked).to_be_bytes());
    }
    true
}

/// Returns a new file, in which every slot holds an empty record with the number 0.
pub(super) fn empty_file() -> Vec<u8> {
    let mut slot = [0; SLOT_BYTES];
    encode(0, &[], &mut slot);
    slot.repeat(SLOTS as usize)
}

/// Returns the records in `file` that follow the number `after`.
///
/// # Errors
/// A description of the damage, if it may affect a record that was acknowledged.
pub(super) fn decode(file: &[u8], after: u64) -> Result<Records, String> {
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
        None => Ok(Records { rows, end }),
    }
}

/// Returns the record number and the piece of each sector, or `None` for a sector that is damaged.
fn sectors(bytes: &[u8]) -> impl Iterator<Item = Option<(u64, &[u8])>> {
    bytes.chunks_exact(SECTOR_BYTES).map(|sector| {
        let (checked, crc) = sector.split_last_chunk::<CRC_BYTES>()?;
        let (number, piece) = checked.split_first_chunk::<NUMBER_BYTES>()?;
        (crc32fast::hash(checked) == u32::from_be_bytes(*crc)).then_some((u64::from_be_bytes(*number), piece))
    })
}
