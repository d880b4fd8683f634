//! The cluster as a whole: its clients, settings and events.
//!
//! | module | subject |
//! |---|---|
//! | [`sessions`] | running each command of a client exactly once |
//! | [`settings`] | the settings that operators have changed |
//! | `retention_limit` | the limit on retentions and on the locks of snapshots |
//! | [`roots`] | which root keys are retired, and which one each chunkserver uses |
//! | [`events`] | the event history, active findings and their mutes |

pub mod events;
pub(super) mod retention_limit;
pub mod roots;
pub mod sessions;
pub mod settings;
