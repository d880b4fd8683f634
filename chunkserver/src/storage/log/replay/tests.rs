use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::super::{BlobLocation, Entry, Tail};
use super::*;

/// A log of small segments: four entries of [`blob`] fill one.
fn made(dir: &Path) -> (Arc<Log>, Position) {
    let log = Arc::new(Log::new(dir, 64 << 10));
    let first = log.begin().unwrap();
    (log, first)
}

fn blob(number: u64) -> Bytes {
    Bytes::from(vec![number as u8 | 1; 20_000])
}

fn rows(number: u64) -> Vec<u8> {
    format!("rows of {number}").into_bytes()
}

/// Appends entries, each with a blob and its own rows; the spots of the blobs.
fn append(tail: &mut Tail, numbers: impl Iterator<Item = u64>) -> Vec<BlobLocation> {
    let one = |number| {
        let mut entry = tail.begin().unwrap();
        assert_eq!(entry.at().number, number);
        let spot = entry.push(blob(number));
        tail.append(&entry, &rows(number)).unwrap();
        spot
    };
    numbers.map(one).collect()
}

/// What a start would find.
fn replayed(dir: &Path, from: Position) -> Result<(Vec<Vec<u8>>, Position), DiskError> {
    let mut found = Vec::new();
    let end = Log::open(dir)?.replay(from, |rows, _| {
        found.push(rows.to_vec());
        Ok(())
    })?;
    Ok((found, end))
}

fn all_rows(numbers: Range<u64>) -> Vec<Vec<u8>> {
    numbers.map(rows).collect()
}

fn overwrite(log: &Log, segment: u32, at: u64, bytes: &[u8]) {
    let file = File::options().write(true).open(log.path(segment)).unwrap();
    file.write_all_at(bytes, at).unwrap();
}

fn flip(log: &Log, segment: u32, at: u64) {
    let mut byte = [0];
    File::open(log.path(segment))
        .unwrap()
        .read_exact_at(&mut byte, at)
        .unwrap();
    overwrite(log, segment, at, &[byte[0] ^ 0x10]);
}

#[test]
fn entries_come_back_in_order_from_any_place() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    let mut places = vec![first];
    for number in 1..9 {
        append(&mut tail, std::iter::once(number));
        places.push(tail.at());
    }
    assert_eq!(
        (places[4].segment, places[5].segment),
        (1, 2),
        "the fourth reaches beyond"
    );
    for (from, place) in (1..).zip(&places) {
        assert_eq!(replayed(dir.path(), *place).unwrap(), (all_rows(from..9), tail.at()));
    }
    // The next segment is there before it is needed.
    log.make_segment(3).unwrap();
    assert_eq!(replayed(dir.path(), first).unwrap(), (all_rows(1..9), tail.at()));
    let spots = append(&mut tail, 9..13);
    assert_eq!(replayed(dir.path(), first).unwrap().0, all_rows(1..13));
    assert_eq!(log.read(spots[0]).unwrap(), Some(blob(9)));
    assert_eq!(log.read_cached(spots[3]), Some(blob(12)));
    log.retire(1, 0).unwrap();
    assert_eq!(replayed(dir.path(), places[5]).unwrap().0, all_rows(6..13));
    assert_eq!(
        replayed(dir.path(), first).unwrap().0,
        all_rows(5..13),
        "a missing segment is skipped"
    );
}

/// A power cut keeps any of the blocks of the entry that was being written, and loses the others.
#[test]
fn an_entry_cut_short_is_none_and_the_next_takes_its_place() {
    for lost in 1_u32..1 << 6 {
        let dir = tempfile::tempdir().unwrap();
        let (log, first) = made(dir.path());
        let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
        append(&mut tail, 1..2);
        let before = tail.at();
        append(&mut tail, 2..3);
        let blocks = (tail.at().offset - before.offset) / BLOCK_BYTES;
        assert_eq!(blocks, 5);
        for block in (0..blocks).filter(|block| lost >> block & 1 == 1) {
            overwrite(
                &log,
                1,
                u64::from(before.offset + block * BLOCK_BYTES),
                &[0; BLOCK_BYTES as usize],
            );
        }
        if lost == 1 << 5 {
            // Nothing is lost, but nobody was told of the entry.
            assert_eq!(replayed(dir.path(), first).unwrap(), (all_rows(1..3), tail.at()));
            continue;
        }
        assert_eq!(
            replayed(dir.path(), first).unwrap(),
            (all_rows(1..2), before),
            "{lost:b}"
        );
        let mut tail = Tail::new(log, before).unwrap();
        append(&mut tail, 2..5);
        assert_eq!(
            replayed(dir.path(), first).unwrap(),
            (all_rows(1..5), tail.at()),
            "{lost:b}"
        );
    }
}

