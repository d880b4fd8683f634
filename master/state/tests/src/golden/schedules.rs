//! Schedules, locks, indexed pins and journals.

use gabion_protocol::messages::master::{LockEnd, Period, ScheduleRule, SnapshotChange};
use gabion_state::prune::PruneStep;
use gabion_state::schedules::ScheduleStep;

use super::*;

#[rustfmt::skip]
pub(super) fn all(golden: &mut Golden) {
    let (root, moment, name) = (Ino(2), Revision(300), || "s".to_owned());
    let deadline = Deadline { wall_ms: -2, state: StateTime(5) };
    let rule = ScheduleRule { period: Period::HOUR, keep_ms: 7, locked: true };
    let deadlines = SnapshotDeadlines { expiry: None, lock: Some(deadline) };
    golden.row("snapshot.locked", &SnapshotKey { root, name: name() }, &Snapshot { moment, created_ms: 1, deadlines });
    golden.row("schedule", &ScheduleKey(root), &Schedule { rules: vec![(rule, deadline)], paths: Vec::new() });
    golden.row("event_count", &EventCountKey(crate::access::identity("ann")), &EventCount { until: StateTime(5), count: 3 });
    let summary = PinSummary { scheduled: 1, requested: 2, newest: moment, tracked_since: Revision(4) };
    golden.row("meta.pins.indexed", &SnapshotRefsKey, &SnapshotRefs::Indexed(summary));
    golden.row("directory_pins", &DirectoryPinsKey(root), &DirectoryPins(vec![moment]));
    golden.row("meta.prune_request", &PruneRequestKey, &PruneRequest(moment));
    golden.row("journal", &JournalKey { directory: root, slot: 3 }, &ChangedName { number: 1027, name: name() });
    let changes = ChangeCount { all: 9, recent: 8, snapshot: moment };
    golden.row("total.changes", &TotalKey(root), &Total { changes, ..Total::default() });

    golden.command("schedule.take", &Command::Schedule { step: ScheduleStep::Take(root), wall_ms: 3 });
    golden.command("schedule.expire", &Command::Schedule { step: ScheduleStep::Expire(root), wall_ms: 3 });
    golden.command("prune", &Command::Prune(PruneStep { keys: vec![vec![19]], finishes: Some(PruneRequest(moment)) }));
    for (what, change) in [
        ("schedule", SnapshotChange::Schedule(vec![rule, ScheduleRule { period: Period::Month, ..rule }])),
        ("lock_for", SnapshotChange::Lock { name: name(), end: LockEnd::AfterMs(3) }),
        ("lock_until", SnapshotChange::Lock { name: name(), end: LockEnd::AtMs(3) }),
    ] {
        golden.client(&format!("keep_snapshots.{what}"), ClientCommand::KeepSnapshots { path: path("/a"), change });
    }
    use SnapshotRefusal as Is;
    for refusal in [
        Is::TooMany, Is::Locked { left_ms: 3 }, Is::LockEnd, Is::OperatorsSchedule, Is::TooManyRules, Is::Period, Is::Lifetime,
        Is::NoShare { needed: 2, free: 1 },
    ] {
        golden.reply("refused.Snapshot", Err(Refusal::Snapshot(refusal)));
    }
}
