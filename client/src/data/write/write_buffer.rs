//! The changed ranges of a file, and a length that is not sent yet.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::RangeWrite;

/// The memory at which a buffer of changes is flushed automatically.
pub(crate) const BUFFER_BYTES: usize = 16 << 20;
/// The approximate memory that a buffered write takes in addition to its data.
pub(crate) const WRITE_OVERHEAD_BYTES: usize = 128;

#[derive(Debug, Clone, Default)]
pub struct WriteBuffer {
    /// By their offsets. They do not overlap.
    pieces: BTreeMap<u64, Piece>,
    /// After a truncation: from the least length that the file had to the one that it has. What no piece covers of this
    /// range is zeros, whatever the cluster holds there.
    cut: Option<Range<u64>>,
}

#[derive(Debug, Clone)]
struct Piece {
    end: u64,
    /// `None` for a hole.
    bytes: Option<Bytes>,
}

/// The changes within a range that is being read. Offsets count from its beginning.
#[derive(Debug)]
pub struct Overlay {
    /// Most stored bytes that still count.
    kept: usize,
    length_min: usize,
    pieces: Vec<(Range<usize>, Option<Bytes>)>,
}

impl Overlay {
    /// Returns what the range holds, of which the cluster has `stored`.
    pub fn over(self, mut stored: Bytes) -> Bytes {
        stored.truncate(self.kept);
        if self.pieces.is_empty() && stored.len() >= self.length_min {
            return stored;
        }
        let mut changed = stored.to_vec();
        changed.resize(stored.len().max(self.length_min), 0);
        for (range, bytes) in self.pieces {
            let target = &mut changed[range];
            match bytes {
                Some(bytes) => target.copy_from_slice(&bytes[..target.len()]),
                None => target.fill(0),
            }
        }
        changed.into()
    }
}

impl WriteBuffer {
    /// Replaces `range` by `bytes` of its length, or else by zeros.
    pub fn write(&mut self, range: Range<u64>, bytes: Option<Bytes>) {
        if range.is_empty() {
            return;
        }
        self.split_at(range.start);
        self.split_at(range.end);
        while let Some((&covered, _)) = self.pieces.range(range.clone()).next() {
            self.pieces.remove(&covered);
        }
        self.pieces.insert(range.start, Piece { end: range.end, bytes });
        if let Some(cut) = &mut self.cut {
            cut.end = cut.end.max(range.end);
        }
    }

    /// Sets the length of the file.
    pub fn truncate(&mut self, length: u64) {
        self.split_at(length);
        self.pieces.split_off(&length);
        self.cut = Some(self.cut.as_ref().map_or(length, |cut| cut.start.min(length))..length);
    }

    /// Returns the least length to which the file was truncated, if it was.
    pub fn cut_at(&self) -> Option<u64> {
        self.cut.as_ref().map(|cut| cut.start)
    }

    /// Makes two pieces of the one that `offset` lies within.
    fn split_at(&mut self, offset: u64) {
        if let Some((start, piece)) = self.pieces.range_mut(..offset).next_back()
            && piece.end > offset
        {
            let rest = Piece {
                end: std::mem::replace(&mut piece.end, offset),
                bytes: piece
                    .bytes
                    .as_mut()
                    .map(|bytes| bytes.split_off((offset - start) as usize)),
            };
            self.pieces.insert(offset, rest);
        }
    }

    /// Returns the changes within `range`.
    pub fn overlay(&self, range: &Range<u64>) -> Overlay {
        let within = |offset: u64| (offset.clamp(range.start, range.end) - range.start) as usize;
        let touched = self
            .pieces
            .range(..range.end)
            .rev()
            .take_while(|(_, piece)| piece.end > range.start);
        let clip = |(&start, piece): (&u64, &Piece)| {
            let skipped = range.start.saturating_sub(start) as usize;
            (
                within(start)..within(piece.end),
                piece.bytes.as_ref().map(|bytes| bytes.slice(skipped..)),
            )
        };
        let (kept, end) = self
            .cut
            .as_ref()
            .map_or_else(|| (u64::MAX, self.span().end), |cut| (cut.start, cut.end));
        Overlay {
            kept: within(kept),
            length_min: within(end),
            pieces: touched.map(clip).collect(),
        }
    }

