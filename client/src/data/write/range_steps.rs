//! Ranges to write, cut into steps that one chunk and one command can take. Nothing here does input or output.

use bytes::Bytes;
use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::hint::WrittenRange;
use gabion_protocol::limits::{FILE_BYTES_MAX, WRITE_RANGES_MAX};
use gabion_protocol::messages::master::ChangedRange;
use gabion_protocol::{ErrorCode, WireError};

/// New content for a range of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RangeWrite {
    /// Bytes. Those that follow each other in the file count as one range.
    Data {
        /// Offset in the file of the first byte.
        offset: u64,
        /// The bytes.
        bytes: Bytes,
    },
    /// Zeros that take no space.
    Hole {
        /// Offset in the file of the first byte.
        offset: u64,
        /// Number of bytes.
        length: u64,
    },
}

impl RangeWrite {
    fn offset(&self) -> u64 {
        let (Self::Data { offset, .. } | Self::Hole { offset, .. }) = self;
        *offset
    }

    fn end(&self) -> u64 {
        match self {
            Self::Data { offset, bytes } => offset.saturating_add(bytes.len() as u64),
            Self::Hole { offset, length } => offset.saturating_add(*length),
        }
    }

    fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Data { bytes, .. } => Some(bytes),
            Self::Hole { .. } => None,
        }
    }

    /// Whether this and `next` are one range for the masters.
    fn goes_on_with(&self, next: &Self) -> bool {
        self.end() == next.offset() && self.bytes().is_some() == next.bytes().is_some()
    }

    /// Returns the part between the offsets `from` and `to`, if there is one.
    fn within(&self, from: u64, to: u64) -> Option<Self> {
        let (from, to) = (from.max(self.offset()), to.min(self.end()));
        (from < to).then(|| match self {
            Self::Data { offset, bytes } => Self::Data {
                offset: from,
                bytes: bytes.slice((from - offset) as usize..(to - offset) as usize),
            },
            Self::Hole { .. } => Self::Hole {
                offset: from,
                length: to - from,
            },
        })
    }
}

/// Ranges that are written with one command. They ascend, and none is empty.
#[derive(Debug, Default)]
pub(super) struct Step(Vec<RangeWrite>);

/// Cuts `ranges` into steps with at most `chunk_bytes` of data each, and returns at least one.
///
/// # Errors
/// If the ranges are out of order, or end behind `length` or behind the longest file.
pub(super) fn steps(ranges: &[RangeWrite], length: Option<u64>, chunk_bytes: u64) -> Result<Vec<Step>, WireError> {
    let end = ranges.last().map_or(0, RangeWrite::end);
    if end.max(length.unwrap_or(0)) > FILE_BYTES_MAX {
        let message = format!("a file cannot be larger than {FILE_BYTES_MAX} bytes");
        return Err(WireError::new(ErrorCode::LimitExceeded, message));
    }
    if !ranges.is_sorted_by(|one, next| one.end() <= next.offset()) || length.is_some_and(|length| end > length) {
        let message = "the ranges must be in ascending order, must not overlap, and must end within the file";
        return Err(WireError::new(ErrorCode::InvalidArgument, message));
    }
    let (mut all, mut step, mut places, mut room) = (Vec::new(), Step::default(), 0, chunk_bytes);
    for range in ranges {
        let mut from = range.offset();
        while from < range.end() {
            let to = range.bytes().map_or(u64::MAX, |_| from + room);
            places += usize::from(!step.0.last().is_some_and(|last| last.goes_on_with(range)));
            match range.within(from, to).filter(|_| places <= WRITE_RANGES_MAX) {
                Some(part) => {
                    from = part.end();
                    room -= part.bytes().map_or(0, |bytes| bytes.len() as u64);
                    step.0.push(part);
                }
                None => {
                    all.push(std::mem::take(&mut step));
                    (places, room) = (0, chunk_bytes);
                }
            }
        }
    }
    all.push(step);
    Ok(all)
}

impl Step {
    /// Returns the bytes of the step's chunk.
    pub(super) fn data(&self) -> Vec<Bytes> {
        self.0.iter().filter_map(RangeWrite::bytes).cloned().collect()
    }

    /// Returns the ranges for the masters. `chunk` is length and CRC of all data, which saves a second pass over them
    /// where they are one range.
    pub(super) fn ranges(&self, chunk: Option<(u64, u32)>) -> Vec<ChangedRange> {
        let range = |parts: &[RangeWrite]| {
            let offset = parts[0].offset();
            let length = parts[parts.len() - 1].end() - offset;
            let crc = parts[0].bytes().map(|_| match chunk {
                Some((whole, crc)) if whole == length => crc,
                _ => {
                    let add = |sum: RunningCrc, bytes: &Bytes| sum.with(checksum::crc(bytes), bytes.len() as u64);
                    parts
                        .iter()
                        .filter_map(RangeWrite::bytes)
                        .fold(RunningCrc::default(), add)
                        .crc()
                }
            });
            ChangedRange { offset, length, crc }
        };
        self.0.chunk_by(RangeWrite::goes_on_with).map(range).collect()
    }

    /// Returns the ranges for the hint of the step's chunk.
    pub(super) fn written(&self) -> Vec<WrittenRange> {
        let range = |parts: &[RangeWrite]| WrittenRange {
            offset: parts[0].offset(),
            length: parts[parts.len() - 1].end() - parts[0].offset(),
            is_hole: parts[0].bytes().is_none(),
        };
        self.0.chunk_by(RangeWrite::goes_on_with).map(range).collect()
    }

    /// Returns two steps that each cover half as much of the file; `None` if this one covers a byte at most.
    pub(super) fn halves(&self) -> Option<[Self; 2]> {
        let (from, to) = (self.0.first()?.offset(), self.0.last()?.end());
        let middle = from.midpoint(to);
        let half = |from, to| Self(self.0.iter().filter_map(|range| range.within(from, to)).collect());
        (middle > from).then(|| [half(from, middle), half(middle, to)])
    }
}
