use std::sync::Arc;

use gabion_protocol::ids::{MasterId, Timeline, VolumeId};
use proptest::prelude::*;

use super::*;
use gabion_raft::codec::AppliedState;
use gabion_raft::store::memory::{Memory, MemoryLimits};
use gabion_raft::store::state_db::StateDb;
use gabion_raft::types::log_id;
use gabion_state::inventory::next_number;
use gabion_state::rows::Batch;
use gabion_state::rows::{Changes, RowKey};
use gabion_state::{LogAt, apply, key, read};
use gabion_state_tests::replication::{inventory as unknown, repair};
use gabion_state_tests::{Client, Machine, remove};

const SERVERS: [ServerId; 4] = [ServerId(1), ServerId(2), ServerId(3), ServerId(4)];

#[derive(Debug, Clone)]
enum Step {
    Put(u8),
    Remove(u8),
    Tick(u64),
    Obey,
    Repair(repair::Step),
    Unknown(unknown::Step),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0u8..4).prop_map(Step::Put),
        2 => (0u8..4).prop_map(Step::Remove),
        2 => (0u64..2_000).prop_map(Step::Tick),
        1 => Just(Step::Obey),
        4 => repair::any_step().prop_map(Step::Repair),
        2 => unknown::any_step().prop_map(Step::Unknown),
    ]
}

/// Returns the commands that a sequence of steps has logged.
fn log(steps: &[Step]) -> Vec<gabion_state::Command> {
    let mut machine = Machine::new();
    for (number, step) in steps.iter().enumerate() {
        let mut client = Client::new(&machine, number as u64 + 1);
        match step {
            Step::Put(name) => drop(client.put(&mut machine, &format!("/{name}"), 2)),
            Step::Remove(name) => drop(client.run(&mut machine, remove(&format!("/{name}"), false))),
            Step::Tick(ms) => drop(machine.tick(*ms)),
            Step::Obey => machine.obey(),
            Step::Repair(step) => repair::run(&mut machine, step),
            Step::Unknown(step) => unknown::run(&mut machine, step),
        }
    }
    machine.log.into_iter().map(|(command, _)| command).collect()
}

/// Computes the digests from the rows in the simplest way.
fn naive(rows: &dyn Rows, server: ServerId) -> Digests {
    let mut digests = Digests::default();
    for counter in 1..200 {
        let chunk = ChunkId {
            volume: VolumeId(0),
            timeline: Timeline(1),
            counter,
        };
        if let Some(number) = expected(rows, server, chunk).unwrap() {
            digests.add(chunk, number);
        }
    }
    for (row, _) in key::scan_prefix::<UnknownKey>(rows, &UnknownKey::prefix(server), 1000).unwrap() {
        digests.add(row.chunk, row.number);
    }
    digests
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    /// Whenever the scan begins, whenever its view is taken, and however the commands are batched: the digests are those of
    /// the rows.
    #[test]
    fn digests_follow_the_rows(
        steps in proptest::collection::vec(any_step(), 5..40),
        begins in 0usize..60, takes in 0usize..20, ends in 0usize..20, cut in 1usize..5,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let db = Arc::new(StateDb::open(dir.path(), &Memory::new(MemoryLimits::default())).unwrap());
        let ledger = ReplicaDigests::default();
        let (mut walks, mut views) = (Vec::new(), None);
        let (takes, ends) = (begins + takes, begins + takes + ends);
        let mut index = 0;
        let log = log(&steps);
        for (number, commands) in log.chunks(cut).enumerate() {
            if number == begins {
                walks = SERVERS.iter().filter_map(|server| ledger.begin(*server)).collect();
            }
            if number == takes {
                views = Some(db.view());
            }
            if let Some(view) = views.as_ref().filter(|_| number == ends) {
                walks.drain(..).for_each(|walk| ledger.walk(&walk, view).unwrap());
            }
            let mut write = StagedWrite::begin(&db);
            for command in commands {
                index += 1;
                let mut batch = Batch::new(&write);
                apply(&mut batch, LogAt { index, term: 1, leader: MasterId(1) }, command).unwrap();
                write.stage(batch.into_changes());
            }
            ledger.apply_changes(&write, index).unwrap();
            let applied = AppliedState { last: Some(log_id(1, 1, index)), ..AppliedState::default() };
            write.store(&applied.encode_for(&db).unwrap()).unwrap();
        }
        let view = views.unwrap_or_else(|| db.view());
        walks.drain(..).for_each(|walk| ledger.walk(&walk, &view).unwrap());
        for server in SERVERS {
            let (expected, scanned) = (naive(&*db, server), sum(&db.view(), server).unwrap().replicas);
            prop_assert!(ledger.expected_replicas(server).is_none_or(|replicas| replicas == scanned));
            for bucket in [0, 1].map(|number| Bucket::new(number).unwrap()) {
                if let Some(known) = ledger.known(server, bucket) {
                    prop_assert_eq!(known.digest, expected.of(bucket), "c{}", server);
                }
            }
        }
        let begun = begins * cut < log.len();
        let kept = ledger.known(SERVERS[0], Bucket::new(0).unwrap()).is_some();
        prop_assert!(kept || !begun, "a walk ends in digests");
        ledger.forget();
        prop_assert_eq!(ledger.known(SERVERS[0], Bucket::new(0).unwrap()), None);
    }
}