    /// Returns the pieces if they begin at offset 0, have no gap, and are at most `bytes_max`.
    pub fn contiguous(&self, bytes_max: u64) -> Option<Vec<Bytes>> {
        self.pieces.last_key_value().filter(|(_, last)| last.end <= bytes_max)?;
        let mut end = 0;
        let next = |(offset, piece): (&u64, &Piece)| {
            let follows = std::mem::replace(&mut end, piece.end) == *offset;
            piece.bytes.clone().filter(|_| follows)
        };
        self.pieces.iter().map(next).collect()
    }

    /// Returns a range outside of which no byte is changed.
    pub fn span(&self) -> Range<u64> {
        let start = self.pieces.first_key_value().map_or(u64::MAX, |(start, _)| *start);
        match &self.cut {
            Some(cut) => start.min(cut.start)..u64::MAX,
            None => start..self.pieces.last_key_value().map_or(0, |(_, piece)| piece.end),
        }
    }

    /// Returns the ranges and the length that make the same changes in the cluster.
    pub fn into_ranges(self) -> (Vec<RangeWrite>, Option<u64>) {
        let length = self.cut.as_ref().map(|cut| cut.end);
        let hole = |offset: u64, end: u64| {
            (offset < end).then(|| RangeWrite::Hole {
                offset,
                length: end - offset,
            })
        };
        let mut zeros_from = self.cut.map_or(u64::MAX, |cut| cut.start);
        let mut ranges = Vec::with_capacity(self.pieces.len());
        for (offset, piece) in self.pieces {
            ranges.extend(hole(zeros_from, offset));
            zeros_from = zeros_from.max(piece.end);
            match piece.bytes {
                Some(bytes) => ranges.push(RangeWrite::Data { offset, bytes }),
                None => ranges.extend(hole(offset, piece.end)),
            }
        }
        ranges.extend(hole(zeros_from, length.unwrap_or(0)));
        (ranges, length)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn put(file: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
        let end = offset as usize + bytes.len();
        file.resize(file.len().max(end), 0);
        file[offset as usize..end].copy_from_slice(bytes);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2000, ..ProptestConfig::default() })]

        #[test]
        fn reads_and_the_flush_show_what_was_written(
            old_length in 0..60usize,
            steps in prop::collection::vec((0..5u8, 0..60u64, 1..20u64), 1..12),
        ) {
            let mut stored = vec![255; old_length];
            let (mut expected, mut buffer) = (stored.clone(), WriteBuffer::default());
            for (number, (kind, offset, length)) in (0..).zip(steps) {
                if kind == 0 {
                    expected.resize(offset as usize, 0);
                    buffer.truncate(offset);
                } else {
                    let bytes: Bytes = (1..=length as u8).map(|at| if kind == 1 { 0 } else { number * 20 + at }).collect();
                    put(&mut expected, offset, &bytes);
                    buffer.write(offset..offset + length, (kind != 1).then_some(bytes));
                }
            }
            for at in 0..old_length as u64 {
                let is_changed = expected.get(at as usize) != Some(&255);
                prop_assert!(!is_changed || buffer.span().contains(&at));
            }
            for at in 0..85 {
                let part = |file: &[u8]| file.iter().copied().skip(at as usize).take(9).collect::<Bytes>();
                prop_assert_eq!(buffer.overlay(&(at..at + 9)).over(part(&stored)), part(&expected));
            }
            let (ranges, length) = buffer.into_ranges();
            let mut end = 0;
            for range in ranges {
                let (offset, bytes) = match range {
                    RangeWrite::Data { offset, bytes } => (offset, bytes.to_vec()),
                    RangeWrite::Hole { offset, length } => (offset, vec![0; length as usize]),
                };
                prop_assert!(offset >= end && !bytes.is_empty());
                end = offset + bytes.len() as u64;
                put(&mut stored, offset, &bytes);
            }
            if let Some(length) = length {
                prop_assert!(end <= length);
                stored.resize(length as usize, 0);
            }
            prop_assert_eq!(stored, expected);
        }
    }
}
