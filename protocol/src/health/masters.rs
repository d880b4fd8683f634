//! The check that a cluster has as many masters as its configuration suggests.

use super::checks::TOO_FEW_MASTERS;
use super::rules::finding;
use crate::messages::master::{Finding, Overview};
use crate::text::count;

/// The fewest masters that tolerate the loss of one.
const TOLERANT: usize = 3;

/// Returns the finding for a cluster whose configuration files list `configured` masters, if there is one.
#[must_use]
pub fn few_masters_finding(overview: &Overview, configured: usize) -> Option<Finding> {
    let voters = overview.masters.iter().filter(|master| master.info.voter).count();
    let are_few = (1..configured.min(TOLERANT)).contains(&voters);
    let summary = format!(
        "the cluster has only {}, but its configuration files list {configured}",
        count(voters as u64, "master")
    );
    finding(
        &TOO_FEW_MASTERS,
        are_few.into(),
        summary,
        Vec::new(),
        "admin raft status",
    )
}
