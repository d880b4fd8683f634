//! Which findings follow from which. One fault often causes several findings, and an operator should start with the fault.

use super::checks::*;
use crate::messages::master::{Finding, Overview};

/// What follows when replicas become unavailable.
const OF_LOST_REPLICAS: &[Check] = &[
    CHUNKS_MISSING,
    TOO_FEW_SERVERS,
    CHUNKS_LAST_REPLICA,
    REPAIR_STUCK,
    CHUNKS_UNDER,
    COUNTS_OUTDATED,
];

/// Causes with their consequences. The first cause that is present gets a consequence. No cause is itself a consequence.
const CONSEQUENCES: &[(Check, &[Check])] = &[
    (MASTER_DOWN, &[NO_LEADER]),
    (SERVER_LOST, OF_LOST_REPLICAS),
    (DISK_FAILED, OF_LOST_REPLICAS),
];

impl Overview {
    /// Returns the finding that has probably caused `finding`. A muted finding neither has a cause nor is one.
    #[must_use]
    pub fn cause_of(&self, finding: &Finding) -> Option<&Finding> {
        let mut causes = CONSEQUENCES
            .iter()
            .filter(|(_, consequences)| !finding.is_muted() && consequences.iter().any(|of| of.code == finding.code));
        causes.find_map(|(cause, _)| {
            let mut findings = self.findings.iter();
            findings.find(|other| other.code == cause.code && !other.is_muted())
        })
    }
}
