use gabion_protocol::Generation;
use gabion_protocol::hint::{Hint, WrittenRange};
use gabion_protocol::messages::master::FoundChunk;
use proptest::prelude::*;

use super::super::found::tests::chunk;
use super::super::notes::joined;
use super::*;

/// A chunk as its writer has left it: the recorded offset, the bytes, and the time and position of its hint.
pub(in crate::procedures::salvage) type Written<'a> = (u64, &'a str, Option<(u64, Position)>);

/// Returns a file with these chunks, which are numbered from 0.
pub(in crate::procedures::salvage) fn file(chunks: &[Written<'_>]) -> FoundFile {
    let piece = |(counter, (offset, bytes, hint)): (u64, &Written<'_>)| Piece {
        found: FoundChunk {
            chunk: chunk(counter),
            generation: Generation(1),
            length: bytes.len() as u64,
            crc: gabion_protocol::checksum::crc(bytes.as_bytes()),
            replicas: Vec::new(),
            stripe: None,
        },
        offset: *offset,
        hint: hint.clone().map_or_else(Hint::default, |(written_us, position)| {
            let origin = Origin {
                written_us,
                replicas: 3,
                position,
                name: None,
            };
            origin.to_hint()
        }),
        is_lost: true,
    };
    let mut file = FoundFile::default();
    file.pieces.extend((0..).zip(chunks).map(piece));
    file
}

/// The chunk of a known file's extents, and its bytes.
const KNOWN: (u64, &str) = (999, "0123456789");

/// Returns the bytes of a file, with dots for gaps.
fn read(content: &Content, chunks: &[Written<'_>]) -> String {
    let mut bytes = ".".repeat(content.length as usize);
    for extent in content.extents.values() {
        let chunk = chunks
            .get(extent.chunk.counter as usize)
            .map_or(KNOWN.1, |chunk| chunk.1);
        let part = &chunk[extent.chunk_offset as usize..][..extent.length as usize];
        bytes.replace_range(extent.offset as usize..end_of(extent) as usize, part);
    }
    bytes
}

/// Returns the salvaged file, its notes, and its extra file.
fn salvaged(chunks: &[Written<'_>], known: Option<&KnownContent>) -> [String; 3] {
    let [content, extra] = lay_out(&file(chunks), known);
    [read(&content, chunks), joined(&content.notes), read(&extra, chunks)]
}

/// Returns a known file with an extent of two bytes for each of `exists`.
fn known(exists: &[bool]) -> KnownContent {
    let extent = |(offset, exists): (u64, &bool)| {
        let extent = SalvagedExtent {
            offset,
            length: 2,
            chunk: chunk(KNOWN.0),
            chunk_offset: offset,
        };
        (extent, *exists)
    };
    KnownContent {
        length: 2 * exists.len() as u64,
        extents: (0..).step_by(2).zip(exists).map(extent).collect(),
    }
}

fn upload(length: Option<u64>) -> Option<(u64, Position)> {
    Some((1, Position::Upload { length }))
}

fn ranges(time: u64, ranges: &[(u64, u64, bool)], length: Option<u64>) -> Option<(u64, Position)> {
    let range = |&(offset, length, is_hole)| WrittenRange {
        offset,
        length,
        is_hole,
    };
    let ranges = ranges.iter().map(range).collect();
    Some((time, Position::Ranges { ranges, length }))
}

#[test]
fn only_an_upload_with_all_announced_bytes_has_no_notes() {
    let parts = |length| {
        [
            (0, "ab", upload(length)),
            (2, "cd", upload(length)),
            (4, "e", upload(length)),
        ]
    };
    let [first, second, third] = parts(Some(5));
    assert_eq!(salvaged(&parts(Some(5)), None), ["abcde", "", ""]);
    assert_eq!(salvaged(&parts(None), None), ["abcde", "end-unknown", ""]);
    assert_eq!(salvaged(&parts(Some(4)), None), ["abcde", "end-unknown", ""]);
    assert_eq!(salvaged(&[first.clone(), third], None), ["ab..e", "gaps", ""]);
    assert_eq!(salvaged(&[first, second], None), ["abcd.", "incomplete,gaps", ""]);
}

#[test]
fn an_upload_gets_its_announced_length_wherever_its_holes_are() {
    for present in 1..16u64 {
        let has = |offset: &u64| present & (1 << offset) != 0;
        let chunks: Vec<_> = (0..4)
            .filter(has)
            .map(|offset| (offset, "x", upload(Some(4))))
            .collect();
        let expected: String = (0..4).map(|offset| if has(&offset) { 'x' } else { '.' }).collect();
        let [bytes, notes, _] = salvaged(&chunks, None);
        assert_eq!((bytes, notes.is_empty()), (expected, present == 15));
    }
}

#[test]
fn an_unsealed_chunk_shows_an_unfinished_upload_unless_it_was_sent_again() {
    let mut found = file(&[(0, "ab", None), (2, "cd", None)]);
    for (offset, notes) in [(2, "end-unknown"), (4, "incomplete")] {
        found.unsealed = vec![offset];
        assert_eq!(joined(&lay_out(&found, None)[0].notes), notes);
    }
}

#[test]
fn a_chunk_that_was_sent_twice_counts_once_and_equal_records_count_twice() {
    let parts = |hint: Option<_>| [(0, "ab", hint.clone()), (2, "cd", hint.clone()), (2, "cd", hint)];
    assert_eq!(salvaged(&parts(upload(None)), None), ["abcd", "end-unknown", ""]);
    // Without a hint, an equal checksum does not show that the third chunk has the bytes of the second.
    assert_eq!(salvaged(&parts(None), None), ["abcd", "guessed,end-unknown", "cd"]);
    let record = |time| (0, "x", Some((time, Position::Append)));
    assert_eq!(salvaged(&[record(1), record(1), record(2)], None)[0], "xx");
    assert_eq!(salvaged(&[(0, "x", None), (0, "x", None)], None), ["", "", "xx"]);
}

#[test]
fn appends_without_hints_are_never_taken_for_the_start_of_an_upload() {
    let chunks = [(0, "X", None), (0, "ab", None), (2, "cd", None), (0, "YYY", None)];
    assert_eq!(salvaged(&chunks, None), ["abcd", "guessed,end-unknown", "XYYY"]);
}

#[test]
fn a_known_file_takes_only_a_compaction_from_chunks_without_hints() {
    let chunks = [(0, "X", None), (2, "2345ab", None), (0, "YY", None)];
    assert_eq!(salvaged(&chunks, Some(&known(&[true; 3]))), ["", "", "X2345abYY"]);
    assert_eq!(
        salvaged(&chunks, Some(&known(&[true, false, false]))),
        ["012345ab", "guessed,from-backup,end-unknown", "XYY"]
    );
}

#[test]
fn changes_are_replayed_on_a_known_file_in_the_order_of_their_times() {
    let chunks = [
        (0, "C", ranges(4, &[(7, 1, false)], None)),
        (0, "ab", Some((3, Position::Append))),
        (0, "AB", ranges(2, &[(0, 1, false), (4, 1, false)], None)),
        (0, "old", ranges(1, &[(0, 1, false)], None)),
    ];
    assert_eq!(
        salvaged(&chunks, Some(&known(&[true, false, true]))),
        ["A1..B5aC", "gaps,edited,appended,from-backup,end-unknown", "old"]
    );
}

#[test]
fn a_record_from_before_a_compaction_is_not_buried_under_it() {
    let chunks = [
        (0, "z", Some((2, Position::Append))),
        (0, "abcd", Some((3, Position::Compaction))),
    ];
    assert_eq!(salvaged(&chunks, None), ["abcdz", "appended,end-unknown", ""]);
}

#[test]
fn a_write_under_a_compaction_is_noted() {
    let chunks = [
        (0, "X", ranges(2, &[(1, 1, false)], None)),
        (0, "abcd", Some((3, Position::Compaction))),
    ];
    assert_eq!(salvaged(&chunks, None), ["abcd", "edited,end-unknown", "X"]);
}

#[test]
fn gathered_ranges_return_to_their_offsets_and_bury_no_record() {
    let range = |offset| WrittenRange {
        offset,
        length: 1,
        is_hole: false,
    };
    let chunks = [
        (0, "z", Some((2, Position::Append))),
        (0, "ad", Some((3, Position::Gathered(vec![range(0), range(3)])))),
    ];
    assert_eq!(salvaged(&chunks, None)[0], "a..dz");
}

#[test]
fn impossible_offsets_and_ranges_leave_the_chunk_as_an_extra() {
    let chunks = [(u64::MAX, "a", None), (0, "b", ranges(1, &[(0, 9, false)], None))];
    assert_eq!(salvaged(&chunks, None), ["", "", "ab"]);
}

proptest! {
    /// Any writes of ranges, found in any order, give the file that a plain array gives.
    #[test]
    fn ranges_are_replayed_like_writes_to_an_array(
        writes in prop::collection::vec((0..20u64, 1..8u64, 0..6u64, prop::option::weighted(0.2, 0..9u64)), 1..12),
        shift in 0..12usize,
    ) {
        let texts: Vec<String> = (b'a'..).zip(&writes).map(|(first, write)| {
            (first..).take(write.1 as usize).map(char::from).collect()
        }).collect();
        let (mut model, mut chunks) = (Vec::new(), Vec::new());
        for ((time, &(offset, length, hole, beyond)), text) in (1..).zip(&writes).zip(&texts) {
            let end = (offset + length) as usize;
            model.resize(model.len().max(end), b'.');
            model[offset as usize..end].copy_from_slice(text.as_bytes());
            model.iter_mut().skip(end).take(hole as usize).for_each(|byte| *byte = b'.');
            let new_length = beyond.map(|beyond| offset + length + beyond);
            model.resize(new_length.map_or(model.len(), |length| length as usize), b'.');
            let hint = ranges(time, &[(offset, length, false), (offset + length, hole, true)], new_length);
            chunks.push((0, text.as_str(), hint));
        }
        chunks.rotate_left(shift % writes.len());
        let [content, extra] = lay_out(&file(&chunks), None);
        prop_assert_eq!(read(&content, &chunks).into_bytes(), model);
        let extents = content.extents.values().chain(extra.extents.values());
        prop_assert_eq!(extents.map(|extent| extent.chunk).collect::<HashSet<_>>().len(), chunks.len());
    }
}
