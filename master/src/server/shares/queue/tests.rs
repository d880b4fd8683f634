//! Runs the queue in front of a model of the log: a job first waits for a sync, and then one processor applies the jobs in order.

use std::collections::VecDeque;

use super::*;

const SEEDS: u64 = 24;
const WINDOW: u64 = 20_000;
const SECOND: u64 = 1_000_000;

fn capacity() -> Capacity {
    Capacity {
        jobs: 2,
        window: WINDOW..=10 * WINDOW,
        backlog: u64::MAX,
    }
}

struct Random(u64);

impl Random {
    fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        range.start() + (self.0 >> 33) % (range.end() - range.start() + 1)
    }

    /// Returns a cost between 30 µs and 60 ms, with every order of magnitude about as likely.
    fn cost(&mut self) -> u64 {
        self.within(30..=60) << self.within(0..=10)
    }
}

/// Processes that each send their next job as soon as the last one has finished.
#[derive(Debug, Clone)]
struct Load {
    key: u8,
    share: u8,
    kind: Kind,
    processes: u64,
    /// Each job costs up to a tenth more or less.
    cost: u64,
    begins: u64,
}

fn greedy(key: u8, cost: u64) -> Load {
    Load {
        key,
        share: FULL_SHARE,
        kind: "copy",
        processes: 8 + 30 * WINDOW / cost,
        cost,
        begins: 0,
    }
}

#[derive(Debug, Clone, Default)]
struct Outcome {
    work: u64,
    longest_wait: u64,
}

/// Runs `loads` until the time `end`, and returns what each has got.
fn run(capacity: Capacity, sync: u64, loads: &[Load], end: u64, random: &mut Random) -> Vec<Outcome> {
    let mut queue = FairQueue::new(capacity);
    let mut outcomes = vec![Outcome::default(); loads.len()];
    let mut in_log = VecDeque::new();
    let (mut now, mut busy_until, mut have_begun) = (0, 0, 0);
    while now < end {
        let mut send = |number: usize| {
            let load = &loads[number];
            queue
                .push(&load.key, load.share, vec![load.kind], (number, now))
                .unwrap();
        };
        while loads.get(have_begun).is_some_and(|load| load.begins <= now) {
            (0..loads[have_begun].processes).for_each(|_| send(have_begun));
            have_begun += 1;
        }
        while let Some(((number, sent), job)) = queue.start_next() {
            let cost = loads[number].cost * random.within(90..=110) / 100;
            busy_until = busy_until.max(now + sync) + cost;
            in_log.push_back((busy_until, number, sent, now, cost, job));
        }
        let (done, number, sent, started, cost, job) = in_log.pop_front().expect("no job waits while none runs");
        now = done;
        let (costs, elapsed) = (vec![cost], now - started);
        queue.finish(job, Some(&Measured { costs, elapsed }));
        let (load, outcome) = (&loads[number], &mut outcomes[number]);
        outcome.work += cost;
        outcome.longest_wait = outcome.longest_wait.max(now - sent);
        queue
            .push(&load.key, load.share, vec![load.kind], (number, now))
            .unwrap();
    }
    outcomes
}

fn for_each_seed(check: impl Fn(&mut Random, u64)) {
    (0..SEEDS).for_each(|seed| check(&mut Random(seed), seed));
}

#[test]
fn a_small_job_waits_for_two_jobs_or_windows_of_a_greedy_key() {
    for_each_seed(|random, seed| {
        let (cost, sync) = (random.cost(), random.within(0..=2000));
        // The same holds for another kind of work of the greedy key itself, such as the renewal of its leases.
        for key in [1, 2] {
            let small = Load {
                kind: "mkdir",
                processes: 1,
                begins: SECOND / 2,
                ..greedy(key, 50)
            };
            let outcomes = run(capacity(), sync, &[greedy(1, cost), small], 2 * SECOND, random);
            let (waited, limit) = (
                outcomes[1].longest_wait,
                2 * cost.max(WINDOW) * 11 / 10 + 2 * sync + 100,
            );
            assert!(outcomes[1].work > 0, "seed {seed}");
            assert!(
                waited <= limit,
                "seed {seed}: waited {waited} µs beside jobs of {cost} µs"
            );
        }
    });
}