/// What was acknowledged and is damaged is never taken for the end, wherever the next entry lies.
#[test]
fn damage_before_the_end_is_no_end() {
    for number in 1..6 {
        let dir = tempfile::tempdir().unwrap();
        let (log, first) = made(dir.path());
        let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
        let spots = append(&mut tail, 1..7);
        let spot = spots[number - 1];
        let (head, rows) = (u64::from(spot.offset) - 20, u64::from(spot.offset + spot.length));
        let mut others = all_rows(1..7);
        others.remove(number - 1);
        for at in [head, head - 32, head + 19, rows] {
            flip(&log, spot.segment, at);
            assert_eq!(
                replayed(dir.path(), first).unwrap(),
                (all_rows(1..7), tail.at()),
                "one bit is corrected"
            );
            flip(&log, spot.segment, at ^ 1);
            assert_eq!(replayed(dir.path(), first).unwrap(), (others.clone(), tail.at()));
            flip(&log, spot.segment, at);
            flip(&log, spot.segment, at ^ 1);
        }
        // A chunk's bytes are its own matter: its CRCs tell.
        flip(&log, spot.segment, u64::from(spot.offset) + 7);
        assert_eq!(replayed(dir.path(), first).unwrap().0, all_rows(1..7));
    }
}

/// The same where every entry fills a segment of its own, so that the next one lies two further.
#[test]
fn damage_of_a_whole_segment_is_no_end() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    for number in 1..5 {
        let mut entry = tail.begin().unwrap();
        assert_eq!(entry.push(Bytes::from(vec![7; 100_000])).segment, number);
        tail.append(&entry, &rows(u64::from(number))).unwrap();
    }
    for number in 1..4 {
        let flip_two_bits = || (9..11).for_each(|at| flip(&log, number, at));
        flip_two_bits();
        let (damaged, mut replayed) = (Log::open(dir.path()).unwrap(), 0);
        let count = |_: &[u8], _| {
            replayed += 1;
            Ok(())
        };
        assert_eq!(damaged.replay(first, count).unwrap(), tail.at());
        assert_eq!(replayed, 3);
        assert!(damaged.damage()[0].starts_with(&format!("log entry {number} ")));
        flip_two_bits();
    }
    assert_eq!(replayed(dir.path(), first).unwrap().0, all_rows(1..5));
}

/// Whoever empties a segment finds what can be found, also behind damage.
#[test]
fn all_rows_of_a_segment_are_found_but_for_damaged_ones() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    let spots = append(&mut tail, 1..7);
    let found = |segment| {
        let mut found = Vec::new();
        let add = |_, rows: &[u8]| {
            found.push(rows.to_vec());
            Ok(())
        };
        log.rows_in(segment, add).unwrap();
        found
    };
    assert_eq!((found(1), found(2)), (all_rows(1..5), all_rows(5..7)));
    flip(&log, 1, u64::from(spots[1].offset) - 20);
    flip(&log, 1, u64::from(spots[2].offset + spots[2].length));
    assert_eq!(found(1), [rows(1), rows(4)]);
}

/// A start without room does not know the log's end, and must not take a part of it for what can go.
#[test]
fn what_a_start_finds_is_not_there_for_later() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    append(&mut Tail::new(log, first).unwrap(), 1..9);
    Log::open(dir.path()).unwrap().remove_spares(0).unwrap();
    assert_eq!(replayed(dir.path(), first).unwrap().0, all_rows(1..9));
}

/// Blocks that were another log's, or an earlier segment's, hold entries that look right and do not belong here.
#[test]
fn what_an_earlier_use_left_is_nothing() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    append(&mut tail, 1..7);
    let (elsewhere, other_first) = made(other.path());
    std::fs::copy(log.path(1), elsewhere.path(1)).unwrap();
    assert_eq!(replayed(other.path(), other_first).unwrap(), (vec![], other_first));
    std::fs::copy(log.path(1), log.path(3)).unwrap();
    std::fs::copy(log.path(2), log.path(4)).unwrap();
    assert_eq!(replayed(dir.path(), first).unwrap(), (all_rows(1..7), tail.at()));
}

