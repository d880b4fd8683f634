//! The health of a cluster: one table of checks, and one pure function that applies them to an [`Overview`].
//!
//! | file | what it holds |
//! |---|---|
//! | [`checks`] | the table: when each check finds something, what that means, and what to do |
//! | `rules` | [`findings`], the function |
//! | `wording` | builds a finding from its subjects |
//! | `access` | whether grants are effective |
//! | `failures` | reads and writes that keep failing, whatever the cause |
//! | `master_facts` | the checks that need more than the overview, such as the results of the leader's probes |
//! | `network` | broken, lossy and slow paths |
//! | `causes` | which findings follow from which |
//! | [`growth`] | when the cluster will be full |
//! | `report` | findings as text and as JSON, the same in a terminal and over HTTP |

mod access;
mod causes;
pub mod checks;
mod failures;
pub mod growth;
mod master_facts;
mod network;
mod report;
mod rules;
mod wording;

pub use access::AccessFacts;
pub use checks::{CHECKS, Check};
pub use failures::FailureLog;
pub use master_facts::{MasterFacts, describe_overruled};
pub use network::{NetworkProblem, network_findings};
pub use report::{FindingRecord, HealthRecord, render};
pub use rules::{REPAIR_STALL_MAX, Thresholds, assess_status, findings, has_repair_work, sort};
pub use wording::Subjects;

pub use crate::messages::master::{
    Activity, BackgroundWork, ChunkGroup, ChunkSummary, Event, EventPage, EventsFrom, Finding, FleetSummary,
    MasterDisk, MasterOverview, Overview, ServerOverview, Severity,
};

#[cfg(test)]
mod tests;
