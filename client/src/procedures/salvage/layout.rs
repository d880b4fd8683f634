//! Decides where in a file its chunks belong. Nothing here does input or output.
//!
//! The file begins as what is left of it in the masters' metadata. Chunks without hints are placed next, as far as their
//! offsets can be trusted. Then the writes with hints are replayed in the order of their times. Chunks that end up
//! without a place go into a second file, so that nothing is lost.
//!
//! Invariant: the same chunks give the same layout, whether or not some of them have been adopted since.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;

use gabion_protocol::hint::{Origin, Position};
use gabion_protocol::limits::FILE_BYTES_MAX;
use gabion_protocol::messages::master::SalvagedExtent;

use super::found::{FoundFile, Piece};
use super::notes::{Note, Notes};

/// What the masters still know of a file.
#[derive(Debug, Default)]
pub(super) struct KnownContent {
    pub(super) length: u64,
    /// Its extents in file order, each with whether its chunk still exists.
    pub(super) extents: Vec<(SalvagedExtent, bool)>,
}

/// The content of a file to create.
#[derive(Debug, Default)]
pub(super) struct Content {
    /// The extents by their offsets. They do not overlap.
    pub(super) extents: BTreeMap<u64, SalvagedExtent>,
    pub(super) length: u64,
    pub(super) notes: Notes,
}

impl Content {
    /// Returns the ranges that no extent holds.
    pub(super) fn gaps(&self) -> Vec<Range<u64>> {
        let ends = std::iter::once(0).chain(self.extents.values().map(end_of));
        let starts = self.extents.keys().copied().chain([self.length]);
        let between = ends.zip(starts).map(|(end, start)| end..start);
        between.filter(|gap| !gap.is_empty()).collect()
    }

    /// Returns whether an extent holds any byte of `range`.
    fn overlaps(&self, range: &Range<u64>) -> bool {
        let last = self.extents.range(..range.end).next_back();
        !range.is_empty() && last.is_some_and(|(_, extent)| end_of(extent) > range.start)
    }

    /// Makes `range` a gap.
    fn clear(&mut self, range: &Range<u64>) {
        let mut kept = Vec::new();
        while self.overlaps(range)
            && let Some((_, &extent)) = self.extents.range(..range.end).next_back()
        {
            self.extents.remove(&extent.offset);
            kept.extend([part(extent, 0..range.start), part(extent, range.end..u64::MAX)]);
        }
        let kept = kept.into_iter().flatten();
        self.extents.extend(kept.map(|extent| (extent.offset, extent)));
    }

    /// Puts `length` bytes of `piece`, from `chunk_offset` on, at `offset`. Does nothing if the chunk has no such bytes or
    /// no file has such an offset: records and hints come from clients, and nobody has checked them.
    fn put(&mut self, piece: &Piece, chunk_offset: u64, offset: u64, length: u64) {
        let end = offset.saturating_add(length);
        if length == 0 || end > FILE_BYTES_MAX || chunk_offset.saturating_add(length) > piece.found.length {
            return;
        }
        self.clear(&(offset..end));
        let extent = SalvagedExtent {
            offset,
            length,
            chunk: piece.found.chunk,
            chunk_offset,
        };
        self.extents.insert(offset, extent);
        self.length = self.length.max(end);
    }

    fn put_whole(&mut self, piece: &Piece, offset: u64) {
        self.put(piece, 0, offset, piece.found.length);
    }

    /// Notes if a write to `range` replaces other bytes.
    fn note_overwrite(&mut self, range: &Range<u64>) {
        if self.overlaps(range) {
            self.notes.insert(Note::Edited);
        }
    }
}

fn end_of(extent: &SalvagedExtent) -> u64 {
    extent.offset + extent.length
}

/// Returns the part of `extent` that is within `range`, if there is one.
fn part(extent: SalvagedExtent, range: Range<u64>) -> Option<SalvagedExtent> {
    let (offset, end) = (extent.offset.max(range.start), end_of(&extent).min(range.end));
    (offset < end).then(|| SalvagedExtent {
        offset,
        length: end - offset,
        chunk: extent.chunk,
        chunk_offset: extent.chunk_offset + (offset - extent.offset),
    })
}

/// Returns the range that `piece` has according to its recorded offset.
fn recorded(piece: &Piece) -> Range<u64> {
    piece.offset..piece.offset.saturating_add(piece.found.length)
}

