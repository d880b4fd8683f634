//! The health of a cluster: one table of checks, and one pure function that applies them to an [`Overview`].
//!
//! | file | what it holds |
//! |---|---|
//! | [`checks`] | the table: when each check finds something, what that means, and what to do |
//! | `rules` | [`findings`], the function |
//! | `recovery` | the checks about backups and restores |
//! | `access` | whether grants are effective |
//! | `erasure` | the checks about erasure coding |
//! | `racks` | whether the replicas of each chunk are in several racks |
//! | `failures` | reads and writes that keep failing, whatever the cause |
//! | `masters` | whether masters are missing from the cluster |
//! | `keys` | whether client keys are suspended, and whether granted directories exist |
//! | `locks` | whether an upgraded cluster has chosen where file locks apply |
//! | `workers` | whether the leader's background workers keep failing |
//! | `observations` | what only the leader knows, such as the results of its probes |
//! | `report` | findings as text and as JSON, the same in a terminal and over HTTP |

mod access;
pub mod checks;
mod erasure;
mod failures;
mod keys;
mod locks;
mod masters;
mod observations;
mod racks;
mod recovery;
mod report;
mod rules;
mod workers;

pub use access::AccessFacts;
pub use checks::{CHECKS, Check};
pub use erasure::ErasureFacts;
pub use failures::FailureLog;
pub use keys::KeyFacts;
pub use locks::lock_scope_finding;
pub use masters::few_masters_finding;
pub use observations::{Observations, Subjects};
pub use racks::one_rack_finding;
pub use recovery::{RecoveryFacts, describe_overruled};
pub use report::{FindingRecord, HealthRecord, render};
pub use rules::{REPAIR_STALL_MAX, Thresholds, assess_status, findings, findings_with, has_repair_work, sort};
pub use workers::failing_workers_finding;

pub use crate::messages::master::{
    Activity, BackgroundWork, ChunkGroup, ChunkSummary, Event, EventPage, EventsFrom, Finding, FleetSummary,
    MasterDisk, MasterOverview, Overview, ServerOverview, Severity,
};

#[cfg(test)]
mod tests;