/// A write that came before the scan was registered, and is stored after the scan's view was taken, is not lost.
#[test]
fn a_view_that_misses_a_write_under_way_is_not_believed() {
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(StateDb::open(dir.path(), &Memory::new(MemoryLimits::default())).unwrap());
    let ledger = ReplicaDigests::default();
    let store = |index| {
        let applied = AppliedState {
            last: Some(log_id(1, 1, index)),
            ..AppliedState::default()
        };
        db.store(Changes::new(), &applied).unwrap();
    };
    store(1);
    ledger.apply_changes(&StagedWrite::begin(&db), 2).unwrap();
    let walk = ledger.begin(SERVERS[0]).unwrap();
    let early = db.view();
    store(2);
    ledger.walk(&walk, &early).unwrap();
    let bucket = Bucket::new(0).unwrap();
    assert_eq!(ledger.known(SERVERS[0], bucket), None);
    let again = ledger.begin(SERVERS[0]).unwrap();
    ledger.walk(&again, &db.view()).unwrap();
    assert!(ledger.known(SERVERS[0], bucket).is_some());
}

/// A verification of a server applies to the replicas that were live at that time and to those created since, but not to one
/// whose writing began before the server came back, and whose client seals it later.
#[test]
fn a_copy_that_becomes_a_live_one_late_is_proved_anew() {
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(StateDb::open(dir.path(), &Memory::new(MemoryLimits::default())).unwrap());
    let ledger = ReplicaDigests::default();
    let mut machine = Machine::new();
    Client::new(&machine, 1).put(&mut machine, "/f", 1);
    let log: Vec<_> = machine.log.iter().map(|(command, _)| command).collect();
    let mut index = 0;
    let mut run = |command: &gabion_state::Command| {
        index += 1;
        let (at, applied) = (
            LogAt {
                index,
                term: 1,
                leader: MasterId(1),
            },
            Some(log_id(1, 1, index)),
        );
        let mut batch = Batch::new(&*db);
        apply(&mut batch, at, command).unwrap();
        let mut write = StagedWrite::begin(&db);
        write.stage(batch.into_changes());
        ledger.apply_changes(&write, index).unwrap();
        let applied = AppliedState {
            last: applied,
            ..AppliedState::default()
        };
        write.store(&applied.encode_for(&db).unwrap()).unwrap();
    };
    let (commit, before) = log.split_last().unwrap();
    before.iter().for_each(|command| run(command));
    let (chunk, row) = read::chunks(&machine.rows, None, 1).unwrap().remove(0);
    let (server, number) = (row.replicas[0].server, row.replicas[0].number);
    ledger.walk(&ledger.begin(server).unwrap(), &db.view()).unwrap();

    let stay = |since| ServerSession {
        term: 1,
        since: Duration::from_secs(since),
    };
    let told = |digest| {
        let mut reported = ReportedDigests::default();
        reported.insert(Bucket::of(chunk), digest);
        reported
    };
    let next = next_number(&*db).unwrap();
    let holds = |since| ledger.verified_replicas(server, stay(since)).holds(chunk, number);
    let compare = |since, next, told| {
        ledger.begin_session(server, stay(since), next);
        ledger.compare(server, stay(since), &told)
    };
    assert!(compare(1, next, told(0)), "it holds nothing, and should hold nothing");
    assert!(!compare(1, next, told(0)), "nothing new");
    assert!(holds(1) && !holds(2), "another stay proves itself");
    let before = monotonic();
    run(commit);
    assert!(!holds(1), "it should hold one now");
    assert!(!compare(1, next, told(0)) && !holds(1), "and does not");
    ledger.listed(server, stay(1), Bucket::of(chunk), before);
    assert!(!holds(1), "what was asked for before says nothing of it");
    ledger.listed(server, stay(1), Bucket::of(chunk), monotonic());
    assert!(holds(1));
    assert!(compare(2, next, told(fingerprint(chunk, number))) && holds(2));
    // The replica's number was issued in this session, so the client that seals it is right that it exists.
    assert!(!compare(3, number, told(0)) && holds(3));
}

