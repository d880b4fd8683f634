use super::*;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Segments of 64 MiB, of which so many MiB are wanted.
fn held(live: &[u64]) -> Vec<SegmentUsage> {
    let held = live.iter().zip(1..).map(|(live, segment)| SegmentUsage {
        segment,
        size: 64 * MIB,
        live: live * MIB,
    });
    held.collect()
}

fn chosen(live: &[u64], free: u64) -> Vec<u32> {
    select_segments(&held(live), free, 64 * MIB, false)
        .into_iter()
        .collect()
}

#[test]
fn a_full_disk_is_cleaned_of_garbage_that_would_otherwise_stay() {
    let held = held(&[54; 8]);
    let is_cleaned = |is_full| !select_segments(&held, 1024 * MIB, 64 * MIB, is_full).is_empty();
    assert_eq!([false, true].map(is_cleaned), [false, true]);
}

#[test]
fn little_garbage_is_left_and_much_is_taken_where_it_costs_least() {
    assert_eq!(chosen(&[], 100 * GIB), [0; 0]);
    assert_eq!(chosen(&[64, 64, 32, 48], 100 * GIB), [0; 0], "less than a segment");
    assert_eq!(chosen(&[64, 64, 64, 0, 0], 100 * GIB), [0; 0], "less than half");
    assert_eq!(chosen(&[64, 40, 10, 12, 30], 100 * GIB), [3, 4, 5]);
    // One round moves at most 128 MiB.
    assert_eq!(chosen(&[30, 32, 31, 32, 31, 30], 100 * GIB), [1, 3, 5, 6]);
    assert_eq!(
        chosen(&[33, 33, 33, 33, 0], 100 * GIB),
        [5],
        "the others would cost more than they free"
    );
}

#[test]
fn a_crowded_disk_takes_what_it_can_get_and_has_room_for() {
    assert_eq!(
        chosen(&[50, 50, 50, 50, 50], 65 * MIB),
        [0; 0],
        "no room to write any again"
    );
    assert_eq!(chosen(&[50, 20, 10, 50, 50], 64 * MIB), [2, 3]);
    assert_eq!(chosen(&[50, 50, 50, 50, 64, 45], 69 * MIB), [0; 0]);
    assert_eq!(chosen(&[50, 50, 50, 50, 30], 80 * MIB), [5]);
    assert_eq!(chosen(&[64, 64, 0], 0), [3], "this one needs none");
}

#[test]
fn the_cleaner_is_woken_for_much_or_for_whoever_wants_room() {
    let (waker, woken) = waker();
    waker.freed(FREED_MIN - 1, false);
    assert!(woken.woken.try_recv().is_err());
    waker.freed(1, false);
    waker.freed(1, false);
    assert_eq!(woken.wait(), Some(false));
    assert!(woken.woken.try_recv().is_err(), "it was looked at");
    waker.freed(1, true);
    assert_eq!(woken.wait(), Some(false), "a full segment");
    waker.want_room();
    waker.want_room();
    assert_eq!(woken.wait(), Some(true));
    drop(waker);
    assert_eq!(woken.wait(), None);
}
