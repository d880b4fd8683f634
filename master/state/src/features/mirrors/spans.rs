//! Finds the ranges in which a file differs between two snapshots. Sealed chunks never change, so comparing the extents is enough.

use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::messages::master::mirrors::Span;

use crate::history::{self, lookup};
use crate::store::key::{Extent, ExtentKey, Revision};
use crate::store::rows::{Rows, RowsError};

/// The most extents of each snapshot that one comparison reads.
const EXTENTS_MAX: usize = 500;

/// Some extents of a file.
pub(super) struct Window {
    extents: Vec<(ExtentKey, Extent)>,
    /// The offset up to which no extent is missing.
    pub(super) end: u64,
}

impl Window {
    /// Reads the extents of `file` from `offset` on. Without a revision, the file is empty.
    pub(super) fn read(rows: &dyn Rows, file: Ino, at: Option<Revision>, offset: u64) -> Result<Self, RowsError> {
        let (mut extents, mut end) = (Vec::new(), u64::MAX);
        if at.is_some() {
            if offset > 0 {
                extents.extend(lookup::extent_before(rows, file, at, offset)?);
            }
            let (from, to) = ExtentKey::range_from(file, offset);
            let page = history::scan::<ExtentKey>(rows, &from, &to, EXTENTS_MAX + 1, at)?;
            end = page.get(EXTENTS_MAX).map_or(end, |(row, _)| row.offset);
            extents.extend(page);
        }
        Ok(Self { extents, end })
    }

    pub(super) fn rows(&self) -> usize {
        self.extents.len()
    }

    /// Returns where the byte at `offset` is stored, and the offset at which its extent or hole ends.
    fn at(&self, offset: u64) -> (Option<(ChunkId, u64)>, u64) {
        let passed = self
            .extents
            .partition_point(|(row, extent)| row.offset + extent.length <= offset);
        match self.extents.get(passed) {
            Some((row, _)) if row.offset > offset => (None, row.offset),
            Some((row, extent)) => (
                Some((extent.chunk, extent.chunk_offset + offset - row.offset)),
                row.offset + extent.length,
            ),
            None => (None, u64::MAX),
        }
    }
}

/// Returns the ranges between `offset` and `end` in which `new` differs from `old`.
pub(super) fn between(old: &Window, new: &Window, mut offset: u64, end: u64) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    while offset < end {
        let ((was, old_end), (is, new_end)) = (old.at(offset), new.at(offset));
        let (length, is_hole) = (old_end.min(new_end).min(end) - offset, is.is_none());
        match spans.last_mut() {
            _ if was == is => {}
            Some(last) if last.is_hole == is_hole && last.offset + last.length == offset => last.length += length,
            _ => spans.push(Span {
                offset,
                length,
                is_hole,
            }),
        }
        offset += length;
    }
    spans
}
