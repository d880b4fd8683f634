//! The checks about erasure coding. They need facts that an overview does not contain.

use super::checks::{ENCODING_STUCK, STRIPES_CROWDED};
use super::rules::finding;
use crate::limits::{FINDING_DETAILS_MAX, HEALTH_TEXT_BYTES_MAX};
use crate::messages::master::Finding;
use crate::text::{count, cut};

/// What the leader knows about erasure coding.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ErasureFacts {
    /// The number of stripes with too many shards on one chunkserver or in one rack.
    pub crowded: u64,
    /// One line for each policy that does not fit the cluster, and for each stripe that has failed its check.
    pub problems: Vec<String>,
}

impl ErasureFacts {
    /// Returns the findings that follow from the facts.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let summary = format!(
            "{} with too many shards on one chunkserver or in one rack",
            count(self.crowded, "stripe")
        );
        let crowded = finding(&STRIPES_CROWDED, self.crowded, summary, Vec::new(), "admin server list");
        let problems = self.problems.len() as u64;
        let summary = format!("erasure coding has {}", count(problems, "problem"));
        let shown = self.problems.iter().take(FINDING_DETAILS_MAX);
        let details = shown.map(|line| cut(line, HEALTH_TEXT_BYTES_MAX).to_owned()).collect();
        let stuck = finding(&ENCODING_STUCK, problems, summary, details, "admin health --detail");
        crowded.into_iter().chain(stuck).collect()
    }
}
