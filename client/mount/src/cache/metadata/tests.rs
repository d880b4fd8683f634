use gabion_client::{EntryKind, Ino};
use gabion_protocol::messages::master::{FileTime, PosixStat};
use proptest::prelude::*;

use super::*;

const LIFETIME: Duration = Duration::from_secs(3600);

pub(crate) fn file(generation: u32, length: u64) -> Metadata {
    let entry = gabion_client::Entry {
        name: "f".to_owned(),
        ino: Ino(2),
        kind: EntryKind::File,
        length,
        crc: 0,
        replicas: 3,
        chunk_bytes: 1 << 20,
        children: 1,
        mode: 0o644,
        modified_ms: 0,
        degraded: false,
    };
    let mut file = Metadata {
        generation,
        parent: Some(Ino::ROOT),
        ..Metadata::new(entry)
    };
    let time = FileTime::from_ms(0);
    file.posix = Some(PosixStat {
        links: 1,
        special: None,
        accessed: time,
        modified: time,
        changed: time,
    });
    file
}

/// Returns a valid answer about a file, which has just arrived.
pub(crate) fn answer(generation: u32, length: u64) -> Answer {
    let (file, now) = (Arc::new(file(generation, length)), Instant::now());
    let mut answer = Answer::outdated(Arc::clone(&file), now - Duration::from_secs(1), now);
    assert!(answer.take_query_answer(&file, now, now));
    answer
}

/// Returns a function that gives the time some seconds from now.
fn clock() -> impl Fn(u64) -> Instant {
    let start = Instant::now();
    move |seconds| start + Duration::from_secs(seconds)
}

#[test]
fn newer_content_is_taken_after_a_change_or_leaves_the_answer_behind() {
    for generation in [6, u32::MAX / 2] {
        let (mut answer, at, newer) = (answer(5, 10), clock(), Arc::new(file(generation, 20)));
        answer.change(at(2));
        assert!(!answer.take_query_answer(&newer, at(1), at(3)));
        assert_eq!((answer.metadata.entry.length, answer.is_behind()), (10, true));
        assert!(answer.take_query_answer(&newer, at(2), at(3)));
        assert_eq!((answer.metadata.entry.length, answer.is_behind()), (20, false));
    }
}

#[test]
fn a_lower_generation_is_a_restore_only_if_its_question_came_later() {
    for (known, lower) in [(9, 3), (0, u32::MAX)] {
        let (mut answer, at) = (answer(known, 10), clock());
        let (before, lower) = (answer.clone(), Arc::new(file(lower, 10)));
        assert!(!answer.take_query_answer(&lower, before.asked().unwrap(), at(1)));
        assert!(answer.take_query_answer(&lower, at(1), at(2)) && answer.breaks_with(&before));
    }
}

#[test]
fn a_restored_file_of_the_same_generation_differs_by_its_time() {
    let (before, mut after) = (answer(4, 10), answer(4, 10));
    assert!(!after.may_differ_from(&before));
    Arc::make_mut(&mut after.metadata).entry.modified_ms += 1;
    assert!(after.may_differ_from(&before));
}

#[test]
fn the_latest_question_decides_whether_a_file_is_gone() {
    let (mut answer, at) = (answer(5, 10), clock());
    answer.miss(None, at(2));
    assert!(!answer.take_query_answer(&file(6, 10).into(), at(1), at(4)) && answer.is_gone());
    assert!(answer.take_query_answer(&file(5, 10).into(), at(3), at(4)));
    answer.miss(None, at(2));
    assert_eq!((answer.is_gone(), answer.metadata.parent), (false, Some(Ino::ROOT)));
}

#[test]
fn an_open_file_keeps_its_answer_and_its_lookup_while_others_are_evicted() {
    let (cache, at) = (Cache::new(LIFETIME, NonZeroUsize::MIN), clock());
    let look_up = |node| cache.looked_up(Node(1), "f", &Stat::new(Node(node), file(0, node), LIFETIME));
    look_up(2);
    cache.open(Node(2), file(0, 2), at(1));
    (3..9).for_each(look_up);
    cache.store_query_answer(Node(2), file(1, 20), at(2));
    assert!(cache.recent_lookup(Node(2)).is_some() && cache.recent_lookup(Node(3)).is_none());
    assert_eq!(cache.close(Node(2)).metadata.entry.length, 20);
    look_up(9);
    assert!(cache.recent_lookup(Node(2)).is_none());
}

#[test]
fn an_open_that_overlaps_a_change_begins_without_a_valid_answer() {
    for report in [Cache::outdate, Cache::noticed] {
        let (cache, at) = (Cache::new(LIFETIME, NonZeroUsize::MIN), clock());
        report(&cache, Node(2));
        assert!(!cache.is_valid(cache.open(Node(2), file(0, 0), at(0)).asked()));
        assert!(cache.is_valid(cache.open(Node(2), file(0, 0), at(60)).asked()));
    }
}

/// What a request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Query,
    OwnChange,
    /// Its answer is the leader's notice.
    ForeignChange,
}

#[derive(Debug)]
struct Request {
    kind: Purpose,
    changes_content: bool,
    sent: Instant,
    /// What the masters had after they carried it out.
    result: Option<Arc<Metadata>>,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Each step sends a request, carries one out, or delivers its answer. The time of the file's last change counts its changes.
    #[test]
    fn a_valid_answer_has_every_change_that_is_older_or_was_reported(
        steps in prop::collection::vec((0..4usize, 0..3usize, any::<bool>()), 0..60),
    ) {
        let (mut answer, at) = (answer(0, 0), clock());
        let (mut stored, mut reported) = (file(0, 0), 0);
        let mut history = vec![(answer.asked().unwrap(), 0)];
        let mut requests: [Option<Request>; 4] = Default::default();
        for (second, (slot, kind, changes_content)) in (1..).zip(steps) {
            let now = at(second);
            requests[slot] = match requests[slot].take() {
                None => {
                    let kind = [Purpose::Query, Purpose::OwnChange, Purpose::ForeignChange][kind];
                    Some(Request { kind, changes_content, sent: now, result: None })
                }
                Some(request @ Request { result: None, .. }) => {
                    if request.kind != Purpose::Query {
                        stored.changed_ms += 1;
                        stored.generation += u32::from(request.changes_content);
                        history.push((now, stored.changed_ms));
                    }
                    Some(Request { result: Some(Arc::new(stored.clone())), ..request })
                }
                Some(Request { kind, sent, result: Some(result), .. }) => {
                    match kind {
                        Purpose::Query => _ = answer.take_query_answer(&result, sent, now),
                        Purpose::OwnChange => answer.take_command_answer(&result, sent, now),
                        Purpose::ForeignChange => answer.notice(now),
                    }
                    if kind != Purpose::Query {
                        reported = reported.max(result.changed_ms);
                    }
                    None
                }
            };
            if let Some(asked) = answer.asked() {
                let (_, older) = history.iter().rfind(|(time, _)| *time <= asked).unwrap();
                prop_assert!(answer.metadata.changed_ms >= reported.max(*older), "{answer:?}");
            }
        }
        // A query that overlaps nothing always gives a valid answer.
        prop_assert!(answer.take_query_answer(&Arc::new(stored), at(100), at(101)));
        prop_assert_eq!(answer.asked(), Some(at(100)));
    }
}