/// What was made for later goes where there is no room, and nothing else.
#[test]
fn a_segment_goes_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    let spots = append(&mut tail, 1..9);
    let second = tail.at();
    log.make_segment(3).unwrap();
    log.remove_spares(0).unwrap();
    assert!(!log.path(3).exists());
    assert_eq!(replayed(dir.path(), first).unwrap(), (all_rows(1..9), second));
    log.retire(1, 0).unwrap();
    assert!(!log.path(1).exists());
    assert_eq!((log.read(spots[0]).unwrap(), log.read_cached(spots[0])), (None, None));
    assert_eq!(log.read(spots[7]).unwrap(), Some(blob(8)));
    append(&mut tail, 9..10);
    assert_eq!(replayed(dir.path(), second).unwrap(), (all_rows(9..10), tail.at()));
}

#[test]
fn the_search_for_later_entries_skips_the_unused_space_of_a_segment() {
    const SEGMENT: u64 = 64 << 20;
    let dir = tempfile::tempdir().unwrap();
    let log = Arc::new(Log::new(dir.path(), SEGMENT));
    let first = log.begin().unwrap();
    append(&mut Tail::new(Arc::clone(&log), first).unwrap(), 1..5);
    assert_eq!(replayed(dir.path(), first).unwrap().0, all_rows(1..5));
    // Unused space that has been read is in the page cache, and then counts as written.
    let file = File::open(log.path(first.segment)).unwrap();
    assert_eq!(next_written(&file, SEGMENT / 2), None);
}

#[gabion_simulated_kernel::test]
fn a_segment_from_a_killed_process_survives_a_later_power_cut() {
    for _ in 0..20 {
        let (dir, after_cut) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (killed, first) = made(dir.path());
        File::create(killed.path(2)).unwrap().set_len(64 << 10).unwrap();
        let log = Arc::new(Log::open(dir.path()).unwrap());
        let end = log.replay(first, |_, _| Ok(())).unwrap();
        append(&mut Tail::new(log, end).unwrap(), 1..7);
        gabion_simulated_kernel::disk::move_to_copy(dir.path(), after_cut.path(), true);
        assert_eq!(replayed(after_cut.path(), first).unwrap().0, all_rows(1..7));
    }
}

#[test]
fn a_recycled_segment_replays_only_its_new_entries() {
    let dir = tempfile::tempdir().unwrap();
    let (log, first) = made(dir.path());
    let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
    let spots = append(&mut tail, 1..6);
    let (from, old) = (tail.at(), std::fs::read(log.path(1)).unwrap());
    log.retire(1, 1).unwrap();
    assert!(std::fs::read(log.path(3)).unwrap() == old[..64 << 10]);
    assert_eq!(log.read(spots[0]).unwrap(), None);
    // All entries have the same length, so an old one begins exactly where the log ends.
    for number in 6..13 {
        assert_eq!(replayed(dir.path(), from).unwrap(), (all_rows(6..number), tail.at()));
        append(&mut tail, number..number + 1);
    }
}

/// The data has everything right, even the secret id of the log, to pass for an entry after its segment has become the third.
#[test]
fn data_that_imitates_a_future_entry_is_never_replayed() {
    for split in 0..5 {
        let dir = tempfile::tempdir().unwrap();
        let (log, first) = made(dir.path());
        let future = Position {
            number: 9,
            segment: 3,
            offset: 5 * BLOCK_BYTES,
            ..first
        };
        let imitation = Entry::new(future).frame(b"imitated rows").unwrap();
        let padding = vec![1; future.offset as usize - imitation.head.len()];
        let mut data = Bytes::from([&padding[..], &imitation.head, &imitation.rows].concat());
        let mut tail = Tail::new(Arc::clone(&log), first).unwrap();
        let mut entry = tail.begin().unwrap();
        entry.push(data.split_to(padding.len() + split));
        entry.push(data);
        tail.append(&entry, &rows(1)).unwrap();
        append(&mut tail, 2..5);
        let from = tail.at();
        log.retire(1, 1).unwrap();
        append(&mut tail, 5..9);
        assert_eq!(tail.at(), future);
        assert_eq!(replayed(dir.path(), from).unwrap(), (all_rows(5..9), future));
    }
}
