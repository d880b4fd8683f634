use gabion_protocol::ids::ReplicaId;
use gabion_protocol::inventory::BLOCK_IDS;
use gabion_protocol::{ChunkId, Incarnation, ReplicaNumber, ServerId, Timeline, VolumeId};

use super::*;

const QUIET: Duration = Duration::from_secs(5);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(1000 + seconds)
}

fn copy(number: u64) -> ReplicaId {
    let chunk = ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter: 3 * BLOCK_IDS + number,
    };
    (chunk, ReplicaNumber(number))
}

fn bucket() -> Bucket {
    Bucket::of(copy(0).0)
}

/// A report whose bucket 3 has this digest.
fn report(digest: u64) -> InventoryReport {
    InventoryReport {
        server: ServerId(1),
        incarnation: Incarnation([1; 16]),
        replicas: 5,
        highest: None,
        highest_number: ReplicaNumber(0),
        refused: 0,
        complete: true,
        first: 2,
        digests: vec![[0; 8], digest.to_be_bytes()],
        listed: None,
    }
}

/// The rows' digests: all 0 but bucket 3's.
fn ours(digest: u64, changed: Option<Duration>) -> impl Fn(Bucket) -> Option<BucketDigest> {
    move |of| {
        let digest = if of == bucket() { digest } else { 0 };
        Some(BucketDigest { digest, changed })
    }
}

fn page(ask: BucketRequest, replicas: &[u64], more: bool) -> BucketPage {
    BucketPage {
        ask,
        quiet_ms: 60_000,
        replicas: replicas.iter().map(|number| copy(*number)).collect(),
        more,
    }
}

fn unknown(replicas: &[u64]) -> Differences {
    Differences {
        unknown: replicas.iter().map(|number| copy(*number)).collect(),
        ..Differences::default()
    }
}

/// A tracker that asks for bucket 3.
fn asking() -> (Tracker, BucketRequest) {
    let mut tracker = Tracker::new(1);
    tracker.take(&report(7), ours(8, None), at(0));
    let ask = tracker.ask(QUIET, at(5)).unwrap();
    assert_eq!((ask.bucket, ask.after), (bucket().number(), None));
    (tracker, ask)
}

#[test]
fn only_what_differs_and_stands_still_is_asked_for() {
    let mut tracker = Tracker::new(1);
    tracker.take(&report(7), |_| None, at(0));
    assert_eq!(tracker.ask(QUIET, at(60)), None, "our digests are not ready");
    tracker.take(&report(7), ours(7, None), at(0));
    assert_eq!(tracker.ask(QUIET, at(60)), None, "nothing differs");
    tracker.take(&report(7), ours(8, None), at(60));
    assert_eq!(tracker.ask(QUIET, at(64)), None);
    tracker.take(&report(7), ours(9, None), at(64));
    assert_eq!(tracker.ask(QUIET, at(68)), None, "ours changed");
    tracker.take(&report(6), ours(9, None), at(68));
    assert_eq!(tracker.ask(QUIET, at(72)), None, "theirs changed");
    tracker.take(&report(6), ours(9, Some(at(72))), at(72));
    assert_eq!(tracker.ask(QUIET, at(76)), None, "ours changed and changed back");
    assert!(tracker.ask(QUIET, at(77)).is_some());
    assert_eq!((tracker.reported_buckets(), tracker.differing()), (2, 1));
}

#[test]
fn a_difference_counts_when_it_was_listed_again_after_the_rows_were_read() {
    let (mut tracker, first) = asking();
    assert_eq!(tracker.ask(QUIET, at(6)), Some(first), "the answer may have been lost");
    let listed = page(first, &[1, 2, 3], false);
    assert!(tracker.takes(&listed, QUIET, at(6)));
    assert!(
        tracker.compared(&listed, unknown(&[1, 2]), at(6)).is_empty(),
        "once proves nothing"
    );
    let second = tracker.ask(QUIET, at(6)).unwrap();
    assert!(second.number > first.number);
    assert!(
        !tracker.takes(&listed, QUIET, at(6)),
        "listed before the rows were read"
    );
    assert!(
        tracker.compared(&listed, unknown(&[1, 2]), at(6)).is_empty(),
        "judged twice at once"
    );
    let again = page(second, &[2, 3], false);
    assert!(tracker.takes(&again, QUIET, at(7)));
    assert_eq!(tracker.compared(&again, unknown(&[2, 4]), at(7)), unknown(&[2]));
    assert_eq!(tracker.compared, 1);
    assert_eq!(tracker.ask(QUIET, at(7)), None);
}

#[test]
fn pages_follow_each_other_and_forgotten_copies_are_counted_together() {
    let forgotten = |replicas: &[u64]| Differences {
        forgotten: replicas.iter().map(|number| copy(*number)).collect(),
        ..Differences::default()
    };
    let (mut tracker, mut ask) = asking();
    for (replicas, found, more) in [(&[1, 2][..], &[2][..], true), (&[3, 5], &[], true), (&[6], &[6], false)] {
        let rounds = if found.is_empty() { 1 } else { 2 };
        for _ in 0..rounds {
            assert_eq!(tracker.ask(QUIET, at(6)), Some(ask));
            let page = page(ask, replicas, more);
            assert!(tracker.takes(&page, QUIET, at(6)));
            tracker.compared(&page, forgotten(found), at(6));
            ask = tracker.ask(QUIET, at(6)).unwrap_or(ask);
        }
        if more {
            assert_eq!(ask.after, Some(copy(*replicas.last().unwrap()).0));
        }
    }
    assert_eq!((tracker.forgotten(), tracker.compared), (2, 1));
    tracker.take(&report(8), ours(8, None), at(20));
    assert_eq!((tracker.forgotten(), tracker.differing()), (0, 0), "they are gone");
}