/// Measures in milliseconds what a million replicas cost a new leader, and what the comparison of one bucket costs.
#[test]
#[ignore = "a measurement; run it by name with --ignored"]
fn a_million_copies() {
    use gabion_protocol::messages::master::{BucketPage, BucketRequest};
    use gabion_state::key::Value as _;
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(StateDb::open(dir.path(), &Memory::new(MemoryLimits::default())).unwrap());
    let machine = Machine::new();
    let applied = |index| AppliedState {
        last: Some(log_id(1, 1, index)),
        ..AppliedState::default()
    };
    let chunk = |counter| ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter,
    };
    let rows = machine
        .rows
        .0
        .into_iter()
        .map(|(key, value)| (RowKey::new(&key), Some(value)));
    db.store(rows.collect(), &applied(1)).unwrap();
    for part in 0..1000u64 {
        let held = (0..1000).map(|at| {
            let counter = part * 1000 + at;
            let (server, number) = (SERVERS[0], ReplicaNumber(counter));
            let chunk = chunk(counter);
            let held = key::ReplicaEntry { number, live: true };
            (RowKey::new(&ReplicaKey { server, chunk }.encode()), Some(held.encode()))
        });
        db.store(held.collect(), &applied(part + 2)).unwrap();
    }
    db.flush().unwrap();
    let ledger = ReplicaDigests::default();
    let walk = ledger.begin(SERVERS[0]).unwrap();
    let began = monotonic();
    ledger.walk(&walk, &db.view()).unwrap();
    println!("walk over 1,000,000 rows: {:?}", monotonic().saturating_sub(began));
    let ask = BucketRequest {
        bucket: 7,
        after: None,
        number: 1,
    };
    let mut replicas: Vec<_> = (7 * 1024..8 * 1024).map(|n| (chunk(n), ReplicaNumber(n))).collect();
    replicas.retain(|(chunk, _)| chunk.counter % 100 != 0);
    let page = BucketPage {
        ask,
        quiet_ms: 0,
        replicas,
        more: false,
    };
    let began = monotonic();
    let found = gabion_plan::inventory::compare(&db.view(), SERVERS[0], &page).unwrap();
    println!(
        "a bucket of 1,024 replicas compared: {:?}",
        monotonic().saturating_sub(began)
    );
    assert_eq!(found.missing.len(), 10);
}

impl ReplicaDigests {
    pub(crate) fn known(&self, server: ServerId, bucket: Bucket) -> Option<BucketDigest> {
        let mut digest = None;
        self.with_known(server, |known| digest = known(bucket));
        digest
    }
}

#[test]
fn a_report_between_a_drop_and_a_commit_is_not_too_short() {
    let mut summary = Summary::default();
    let mut fewest_during = |changes: &[i64]| {
        for &replicas in changes {
            let delta = BucketDelta {
                server: SERVERS[0],
                bucket: Bucket::new(0).unwrap(),
                by: 0,
                replicas,
                gained: None,
            };
            summary.apply(&delta, Duration::ZERO);
        }
        summary.take_fewest()
    };
    assert_eq!(fewest_during(&[8]), 0);
    assert_eq!(fewest_during(&[1]), 8, "a commit may have overtaken the report");
    assert_eq!(fewest_during(&[-1, 1]), 8);
    assert_eq!(fewest_during(&[]), 9);
}
