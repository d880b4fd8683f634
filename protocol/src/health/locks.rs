//! The check that an upgraded cluster has chosen where file locks apply.

use super::checks::LOCKS_LOCAL;
use super::rules::finding;
use crate::locks::LockScope;
use crate::messages::master::Finding;

/// Returns the finding for a cluster whose setting `cluster.locks` is `chosen`, if there is one.
#[must_use]
pub fn lock_scope_finding(chosen: Option<LockScope>) -> Option<Finding> {
    let summary = "mounts from before the upgrade may still have local file locks".to_owned();
    let command = "admin config set cluster.locks cluster";
    finding(&LOCKS_LOCAL, chosen.is_none().into(), summary, Vec::new(), command)
}