#[test]
fn a_difference_that_stays_is_compared_ever_less_often() {
    let (mut tracker, _) = asking();
    let (mut times, mut second) = (Vec::new(), 5);
    while times.len() < 9 {
        if let Some(ask) = tracker.ask(QUIET, at(second)) {
            times.push(second);
            tracker.compared(&page(ask, &[], false), Differences::default(), at(second));
        }
        second += 1;
    }
    assert_eq!(times, [5, 15, 35, 75, 155, 315, 635, 1235, 1835]);
    tracker.reset_backoff();
    assert!(tracker.ask(QUIET, at(second)).is_some());
}

#[test]
fn what_was_not_asked_for_or_still_changes_is_not_judged() {
    let (mut tracker, ask) = asking();
    let mut other = ask;
    other.bucket += 1;
    assert!(!tracker.takes(&page(other, &[], false), QUIET, at(6)));
    assert!(!tracker.takes(&page(ask, &[2, 1], false), QUIET, at(6)), "not sorted");
    assert!(
        !tracker.takes(&page(ask, &[BLOCK_IDS], false), QUIET, at(6)),
        "of another bucket"
    );
    assert!(
        !tracker.takes(&page(ask, &[], true), QUIET, at(6)),
        "it would never end"
    );
    let mut restless = page(ask, &[1], false);
    restless.quiet_ms = 4_999;
    assert!(!tracker.takes(&restless, QUIET, at(6)));
    assert_eq!(tracker.ask(QUIET, at(10)), None, "it has to stand still first");
    assert!(tracker.ask(QUIET, at(11)).is_some());
    // A server that does not answer holds nobody up.
    tracker.take(&report(7), ours(8, None), at(12));
    assert_eq!(tracker.ask(QUIET, at(42)), None);
}

/// A server of which replica 10 and all later ones were made in its session, and none of the older ones is verified.
fn unverified() -> VerifiedReplicas {
    VerifiedReplicas::since(ReplicaNumber(10))
}

/// A tracker of a bucket that has changed every second for so long, and what it asks for then.
fn changing(seconds: u64) -> (Tracker, Option<BucketRequest>) {
    let mut tracker = Tracker::new(1);
    for second in 0..=seconds {
        tracker.take(&report(second + 1), ours(0, None), at(second));
        assert_eq!(tracker.ask(QUIET, at(second)), None, "it does not stand still");
    }
    let ask = tracker.ask_busy(QUIET, &unverified(), at(seconds));
    (tracker, ask)
}

fn missing(replicas: &[u64]) -> Differences {
    Differences {
        missing: replicas.iter().map(|number| copy(*number)).collect(),
        ..Differences::default()
    }
}

#[test]
fn what_never_stands_still_is_listed_to_see_what_is_there() {
    assert_eq!(changing(4).1, None, "too soon");
    let (mut tracker, ask) = changing(5);
    let ask = ask.unwrap();
    assert_eq!(tracker.ask(QUIET, at(6)), Some(ask), "the answer may have been lost");
    let restless = |ask, replicas, more| BucketPage {
        quiet_ms: 0,
        ..page(ask, replicas, more)
    };
    let first = restless(ask, &[1, 2], true);
    assert!(tracker.takes(&first, QUIET, at(6)));
    assert!(tracker.compared(&first, unknown(&[2]), at(6)).is_empty());
    let ask = tracker.ask(QUIET, at(6)).unwrap();
    assert_eq!(ask.after, Some(copy(2).0), "the next page, not the same once more");
    let last = restless(ask, &[3], false);
    assert!(tracker.takes(&last, QUIET, at(7)));
    assert!(tracker.compared(&last, missing(&[10, 11]), at(7)).is_empty());
    assert_eq!(tracker.listed, Some((bucket(), at(5))), "new ones may be on their way");
}

#[test]
fn an_older_replica_that_is_not_listed_leaves_its_bucket_unverified() {
    let (mut tracker, ask) = changing(5);
    let listed = page(ask.unwrap(), &[1], true);
    assert!(tracker.takes(&listed, QUIET, at(6)));
    assert!(
        tracker.compared(&listed, missing(&[9]), at(6)).is_empty(),
        "nothing is proven"
    );
    assert_eq!(tracker.listed, None);
    assert_eq!(tracker.ask_busy(QUIET, &unverified(), at(6)), None, "not again at once");
    tracker.take(&report(99), ours(0, None), at(15));
    assert!(tracker.ask_busy(QUIET, &unverified(), at(15)).is_some());
}

#[test]
fn what_is_verified_is_not_listed_while_it_changes() {
    let (mut tracker, _) = changing(4);
    let mut verified = unverified();
    verified.mark_verified(bucket());
    tracker.take(&report(99), ours(0, None), at(8));
    assert_eq!(tracker.ask_busy(QUIET, &verified, at(8)), None);
    assert!(tracker.ask_busy(QUIET, &unverified(), at(8)).is_some());
}

#[test]
fn a_loss_shows_before_the_inventory_is_verified_and_lasts_until_the_rows_agree() {
    let mut tracker = Tracker::new(1);
    let mut report = |held, expected, is_verified| {
        tracker.replicas = held;
        (
            tracker.begins_to_lack(Some(expected), is_verified),
            tracker.lacks_replicas == Some(true),
        )
    };
    assert_eq!(
        report(8, 9, false),
        (false, false),
        "a commit has overtaken the first report"
    );
    assert_eq!(report(8, 8, false), (false, false), "an ordinary restart");
    assert_eq!(report(8, 9, true), (false, false));
    assert_eq!(report(4, 9, false), (true, true));
    assert_eq!(report(4, 9, true), (false, true), "the replicas are only suspected");
    assert_eq!(report(4, 4, true), (false, false));
}
