//! The check that the replicas of each chunk are in several racks.

use super::checks::CHUNKS_ONE_RACK;
use super::rules::finding;
use crate::messages::master::Finding;
use crate::text::count;

/// Returns the finding for so many `chunks` whose replicas are all in one rack, unless there are none.
#[must_use]
pub fn one_rack_finding(chunks: u64) -> Option<Finding> {
    let summary = format!("{} with all replicas in one rack", count(chunks, "chunk"));
    finding(&CHUNKS_ONE_RACK, chunks, summary, Vec::new(), "admin server list")
}
