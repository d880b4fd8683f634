use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::storage::testing::chunk;

const MIB: u64 = 1 << 20;
const START: Duration = Duration::ZERO;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs streams on a modelled disk for a minute, and returns each one's share of the disk's rate. A stream is a request size, and
/// the pause between the end of a request and the arrival of the next.
fn shares(streams: &[(u64, Duration)], key: impl Fn(usize) -> Option<Account>) -> Vec<f64> {
    let (mut turns, mut now, mut head) = (Turns::default(), START, None);
    let mut arrivals = Vec::from_iter((0..streams.len()).map(|stream| (START, stream)));
    let (mut owners, mut moved) = (BTreeMap::new(), vec![0; streams.len()]);
    while now < ms(60_000) {
        arrivals.sort();
        let next = turns.next().map(|(ticket, earliest)| (ticket, earliest.max(now)));
        let Some((ticket, start)) = next.filter(|(_, start)| arrivals.iter().all(|(time, _)| time > start)) else {
            let (time, stream) = arrivals.remove(0);
            owners.insert(
                turns.add_bulk(chunk(stream as u64), key(stream), streams[stream].0, time),
                stream,
            );
            now = now.max(time);
            continue;
        };
        let stream = owners.remove(&ticket).unwrap();
        let (bytes, pause) = streams[stream];
        turns.start(ticket, start);
        now = start + transfer_time(bytes) + SEEK * u32::from(head.replace(stream) != Some(stream));
        turns.remove(ticket, now);
        moved[stream] += bytes;
        arrivals.push((now + pause, stream));
    }
    Vec::from_iter(moved.iter().map(|bytes| transfer_time(*bytes).div_duration_f64(now)))
}

#[test]
fn a_trickle_does_not_keep_the_disk_waiting() {
    let shares = shares(&[(MIB, START), (64 << 10, ms(5))], |_| None);
    assert!(shares[0] > 0.7 && shares[1] > 0.0, "{shares:?}");
}

#[test]
fn keys_get_equal_time_however_many_streams_they_have() {
    let shares = shares(&[(MIB, START); 26], |stream| Some(Account(stream.min(2) as u32)));
    let greedy: f64 = shares[2..].iter().sum();
    for share in [shares[0], shares[1], greedy] {
        assert!((0.27..0.33).contains(&share), "{shares:?}");
    }
    assert!(
        shares[2..].iter().all(|share| *share > 0.9 * greedy / 24.0),
        "{shares:?}"
    );
}

#[test]
fn background_work_counts_as_one_more_stream_rather_than_as_a_key() {
    let shares = shares(&[(MIB, START); 8], |stream| (stream > 0).then_some(Account(1)));
    assert!(shares.iter().all(|share| (0.1..0.125).contains(share)), "{shares:?}");
}

#[test]
fn a_seal_waits_for_only_one_turn_of_a_greedy_key() {
    let (mut turns, greedy) = (Turns::default(), Some(Account(1)));
    let writes = Vec::from_iter((0..50).map(|stream| turns.add_bulk(chunk(stream), greedy, TURN_BYTES, START)));
    turns.start(writes[0], START);
    let seals = [greedy, Some(Account(2))].map(|account| turns.add_bulk(Stream::Seals, account, 0, START));
    turns.remove(writes[0], START);
    for seal in seals {
        assert_eq!(turns.next(), Some((seal, START)));
        turns.start(seal, START);
    }
}

#[test]
fn overdue_streams_get_every_second_turn() {
    let (mut turns, mut now, mut waiting) = (Turns::default(), START, BTreeMap::new());
    let key = |stream: u64| Some(Account(stream.min(10) as u32));
    for stream in 0..60 {
        waiting.insert(
            turns.add_bulk(chunk(stream), key(stream), TURN_BYTES, now),
            (stream, now),
        );
    }
    while now < ms(120_000) {
        let (ticket, _) = turns.next().unwrap();
        let (stream, arrived) = waiting.remove(&ticket).unwrap();
        let turn = SEEK + transfer_time(TURN_BYTES);
        // With equal time for all keys, each of the last 50 streams would wait for 550 turns.
        let limit = if stream < 10 {
            2 * 11 * turn
        } else {
            PATIENCE + 2 * 50 * turn
        };
        assert!(
            now - arrived < limit,
            "stream {stream} has waited for {:?}",
            now - arrived
        );
        turns.start(ticket, now);
        now += turn;
        turns.remove(ticket, now);
        waiting.insert(
            turns.add_bulk(chunk(stream), key(stream), TURN_BYTES, now),
            (stream, now),
        );
    }
}

#[test]
fn a_short_request_with_a_turn_to_itself_is_charged_for_its_size() {
    let mut turns = Turns::default();
    let short = turns.add_bulk(chunk(1), Some(Account(1)), MIB, START);
    turns.widen_last();
    turns.add_bulk(chunk(1), Some(Account(1)), MIB, START);
    turns.start(short, START);
    assert_eq!(turns.next(), None);
    assert_eq!(turns.charges.of(Account(1)), SEEK + transfer_time(MIB));
}

