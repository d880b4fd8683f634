//! The operator's limit binds every way to create a lock, and shortens none that exists.

use gabion_protocol::messages::master::{
    DefaultRetention, LockEnd, Period, RetentionPeriod, ScheduleRule, SnapshotChange, VersionInfo, VersionState,
};
use gabion_state::events::note;
use gabion_state::schedules::ScheduleStep;
use gabion_state::settings::{SettingUpdate, stored};

use super::*;
use RetentionMode::{Compliance, Governance};

const REFUSED: Result<Outcome, ErrorCode> = Err(ErrorCode::InvalidArgument);

fn limit(after: u64, days: Option<u64>) -> Command {
    Command::LimitRetention {
        update: SettingUpdate {
            after,
            key: "cluster.max_retention".to_owned(),
            value: days.map(|days| format!("{days}d")),
            defaults: None,
        },
        limit_ms: days.map(|days| days * DAY_MS),
        event: note("OPERATOR_CHANGE", "x", 0),
    }
}

fn by_default(days: u32) -> VersionChange {
    VersionChange::ObjectLock(Some(DefaultRetention {
        mode: Governance,
        period: RetentionPeriod::Days(days),
    }))
}

impl World {
    fn with_locks() -> Self {
        let (mut world, level) = (Self::new(), 5);
        world.machine.apply(&Command::SetLevel { level }).0.unwrap();
        world.change("/v", VersionChange::Enable).unwrap();
        world.change("/v", by_default(90)).unwrap();
        world
    }

    fn limit_to(&mut self, days: Option<u64>) {
        let after = stored(&self.machine.rows).unwrap().version;
        self.machine.apply(&limit(after, days)).0.unwrap();
    }

    fn in_days(&self, days: u64) -> i64 {
        self.wall_ms + (days * DAY_MS) as i64
    }

    fn retain_for(&mut self, at: &str, mode: RetentionMode, days: u64) -> Result<Outcome, ErrorCode> {
        self.change(at, retain(Some((mode, self.in_days(days))), true))
    }

    fn newest(&self, at: &str) -> VersionInfo {
        let found = read::versions::find(&self.machine.rows, &path(at), None, &AttributeFilter::None);
        found.unwrap().1.version_info().unwrap()
    }

    fn retained_until(&self, at: &str) -> i64 {
        self.newest(at).retention.unwrap().until_ms
    }

    fn keep_snapshots(&mut self, change: SnapshotChange) -> Result<Outcome, ErrorCode> {
        self.run(ClientCommand::KeepSnapshots {
            path: path("/v"),
            change,
        })
    }
}

#[test]
fn versions_obey_the_limit() {
    let mut world = World::with_locks();
    world.put("/v/old", b"1").unwrap();
    world.limit_to(Some(30));
    // This change was overtaken by the previous one.
    world.machine.apply(&limit(0, None)).0.unwrap();
    world.put("/v/new", b"2").unwrap();
    assert_eq!(world.retained_until("/v/old"), world.in_days(90));
    assert_eq!(world.retained_until("/v/new"), world.in_days(30));
    assert_eq!(world.change("/v", by_default(31)), REFUSED);
    world.change("/v", VersionChange::Enable).unwrap();
    world.change("/v", by_default(30)).unwrap();

    assert_eq!(world.retain_for("/v/new", Governance, 31), REFUSED);
    world.retain_for("/v/new", Compliance, 30).unwrap();
    assert_eq!(world.retain_for("/v/old", Governance, 91), REFUSED);
    assert_eq!(world.retain_for("/v/old", Compliance, 90), REFUSED);
    world.retain_for("/v/old", Governance, 90).unwrap();
    world.retain_for("/v/old", Governance, 60).unwrap();
    world.limit_to(None);
    world.retain_for("/v/new", Compliance, 31).unwrap();
    world.machine.check();
}

#[test]
fn snapshots_obey_the_limit() {
    let mut world = World::with_locks();
    let schedule = |days| {
        SnapshotChange::Schedule(vec![ScheduleRule {
            period: Period::HOUR,
            keep_ms: days * DAY_MS,
            locked: true,
        }])
    };
    world.keep_snapshots(schedule(90)).unwrap();
    world.limit_to(Some(30));
    assert_eq!(world.keep_snapshots(schedule(31)), REFUSED);
    let (step, wall_ms) = (ScheduleStep::Take(world.ino("/v")), world.wall_ms);
    world.machine.apply(&Command::Schedule { step, wall_ms }).0.unwrap();
    let (taken, _) = read::about_snapshots::details(&world.machine.rows, None, None, wall_ms).unwrap();
    assert_eq!(taken[0].locked_until_ms, Some(world.in_days(30)));
    assert_eq!(taken[0].expires_ms, Some(world.in_days(90)));

    let lock = |days| SnapshotChange::Lock {
        name: taken[0].info.name.clone(),
        end: LockEnd::AfterMs(days * DAY_MS),
    };
    world.wall_ms = world.in_days(1);
    assert_eq!(world.keep_snapshots(lock(31)), REFUSED);
    world.keep_snapshots(lock(30)).unwrap();
}

#[test]
fn a_mirror_cannot_import_a_longer_retention() {
    let mut world = World::with_locks();
    world.put("/v/f", b"1").unwrap();
    world.limit_to(Some(30));
    for (mode, expected_days) in [(Governance, 90), (Compliance, 30)] {
        let until_ms = world.in_days(500);
        let state = VersionState::File(VersionInfo {
            retention: Some(Retention { mode, until_ms }),
            ..world.newest("/v/f")
        });
        let at = LogAt {
            index: 1000,
            term: 1,
            leader: MasterId(1),
        };
        let context = load_context(&world.machine.rows, at).unwrap().unwrap();
        let mut tx = Tx::new(context, &world.machine.rows);
        gabion_state::versions::import(&mut tx, world.ino("/v/f"), Some(state), world.wall_ms).unwrap();
        let changes = tx.into_changes();
        world.machine.rows.store(changes);
        assert_eq!(world.retained_until("/v/f"), world.in_days(expected_days));
    }
}
