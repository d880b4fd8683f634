//! The cluster as a whole: its servers, clients, settings and time.
//!
//! | module | subject |
//! |---|---|
//! | `servers` | the registration of chunkservers, and their reports of dropped and damaged replicas |
//! | [`conditions`] | admin states: drained, in maintenance or removed |
//! | `sessions` | running each command of a client exactly once |
//! | [`level`] | which commands may be logged while several releases run together |
//! | [`settings`] | the settings that operators have changed |
//! | `retention_limit` | the limit on retentions and on the locks of snapshots |
//! | [`roots`] | which root keys are retired, and which one each chunkserver uses |
//! | [`events`] | the event history, active findings and their mutes |
//! | `clock`, `deadlines` | state time, and the work that is due |

pub(super) mod clock;
pub mod conditions;
pub(super) mod deadlines;
pub mod events;
pub mod level;
pub(super) mod retention_limit;
pub mod roots;
pub(super) mod servers;
pub mod sessions;
pub mod settings;
