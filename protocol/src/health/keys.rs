//! The checks about suspended keys, and about grants whose directory is gone.

use super::checks::{CLIENTS_SUSPENDED, GRANTS_ORPHANED};
use super::rules::finding;
use crate::limits::FINDING_DETAILS_MAX;
use crate::messages::master::Finding;
use crate::text::count;

/// What a master knows about the state of the client keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyFacts {
    /// Whether a restore has suspended all client keys.
    pub are_clients_suspended: bool,
    /// The names of the keys that have a grant on a path at which there is no directory. Findings must not contain the paths.
    pub orphaned: Vec<String>,
}

impl KeyFacts {
    /// Returns the findings that follow from the facts.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let summary =
            "the masters were restored; client keys are suspended until you have reviewed their grants and revocations";
        let suspended = self.are_clients_suspended.into();
        let suspended = finding(
            &CLIENTS_SUSPENDED,
            suspended,
            summary.to_owned(),
            Vec::new(),
            "admin key resume",
        );
        let keys = self.orphaned.len() as u64;
        let summary = format!(
            "{} with a grant on a directory that no longer exists",
            count(keys, "key")
        );
        let names = self.orphaned.iter().take(FINDING_DETAILS_MAX).cloned().collect();
        let orphaned = finding(&GRANTS_ORPHANED, keys, summary, names, "admin key list");
        suspended.into_iter().chain(orphaned).collect()
    }
}