#[test]
fn a_turn_ends_on_time() {
    let mut turns = Turns::default();
    let [slow, other] = [1, 2].map(|stream| turns.add_bulk(chunk(stream), None, MIB, START));
    turns.start(slow, START);
    turns.add_bulk(chunk(1), None, MIB, TURN_TIME);
    turns.remove(slow, TURN_TIME);
    assert_eq!(turns.next(), Some((other, START)));
}

#[test]
fn waiting_seals_share_a_turn_without_bulk_data() {
    let mut turns = Turns::default();
    let first = turns.add_bulk(Stream::Seals, None, 0, START);
    let write = turns.add_bulk(chunk(1), None, MIB, START);
    let seals = [first, turns.add_bulk(Stream::Seals, None, 0, START)];
    for seal in seals {
        assert_eq!(turns.next(), Some((seal, START)));
        turns.start(seal, START);
    }
    for seal in seals {
        assert_eq!(turns.next(), None);
        turns.remove(seal, ms(40));
    }
    assert_eq!(turns.next(), Some((write, ms(40))));
}

#[test]
fn newer_small_requests_do_not_extend_a_hold() {
    let mut turns = Turns::default();
    let [first, second] = [(); 2].map(|()| turns.add_bulk(chunk(1), None, OVERTAKING_BYTES, START));
    turns.start(first, START);
    let small = turns.add_small(START);
    turns.add_small(ms(5));
    assert_eq!(turns.next(), Some((second, HOLD_MAX)));
    turns.remove(small, ms(10));
    assert_eq!(turns.next(), Some((second, START)));
}

#[derive(Debug, Clone)]
enum Event {
    Small,
    Bulk(u64, u64),
    End(Index),
}

fn events() -> impl Strategy<Value = Vec<(Event, u64)>> {
    let event = prop_oneof![
        1 => Just(Event::Small),
        3 => (0..4u64, 1..=TURN_BYTES).prop_map(|(stream, bytes)| Event::Bulk(stream, bytes)),
        4 => any::<Index>().prop_map(Event::End),
    ];
    vec((event, 0..20u64), 0..300)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn streams_share_most_of_the_rate_equally(streams in vec((20..=23u32, 0..300u64), 1..12)) {
        let streams = Vec::from_iter(streams.iter().map(|(bits, pause)| (1 << bits, Duration::from_micros(*pause))));
        for share in shares(&streams, |_| Some(Account(1))) {
            prop_assert!(share * streams.len() as f64 > 0.8, "{share}");
        }
    }

    #[test]
    fn the_invariants_hold_in_any_order_of_events(events in events()) {
        let (mut turns, mut now, mut live) = (Turns::default(), START, Vec::new());
        let (mut waiting, mut running, mut small) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        // The bytes that have started since a stream last went first because it was due, including that request.
        let mut turn_bytes = 0;
        for (event, pause) in events {
            now += ms(pause);
            match event {
                Event::Small => {
                    live.push(turns.add_small(now));
                    small.insert(turns.last_ticket, (now, 0));
                }
                Event::Bulk(stream, bytes) => {
                    let account = (stream > 0).then_some(Account(bytes as u32 % 3));
                    live.push(turns.add_bulk(chunk(stream), account, bytes, now));
                    waiting.insert(turns.last_ticket, (stream, bytes));
                }
                Event::End(_) if live.is_empty() => {}
                Event::End(index) => {
                    let ticket = live.remove(index.index(live.len()));
                    turns.remove(ticket, now);
                    waiting.remove(&ticket);
                    running.remove(&ticket);
                    small.remove(&ticket);
                }
            }
            while let Some((ticket, _)) = turns.next().filter(|(_, earliest)| *earliest <= now) {
                let (stream, bytes) = waiting.remove(&ticket).unwrap();
                let is_due = turns.next_stream() == Some(chunk(stream).into());
                turns.start(ticket, now);
                prop_assert!(running.values().all(|other| *other == stream));
                prop_assert!(waiting.range(..ticket).all(|(_, (other, _))| *other != stream));
                turn_bytes = bytes + if is_due { 0 } else { turn_bytes };
                prop_assert!(turn_bytes <= TURN_BYTES);
                for (arrived, overtaken) in small.values_mut() {
                    prop_assert!(*overtaken < OVERTAKING_BYTES || now >= *arrived + HOLD_MAX);
                    *overtaken += bytes;
                }
                running.insert(ticket, stream);
            }
            if running.is_empty() && !waiting.is_empty() {
                let idle_max = if small.is_empty() { SEEK } else { HOLD_MAX };
                prop_assert!(turns.next().unwrap().1 <= now + idle_max);
            }
        }
    }
}