/// Returns the content of the salvaged file, and that of the file for its extra chunks. Either may have no extents.
pub(super) fn lay_out(file: &FoundFile, known: Option<&KnownContent>) -> [Content; 2] {
    let (mut unhinted, mut hinted, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
    for piece in &file.pieces {
        let origin = piece.hint.origin();
        match origin {
            // A chunk that was sent again after a failure is there twice. Only its hint shows that both are the same write.
            Some(origin) if !seen.insert((origin.written_us, recorded(piece), piece.found.crc)) => {}
            Some(origin) => hinted.push((origin, piece)),
            None => unhinted.push(piece),
        }
    }
    hinted.sort_by_key(|(origin, piece)| (origin.written_us, piece.offset));

    let mut content = Content::default();
    match known {
        Some(known) => place_in_known_file(&mut content, known, &unhinted),
        None => place_by_offset(&mut content, &unhinted),
    }
    replay(&mut content, &hinted);

    let placed: HashSet<_> = content.extents.values().map(|extent| extent.chunk).collect();
    let pieces = || unhinted.iter().chain(hinted.iter().map(|(_, piece)| piece));
    let mut extra = Content::default();
    for piece in pieces().filter(|piece| !placed.contains(&piece.found.chunk)) {
        extra.put_whole(piece, extra.length);
    }
    extra.notes.insert(Note::Extra);
    if pieces().all(|piece| !placed.contains(&piece.found.chunk)) {
        // The file would only be a copy of what the masters have anyway.
        extra.notes.extend(notes_on_replicas(file));
        return [Content::default(), extra];
    }
    let new: HashSet<_> = pieces().map(|piece| piece.found.chunk).collect();
    if !placed.is_subset(&new) {
        content.notes.insert(Note::FromBackup);
    }
    let is_only_uploaded = known.is_none() && unhinted.is_empty() && hinted.iter().all(|(origin, _)| is_upload(origin));
    note_completeness(
        &mut content,
        file,
        announced_length(&hinted).filter(|_| is_only_uploaded),
    );
    [content, extra]
}

/// Places chunks without hints in a file of which nothing else is known.
///
/// Uploads and compaction record true offsets. Appends and overwrites record offsets from their own start, which is
/// mostly 0. So chunks are believed in the order of their age as long as they do not overlap, and a chunk at offset 0 only
/// if it has no rival or fits exactly.
fn place_by_offset(content: &mut Content, pieces: &[&Piece]) {
    let (at_start, later): (Vec<&Piece>, Vec<&Piece>) = pieces.iter().partition(|piece| piece.offset == 0);
    for piece in later {
        if !content.overlaps(&recorded(piece)) {
            content.put_whole(piece, piece.offset);
        }
    }
    let second_offset = content.extents.keys().next().copied();
    let first = match &at_start[..] {
        [only] if !content.overlaps(&recorded(only)) => Some(only),
        rivals => rivals.iter().find(|piece| Some(piece.found.length) == second_offset),
    };
    if let Some(first) = first {
        content.put_whole(first, 0);
    }
    if !content.extents.is_empty() && content.extents.len() < pieces.len() {
        content.notes.insert(Note::Guessed);
    }
}

/// Starts with the extents that are left of a known file, and places chunks without hints in it.
///
/// All those chunks are appends, overwrites or compactions, and only the latter record true offsets. A compaction begins
/// and ends at the boundaries of extents, or goes beyond the end, and the chunks that it has replaced are gone.
fn place_in_known_file(content: &mut Content, known: &KnownContent, pieces: &[&Piece]) {
    let (mut starts, mut ends) = (BTreeSet::new(), BTreeSet::new());
    for (extent, exists) in &known.extents {
        if *exists {
            content.extents.insert(extent.offset, *extent);
        } else {
            starts.insert(extent.offset);
            ends.insert(end_of(extent));
        }
    }
    content.length = known.length;
    let mut longest_first = pieces.to_vec();
    longest_first.sort_by_key(|piece| Reverse(piece.found.length));
    for piece in longest_first {
        let range = recorded(piece);
        let fits = starts.contains(&range.start) && (ends.contains(&range.end) || range.end > known.length);
        if fits && !content.overlaps(&range) {
            content.put_whole(piece, range.start);
            content.notes.insert(Note::Guessed);
        }
    }
}

fn is_upload(origin: &Origin) -> bool {
    matches!(origin.position, Position::Upload { .. })
}

/// Returns the length that the file's latest upload has announced.
fn announced_length(writes: &[(Origin, &Piece)]) -> Option<u64> {
    let length = |(origin, _): &(Origin, _)| match origin.position {
        Position::Upload { length } => length.filter(|length| *length <= FILE_BYTES_MAX),
        _ => None,
    };
    writes.iter().rev().find_map(length)
}

/// Applies `writes` in their order, the upload first: it precedes all changes, whatever the clocks say.
fn replay(content: &mut Content, writes: &[(Origin, &Piece)]) {
    let (uploaded, changes): (Vec<_>, Vec<_>) = writes.iter().partition(|(origin, _)| is_upload(origin));
    for (_, piece) in uploaded {
        content.note_overwrite(&recorded(piece));
        content.put_whole(piece, piece.offset);
    }
    // A hole at the end of the file has no chunk.
    content.length = content.length.max(announced_length(writes).unwrap_or(0));
    // The records that a compaction has replaced are gone, so the remaining ones cannot be counted from the start.
    let end_of_compaction = |(origin, piece): &(Origin, &Piece)| match &origin.position {
        Position::Compaction => Some(recorded(piece).end),
        Position::Gathered(ranges) => ranges.last().map(|last| last.offset.saturating_add(last.length)),
        Position::Upload { .. } | Position::Append | Position::Ranges { .. } => None,
    };
    let compacted_end = writes.iter().filter_map(end_of_compaction).max().unwrap_or(0);
    let mut has_overwrites = false;
    for (origin, piece) in changes {
        has_overwrites |= matches!(origin.position, Position::Ranges { .. });
        match &origin.position {
            Position::Upload { .. } | Position::Compaction => {
                // A write that was in flight when the compaction began looks older than it, but has replaced its bytes.
                if has_overwrites {
                    content.note_overwrite(&recorded(piece));
                }
                content.put_whole(piece, piece.offset);
            }
            Position::Gathered(ranges) => {
                let mut chunk_offset = 0u64;
                for copied in ranges {
                    content.put(piece, chunk_offset, copied.offset, copied.length);
                    chunk_offset = chunk_offset.saturating_add(copied.length);
                }
                content.notes.insert(Note::Edited);
            }
            Position::Append => {
                content.put_whole(piece, content.length.max(compacted_end));
                content.notes.insert(Note::Appended);
            }
            Position::Ranges { ranges, length } => {
                let mut chunk_offset = 0u64;
                for written in ranges {
                    let range = written.offset..written.offset.saturating_add(written.length);
                    content.note_overwrite(&range);
                    if written.is_hole {
                        content.clear(&range);
                    } else {
                        content.put(piece, chunk_offset, written.offset, written.length);
                        chunk_offset = chunk_offset.saturating_add(written.length);
                    }
                }
                if let Some(length) = length.filter(|length| *length <= FILE_BYTES_MAX) {
                    content.note_overwrite(&(length..u64::MAX));
                    content.clear(&(length..u64::MAX));
                    content.length = length;
                }
            }
        }
    }
}

fn notes_on_replicas(file: &FoundFile) -> impl Iterator<Item = Note> {
    let notes = [
        (file.has_damage, Note::Damaged),
        (file.has_quarantined, Note::Quarantined),
        (file.has_disagreement, Note::ReplicasDiffer),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
}

/// Notes what may be missing. `announced` is the length that the file must have, if that is known.
fn note_completeness(content: &mut Content, file: &FoundFile, announced: Option<u64>) {
    content.notes.extend(notes_on_replicas(file));
    if !content.gaps().is_empty() {
        content.notes.insert(Note::Gaps);
    }
    let is_missing = |offset: &u64| !content.overlaps(&(*offset..offset.saturating_add(1)));
    // The chunks do not show whether the rest was a hole or was never written.
    let data_end = content.extents.values().next_back().map_or(0, end_of);
    if announced.is_some_and(|length| data_end < length) || file.unsealed.iter().any(is_missing) {
        content.notes.insert(Note::Incomplete);
    } else if announced != Some(content.length) {
        content.notes.insert(Note::EndUnknown);
    }
}

#[cfg(test)]
pub(super) mod tests;