#[test]
fn greedy_keys_get_time_in_proportion_to_their_shares_whatever_their_jobs_cost() {
    for_each_seed(|random, seed| {
        let loads = Vec::from_iter((0..random.within(2..=5)).map(|key| Load {
            share: [FULL_SHARE, FULL_SHARE, 50, 10][random.within(0..=3) as usize],
            ..greedy(key as u8, random.cost().max(300))
        }));
        let outcomes = run(capacity(), 500, &loads, 10 * SECOND, random);
        let shares: u64 = loads.iter().map(|load| u64::from(load.share)).sum();
        for (load, outcome) in loads.iter().zip(outcomes) {
            let due = 10 * SECOND * u64::from(load.share) / shares;
            assert!(
                outcome.work.abs_diff(due) < SECOND / 4,
                "seed {seed}: {load:?} got {outcome:?}"
            );
        }
    });
}

#[test]
fn a_key_saves_nothing_up_while_it_is_idle() {
    let late = Load {
        begins: 8 * SECOND,
        ..greedy(2, 5000)
    };
    let outcomes = run(capacity(), 500, &[greedy(1, 5000), late], 10 * SECOND, &mut Random(0));
    assert!(outcomes[1].work.abs_diff(SECOND) < SECOND / 10, "{outcomes:?}");
}

#[test]
fn a_lone_key_keeps_its_speed_on_fast_and_slow_disks() {
    for_each_seed(|random, seed| {
        let (loads, sync) = ([greedy(1, random.cost().max(100))], 100 << random.within(0..=9));
        let unlimited = Capacity {
            jobs: usize::MAX,
            ..capacity()
        };
        let [alone, best] =
            [capacity(), unlimited].map(|capacity| run(capacity, sync, &loads, 5 * SECOND, random)[0].work);
        assert!(
            alone * 100 >= best * 95,
            "seed {seed}: {alone} of {best} with syncs of {sync} µs"
        );
    });
}

/// Returns a queue that has learned that a copy of key 1 costs 8 ms and a mkdir 100 µs.
fn trained(capacity: Capacity) -> FairQueue<u8, ()> {
    let mut queue = FairQueue::new(capacity);
    queue.push(&1, FULL_SHARE, vec!["copy", "mkdir"], ());
    let ((), job) = queue.start_next().unwrap();
    let (costs, elapsed) = (vec![8000, 100], 8100);
    queue.finish(job, Some(&Measured { costs, elapsed }));
    queue
}

#[test]
fn a_batch_is_cut_where_it_would_exceed_the_window() {
    let queue = trained(capacity());
    assert_eq!(queue.job_length(&1, &["mkdir"; 64]), 64);
    assert_eq!(queue.job_length(&1, &["copy"; 64]), 2);
    assert_eq!(queue.job_length(&1, &["mkdir", "unknown"]), 1);
    assert_eq!(queue.job_length(&2, &["mkdir"; 64]), 1);
}

#[test]
fn a_full_backlog_refuses_only_its_own_key_and_kind() {
    let mut queue = trained(Capacity {
        backlog: 20_000,
        ..capacity()
    });
    let ids = Vec::from_iter((0..9).map_while(|_| queue.push(&1, FULL_SHARE, vec!["copy"], ())));
    assert_eq!(ids.len(), 3);
    assert!(queue.push(&1, FULL_SHARE, vec!["mkdir"], ()).is_some());
    assert!(queue.push(&2, FULL_SHARE, vec!["copy"], ()).is_some());
    queue.cancel(&1, "copy", ids[1]);
    assert!(queue.push(&1, FULL_SHARE, vec!["copy"], ()).is_some());
}

#[test]
fn only_idle_keys_are_forgotten() {
    let mut queue = trained(capacity());
    queue.push(&2, FULL_SHARE, vec!["copy"], ());
    let _running = queue.start_next().unwrap();
    queue.push(&3, FULL_SHARE, vec!["copy"], ());
    queue.forget_idle();
    assert_eq!(queue.keys.len(), 3);
    queue.forget_idle();
    assert_eq!(Vec::from_iter(queue.keys.into_keys()), [2, 3]);
}

#[test]
fn the_first_jobs_of_many_keys_share_a_sync() {
    let mut queue = trained(capacity());
    for key in 2..100 {
        queue.push(&key, FULL_SHARE, vec!["mkdir"], ());
    }
    assert_eq!(std::iter::from_fn(|| queue.start_next()).count(), 98);
}
