//! Sets the schedule of a directory.

use gabion_protocol::ids::Ino;
use gabion_protocol::keys::Role;
use gabion_protocol::limits::{SCHEDULE_MINUTES_MIN, SCHEDULE_RULES_MAX, SCHEDULED_SNAPSHOTS_MAX, SNAPSHOT_MS_MAX};
use gabion_protocol::messages::master::{Period, ScheduleRule, scheduled_name};
use gabion_protocol::path::FsPath;

use crate::cluster::events;
use crate::commands::refusal::{Refusal, SnapshotRefusal};
use crate::commands::reply::Outcome;
use crate::history::pins;
use crate::key::{self, Deadline, Key as _, Schedule, ScheduleKey};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::{names, snapshots};
use crate::tx::{ApplyError, Tx};

/// Replaces the schedule of the directory at `path`, or removes it if there are no `rules`. Existing snapshots keep their deadlines.
pub(crate) fn set(tx: &mut Tx<'_>, path: &FsPath, rules: &[ScheduleRule], wall_ms: i64) -> Result<Outcome, ApplyError> {
    let path = symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Follow, snapshots::MANAGE)?;
    let row = ScheduleKey(names::find_directory(tx.rows(), &path)?);
    let old = tx.get(&row)?.unwrap_or_default().rules;
    let is_operator = tx.sender.is_some_and(|sender| sender.key.role == Role::Operator);
    if !is_operator && old.iter().any(|(rule, _)| rule.locked) {
        return Err(Refusal::Snapshot(SnapshotRefusal::OperatorsSchedule).into());
    }
    if old.iter().map(|(rule, _)| rule).eq(rules) {
        return Ok(Outcome::Done);
    }
    if rules.is_empty() {
        tx.remove(&row)?;
        return record(tx, "cleared", row.0, wall_ms);
    }
    check(rules).map_err(Refusal::Snapshot)?;
    snapshots::place(&path, &scheduled_name(wall_ms)).map_err(|_| Refusal::PathsTooLong)?;
    let all = key::scan_prefix::<ScheduleKey>(tx.rows(), ScheduleKey::ALL, usize::MAX)?;
    let others = all
        .iter()
        .filter(|(other, _)| *other != row)
        .flat_map(|(_, schedule)| &schedule.rules);
    let free = (SCHEDULED_SNAPSHOTS_MAX as u64).saturating_sub(others.map(|(rule, _)| share(rule)).sum());
    let needed: u64 = rules.iter().map(share).sum();
    if needed > free {
        return Err(Refusal::Snapshot(SnapshotRefusal::NoShare { needed, free }).into());
    }
    // Snapshots outlive their rules. Without this check, a key could pile them up by changing its schedule again and again.
    let existing = pins::summary(tx.rows())?.map_or(0, |summary| summary.scheduled as usize);
    let has_new_rule = rules.iter().any(|rule| old.iter().all(|(old, _)| old != rule));
    if has_new_rule && existing >= SCHEDULED_SNAPSHOTS_MAX {
        return Err(Refusal::Snapshot(SnapshotRefusal::NoShare { needed, free: 0 }).into());
    }
    // A new rule is due at once. An unchanged one keeps its next date.
    let now = Deadline::after(tx.clocks(wall_ms), 0);
    let with_next = |rule: &ScheduleRule| old.iter().copied().find(|(old, _)| old == rule).unwrap_or((*rule, now));
    let rules = rules.iter().map(with_next).collect();
    tx.put(&row, &Schedule { rules });
    record(tx, "set", row.0, wall_ms)
}

/// Records the change as an event, which must not contain a path.
fn record(tx: &mut Tx<'_>, verb: &str, Ino(directory): Ino, wall_ms: i64) -> Result<Outcome, ApplyError> {
    events::record_for_sender(
        tx,
        &format!("{verb} the snapshot schedule of inode {directory}"),
        wall_ms,
    )?;
    Ok(Outcome::Done)
}

fn check(rules: &[ScheduleRule]) -> Result<(), SnapshotRefusal> {
    if rules.len() > SCHEDULE_RULES_MAX {
        return Err(SnapshotRefusal::TooManyRules);
    }
    for rule in rules {
        if rule.period.millis() < Period::Minutes(SCHEDULE_MINUTES_MIN).millis() {
            return Err(SnapshotRefusal::Period);
        }
        if !(rule.period.millis()..=SNAPSHOT_MS_MAX).contains(&rule.keep_ms) {
            return Err(SnapshotRefusal::Lifetime);
        }
    }
    Ok(())
}

/// Returns how many snapshots a rule keeps at most. A new one is taken just before the oldest expires.
fn share(rule: &ScheduleRule) -> u64 {
    rule.keep_ms.div_ceil(rule.period.millis()) + 1
}
