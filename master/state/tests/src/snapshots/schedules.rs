//! Schedules and locks.

use std::collections::BTreeMap;

use gabion_protocol::access::Right;
use gabion_protocol::health::EventsFrom;
use gabion_protocol::limits::{SCHEDULED_SNAPSHOTS_MAX, SNAPSHOT_MS_MAX};
use gabion_protocol::messages::master::{LockEnd, Period, ScheduleRule, SnapshotChange};
use gabion_state::recovery::RecoveryStep;
use gabion_state::schedules::{ScheduleStep, due, expired, overdue};

use super::*;
use crate::access::grant;
use crate::random::Random;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
pub(super) const HOURLY: ScheduleRule = rule(Period::HOUR, 3 * HOUR);

const fn rule(period: Period, keep_ms: u64) -> ScheduleRule {
    ScheduleRule {
        period,
        keep_ms,
        locked: false,
    }
}

fn set(at: &str, rules: &[ScheduleRule]) -> ClientCommand {
    ClientCommand::KeepSnapshots {
        path: path(at),
        change: SnapshotChange::Schedule(rules.to_vec()),
    }
}

fn lock(name: &str, end: LockEnd) -> ClientCommand {
    ClientCommand::KeepSnapshots {
        path: path("/d"),
        change: SnapshotChange::Lock {
            name: name.to_owned(),
            end,
        },
    }
}

fn is_locked(result: &Result<Outcome, Refusal>) -> bool {
    matches!(result, Err(Refusal::Snapshot(SnapshotRefusal::Locked { .. })))
}

impl World {
    pub(super) fn schedule(&mut self, rules: &[ScheduleRule]) -> Result<Outcome, Refusal> {
        self.run(set("/d", rules))
    }

    /// Plays the leader's worker, but logs each step twice.
    pub(super) fn work(&mut self) {
        let wall_ms = self.wall_ms;
        for _ in 0..2 {
            let takes = due(&self.machine.rows, wall_ms)
                .unwrap()
                .into_iter()
                .map(ScheduleStep::Take);
            let expiries = expired(&self.machine.rows, wall_ms)
                .unwrap()
                .into_iter()
                .map(ScheduleStep::Expire);
            for step in takes.chain(expiries).flat_map(|step| [step; 2]) {
                self.machine.apply(&Command::Schedule { step, wall_ms }).0.unwrap();
            }
        }
    }

    fn pass(&mut self, ms: u64) {
        self.wall_ms += ms as i64;
        self.machine.tick(ms);
    }

