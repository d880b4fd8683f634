//! Decides which extents the new chunk of a compaction replaces, given that the file may have been written in the meantime.
//!
//! Sealed chunks never change. An extent therefore still has the bytes that were copied if it refers to the same part of the
//! same chunk as the recorded piece does at that offset of the file.

use gabion_protocol::checksum;
use gabion_protocol::messages::master::Seal;

use crate::store::key::{Compaction, Extent, Revision};

/// The most extents that one log entry examines **[format]**. Further ones keep their old chunks until the next compaction.
pub(super) const EXAMINED_MAX: usize = 4000;

/// An extent whose bytes the new chunk holds too.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unchanged {
    /// Its offset in the file.
    pub(super) offset: u64,
    pub(super) extent: Extent,
    /// The offset of its bytes in the new chunk.
    copied_to: u64,
}

/// Returns those of the file's `current` extents, which are in file order, that the compaction `row` has copied.
pub(super) fn unchanged(row: &Compaction, current: &[(u64, Extent)]) -> Vec<Unchanged> {
    let mut current = current.iter().peekable();
    let (mut found, mut copied) = (Vec::new(), 0);
    for (start, piece) in row.placed() {
        let end = start + piece.length;
        while let Some(&(offset, extent)) = current.next_if(|(offset, _)| *offset < end) {
            if let Some(skip) = offset.checked_sub(start)
                && (extent.chunk, extent.chunk_offset) == (piece.chunk, piece.chunk_offset + skip)
                && offset + extent.length <= end
            {
                found.push(Unchanged {
                    offset,
                    extent,
                    copied_to: copied + skip,
                });
            }
        }
        copied += piece.length;
    }
    found
}

/// Returns the extents in the chunk of `seal` that replace `old`, each with its offset in the file. Neighbours are merged.
pub(super) fn extents(old: &[Unchanged], seal: &Seal, since: Revision) -> Vec<(u64, Extent)> {
    let follows = |first: &Unchanged, second: &Unchanged| {
        let length = first.extent.length;
        (first.offset + length, first.copied_to + length) == (second.offset, second.copied_to)
    };
    let merge = |run: &[Unchanged]| {
        let length = run.iter().map(|part| part.extent.length).sum();
        let crc = match length == seal.length {
            true => Some(seal.crc),
            false => checksum::joined(run.iter().map(|part| (part.extent.crc, part.extent.length))),
        };
        let extent = Extent {
            chunk: seal.chunk,
            chunk_offset: run[0].copied_to,
            length,
            crc,
            since,
        };
        (run[0].offset, extent)
    };
    old.chunk_by(follows).map(merge).collect()
}
