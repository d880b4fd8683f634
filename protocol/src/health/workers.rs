//! The check that the leader's background workers succeed.

use super::checks::WORKER_FAILING;
use super::observations::Subjects;
use super::rules::{about, shorten};
use crate::ids::MasterId;
use crate::messages::master::Finding;

/// Returns the finding for the `workers` that keep failing on `master`, unless there are none.
#[must_use]
pub fn failing_workers_finding(master: MasterId, workers: Subjects) -> Option<Finding> {
    let words = ("background worker", &*format!("failing on m{master}"));
    let mut finding = about(&WORKER_FAILING, words, workers, "admin health --detail")?;
    shorten(&mut finding);
    Some(finding)
}