    /// Lets the worker run now, and then every 20 minutes for `ms`.
    fn work_for(&mut self, ms: u64) {
        self.work();
        for _ in 0..ms / (20 * MINUTE) {
            self.pass(20 * MINUTE);
            self.work();
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        let page = read::snapshots(&self.machine.rows, Some(&path("/d")), None, 1000).unwrap();
        page.snapshots.into_iter().map(|info| info.name).collect()
    }

    /// Returns the names without their common beginning and their zone.
    fn dates(&self) -> String {
        self.names().join(" ").replace("auto-2024-", "").replace("-UTC", "")
    }
}

#[test]
fn rules_follow_the_calendar_and_share_their_snapshots() {
    let mut world = World::new();
    world.run(snapshot("/d", "manual")).unwrap();
    let rules = [
        HOURLY,
        rule(Period::DAY, 2 * DAY),
        rule(Period::WEEK, 14 * DAY),
        rule(Period::Month, 30 * DAY),
    ];
    world.schedule(&rules).unwrap();
    world.work_for(HOUR);
    world.schedule(&rules).unwrap();
    world.work();
    assert_eq!(world.dates(), "02-01-1020 02-01-1100 manual");
    world.work_for(33 * DAY);
    assert_eq!(
        world.dates(),
        "02-26-0000 03-01-0000 03-04-0000 03-05-0000 03-05-0900 03-05-1000 03-05-1100 manual"
    );
    world.schedule(&[]).unwrap();
    world.pass(100 * DAY);
    world.work();
    assert_eq!(world.dates(), "03-05-1100 manual");
    world.machine.check();
}

#[test]
fn a_schedule_survives_outages_and_wrong_clocks() {
    let mut world = World::new();
    world.schedule(&[HOURLY]).unwrap();
    world.work();
    let is_overdue = |world: &World| !overdue(&world.machine.rows, world.wall_ms).unwrap().is_empty();
    world.pass(44 * MINUTE);
    assert!(!is_overdue(&world));
    world.pass(16 * MINUTE);
    assert!(is_overdue(&world));
    // To the masters, an outage looks like a jump of the wall clock. Nothing expires, and missed periods are skipped.
    world.wall_ms += 10 * DAY as i64;
    world.work();
    assert!(!is_overdue(&world));
    assert_eq!(world.dates(), "02-01-1020 02-11-1120");
    world.wall_ms -= (10 * DAY + 2 * HOUR) as i64;
    world.work_for(2 * HOUR);
    assert_eq!(world.dates(), "02-01-1020 02-01-1020.2 02-01-1100 02-11-1120");
}

#[test]
fn a_schedule_follows_its_directory() {
    let mut world = World::new();
    world.schedule(&[HOURLY]).unwrap();
    world.run(discard("/d")).unwrap();
    world.work();
    assert_eq!(world.count(key::Kind::Snapshot), 0);
    world.run(restore("/d", Some("/e"))).unwrap();
    world.work();
    world.run(forget("/e", "auto-2024-02-01-1020-UTC")).unwrap();
    world.run(remove("/e", false)).unwrap();
    world.work_for(2 * HOUR);
    assert_eq!(world.count(key::Kind::Schedule), 0);
    world.machine.check();
}

#[test]
fn changing_schedules_again_and_again_does_not_stop_another_schedule() {
    let mut world = World::new();
    world.schedule(&[HOURLY]).unwrap();
    for number in 0..SCHEDULED_SNAPSHOTS_MAX as u64 {
        let at = format!("/{}", number / 500);
        if number.is_multiple_of(500) {
            world.run(mkdir(&at)).unwrap();
        }
        world
            .run_as(Role::Client, set(&at, &[rule(Period::DAY, DAY + number)]))
            .unwrap();
        let step = ScheduleStep::Take(read::stat(&world.machine.rows, &path(&at)).unwrap().ino);
        let wall_ms = world.wall_ms + (number * MINUTE) as i64;
        world.machine.apply(&Command::Schedule { step, wall_ms }).0.unwrap();
    }
    let refusal = Refusal::Snapshot(SnapshotRefusal::NoShare { needed: 4, free: 0 });
    assert_eq!(world.run_as(Role::Client, set("/0", &[HOURLY])), Err(refusal));
    world.schedule(&[HOURLY]).unwrap();
    world.run(snapshot("/d", "manual")).unwrap();
    world.work();
    assert_eq!(world.dates(), "02-01-1020 manual");
}

#[test]
fn a_confined_key_gets_only_a_tenth_of_the_scheduled_snapshots() {
    let mut world = World::new();
    for at in ["/d/a", "/other", "/writable"] {
        world.run(mkdir(at)).unwrap();
    }
    world.machine.change_keys(grant("key", "/d", Right::Manage));
    world.machine.change_keys(grant("key", "/writable", Right::Write));
    let keeping = |count: u64| rule(Period::HOUR, (count - 1) * HOUR);
    let assert_refused = |world: &mut World, rules: &[ScheduleRule], needed: u64, free: u64| {
        let refusal = Refusal::Snapshot(SnapshotRefusal::NoShare { needed, free });
        assert_eq!(world.run_as(Role::Client, set("/d", rules)), Err(refusal));
    };
    world.run(set("/other", &[keeping(2000)])).unwrap();
    for op in [
        set("/d/a", &[keeping(600)]),
        rename("/d/a", "/writable/a", false),
        set("/d", &[keeping(400)]),
    ] {
        world.run_as(Role::Client, op).unwrap();
    }
    assert_refused(&mut world, &[keeping(401)], 401, 400);
    assert_refused(&mut world, &[keeping(400); 2], 800, 400);

    // Only the snapshots in the key's own directories stop its new rules.
    for (at, count) in [("/other", 2), ("/d", 3)] {
        world.run_as(Role::Client, set("/d", &[keeping(count)])).unwrap();
        let step = ScheduleStep::Take(read::stat(&world.machine.rows, &path(at)).unwrap().ino);
        for number in 0..1000 {
            let wall_ms = world.wall_ms + number * HOUR as i64;
            world.machine.apply(&Command::Schedule { step, wall_ms }).0.unwrap();
        }
    }
    assert_refused(&mut world, &[HOURLY], 4, 0);
    world.schedule(&[keeping(2000)]).unwrap();
}

#[test]
fn each_change_by_an_operator_leaves_one_event() {
    let mut world = World::new();
    let Ino(directory) = read::stat(&world.machine.rows, &path("/d")).unwrap().ino;
    for count in [1, 1, 0, 0] {
        world.schedule(&[HOURLY][..count]).unwrap();
    }
    world.run(snapshot("/d", "s")).unwrap();
    world.run(lock("s", LockEnd::AfterMs(DAY))).unwrap();
    let page = events::page(&world.machine.rows, EventsFrom::After(0), 0).unwrap();
    assert!(page.events.iter().all(|event| event.operator.as_deref() == Some("key")));
    assert_eq!(
        Vec::from_iter(page.events.into_iter().map(|event| event.text)),
        [
            format!("set the snapshot schedule of inode {directory}"),
            format!("cleared the snapshot schedule of inode {directory}"),
            format!("locked a snapshot of inode {directory} for 24h")
        ]
    );
}

#[test]
fn a_client_key_causes_at_most_a_hundred_events_a_day() {
    let mut world = World::new();
    for day in 1..=2 {
        for number in 1..=120 {
            world.run_as(Role::Client, set("/d", &[HOURLY][..number % 2])).unwrap();
        }
        let page = events::page(&world.machine.rows, EventsFrom::Newest(1), 0).unwrap();
        assert_eq!(page.last, 100 * day);
        assert!(page.events[0].text.contains("not recorded"), "{page:?}");
        world.pass(DAY);
    }
    world.machine.check();
}

#[test]
fn invalid_schedules_and_locks_are_refused() {
    let mut world = World::new();
    let large = [ScheduleRule {
        locked: true,
        ..rule(Period::HOUR, 5999 * HOUR)
    }];
    for op in [
        set("/d", &large),
        set("/d", &large),
        snapshot("/d", "s"),
        lock("s", LockEnd::AfterMs(DAY)),
    ] {
        world.run(op).unwrap();
    }
    for (op, refusal) in [
        (
            set("/", &large),
            SnapshotRefusal::NoShare {
                needed: 6000,
                free: 4000,
            },
        ),
        (set("/", &[HOURLY; 9]), SnapshotRefusal::TooManyRules),
        (set("/", &[rule(Period::Minutes(0), DAY)]), SnapshotRefusal::Period),
        (set("/", &[rule(Period::Minutes(4), DAY)]), SnapshotRefusal::Period),
        (set("/", &[rule(Period::DAY, HOUR)]), SnapshotRefusal::Lifetime),
        (set("/", &[rule(Period::Month, u64::MAX)]), SnapshotRefusal::Lifetime),
        (lock("s", LockEnd::AtMs(i64::MIN)), SnapshotRefusal::LockEnd),
        (
            lock("s", LockEnd::AfterMs(SNAPSHOT_MS_MAX + 1)),
            SnapshotRefusal::LockEnd,
        ),
    ] {
        assert_eq!(world.run(op), Err(Refusal::Snapshot(refusal)));
    }
    assert!(is_locked(&world.run(lock("s", LockEnd::AfterMs(HOUR)))));
    assert_eq!(
        world.run_as(Role::Client, set("/d", &[])),
        Err(Refusal::Snapshot(SnapshotRefusal::OperatorsSchedule))
    );
}

#[test]
fn ticks_that_catch_up_do_not_shorten_a_lock() {
    let mut world = World::new();
    world.schedule(&[ScheduleRule { locked: true, ..HOURLY }]).unwrap();
    world.work();
    world.run(snapshot("/d", "s")).unwrap();
    world.run(lock("s", LockEnd::AfterMs(HOURLY.keep_ms))).unwrap();
    // This time had passed before the locks began.
    world.machine.tick(6000);
    world.wall_ms += DAY as i64;
    world.pass(HOURLY.keep_ms - 1);
    let removals = ["auto-2024-02-01-1020-UTC", "s"].map(|name| forget("/d", name));
    for removal in removals.clone() {
        assert!(is_locked(&world.run(removal)));
    }
    world.pass(MINUTE);
    for removal in removals {
        world.run(removal).unwrap();
    }
}

#[test]
fn no_command_and_no_clock_removes_a_locked_snapshot_or_its_data() {
    for seed in 0..u64::from(scaled(40)) {
        let (mut world, mut random) = (World::new(), Random(seed));
        let locking = ScheduleRule { locked: true, ..HOURLY };
        // The real time until which each snapshot must exist. State time equals real time here.
        let mut promised = BTreeMap::<String, StateTime>::new();
        for _ in 0..200 {
            let (before, now) = (world.names(), world.machine.now());
            let name = random.pick(before.clone()).unwrap_or_default();
            let ms = 1 + random.below(2 * HOUR as usize) as u64;
            match random.below(10) {
                0 => world.wall_ms += random.pick([-1000, -1, 1, 1000]).unwrap() * ms as i64,
                1 => drop(world.schedule(&[locking][..random.below(2)]).unwrap()),
                2 => drop(world.run(snapshot("/d", &ms.to_string()))),
                3 if world.run(lock(&name, LockEnd::AfterMs(5 * ms))).is_ok() => {
                    let until = promised.entry(name).or_default();
                    *until = now.plus(5 * ms).max(*until);
                }
                4 | 5 => drop(world.run(forget("/d", &name))),
                6 => drop(Client::new(&world.machine, ms << 32).put(&mut world.machine, "/d/f", 1)),
                7 if !before.is_empty() => assert!(world.run(remove("/d", true)).is_err()),
                _ => world.pass(ms),
            }
            let (before, now) = (world.names(), world.machine.now());
            world.work();
            let after = world.names();
            let taken = after.iter().filter(|name| !before.contains(name));
            promised.extend(taken.map(|name| (name.clone(), now.plus(locking.keep_ms))));
            promised.retain(|_, until| *until > now);
            assert!(
                promised.keys().all(|name| after.contains(name)),
                "seed {seed}: {promised:?}, {after:?}"
            );
            // This also checks that each snapshot has all its chunks.
            world.machine.check();
        }
        world.pass(SNAPSHOT_MS_MAX);
        world
            .names()
            .iter()
            .for_each(|name| drop(world.run(forget("/d", name)).unwrap()));
    }
}

#[test]
fn a_schedule_is_displaced_until_its_path_has_one_or_it_is_set_again() {
    for settled in ["/d", "/discarded"] {
        let mut world = World::new();
        let displaced = |world: &World| {
            let all = gabion_state::schedules::displaced(&world.machine.rows).unwrap();
            Vec::from_iter(all.iter().map(|moved| format!("{} {}", moved.former, moved.current)))
        };
        world.schedule(&[HOURLY]).unwrap();
        world.run(rename("/d", "/discarded", false)).unwrap();
        world.work();
        assert!(displaced(&world).is_empty());
        world.run(mkdir("/d")).unwrap();
        assert_eq!(displaced(&world), ["/d /discarded"]);
        world.run(set(settled, &[HOURLY])).unwrap();
        assert!(displaced(&world).is_empty());
    }
}

#[test]
fn a_schedule_waits_until_a_restore_of_the_masters_is_finished() {
    let mut world = World::new();
    world.schedule(&[ScheduleRule { locked: true, ..HOURLY }]).unwrap();
    world.work();
    let recover = |world: &mut World, step| world.machine.apply(&Command::Recovery(step)).0.unwrap();
    let restore = RecoveryStep::Restore {
        timeline: Timeline(40_000_000),
        restored_ms: world.wall_ms,
        state_of_ms: Some(world.wall_ms),
    };
    recover(&mut world, restore);
    world.work_for(2 * HOUR);
    assert_eq!(world.dates(), "02-01-1020");
    assert_eq!(overdue(&world.machine.rows, world.wall_ms).unwrap(), []);

    recover(&mut world, RecoveryStep::Finish);
    world.work();
    assert_eq!(world.dates(), "02-01-1020 02-01-1220");
    world.machine.check();
}

#[test]
fn a_log_of_feature_level_5_gives_names_without_a_zone() {
    let mut world = World {
        machine: Machine::new(),
        ..World::new()
    };
    world.machine.apply(&Command::SetLevel { level: 5 }).0.unwrap();
    world.run(mkdir("/d")).unwrap();
    world.schedule(&[HOURLY]).unwrap();
    world.work();
    assert_eq!(world.names(), ["auto-2024-02-01-1020"]);
}
