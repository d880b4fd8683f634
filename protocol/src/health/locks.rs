//! The check that an upgraded cluster has chosen where file locks apply.

use super::checks::LOCKS_LOCAL;
use super::rules::finding;
use crate::Feature;
use crate::locks::LockScope;
use crate::messages::master::Finding;

/// Returns the finding for a cluster at the feature level `level` whose setting `cluster.locks` is `chosen`, if there is one.
#[must_use]
pub fn lock_scope_finding(level: u32, chosen: Option<LockScope>) -> Option<Finding> {
    let is_open = level >= Feature::Locks.level() && chosen.is_none();
    let summary = "mounts from before the upgrade may still have local file locks".to_owned();
    let command = "admin config set cluster.locks cluster";
    finding(&LOCKS_LOCAL, is_open.into(), summary, Vec::new(), command)
}
