//! The health of a cluster: one table of checks, and one pure function that applies them to an [`Overview`].
//!
//! | file | what it holds |
//! |---|---|
//! | [`checks`] | the table: when each check finds something, what that means, and what to do |
//! | `rules` | [`findings`], the function |
//! | `recovery` | the checks about backups and restores |
//! | `access` | whether grants are effective |
//! | `erasure` | the checks about erasure coding |
//! | `failures` | reads and writes that keep failing, whatever the cause |
//! | `master_facts` | the checks about keys, workers, racks, outdated counts and missing masters |
//! | `network` | broken, lossy and slow paths |
//! | `locks` | whether an upgraded cluster has chosen where file locks apply |
//! | `observations` | what only the leader knows, such as the results of its probes |
//! | `causes` | which findings follow from which |
//! | [`growth`] | when the cluster will be full |
//! | `report` | findings as text and as JSON, the same in a terminal and over HTTP |

mod access;
mod causes;
pub mod checks;
mod erasure;
mod failures;
pub mod growth;
mod locks;
mod master_facts;
mod network;
mod observations;
mod recovery;
mod report;
mod rules;

pub use access::AccessFacts;
pub use checks::{CHECKS, Check};
pub use erasure::ErasureFacts;
pub use failures::FailureLog;
pub use locks::lock_scope_finding;
pub use master_facts::MasterFacts;
pub use network::{NetworkProblem, network_findings};
pub use observations::{Observations, Subjects};
pub use recovery::{RecoveryFacts, describe_overruled};
pub use report::{FindingRecord, HealthRecord, render};
pub use rules::{REPAIR_STALL_MAX, Thresholds, assess_status, findings, has_repair_work, sort};

pub use crate::messages::master::{
    Activity, BackgroundWork, ChunkGroup, ChunkSummary, Event, EventPage, EventsFrom, Finding, FleetSummary,
    MasterDisk, MasterOverview, Overview, ServerOverview, Severity,
};

#[cfg(test)]
mod tests;
