//! Commands that show how the cluster is, and what has happened to it.

pub(super) mod events;
pub(crate) mod health;
pub(super) mod monitoring;
pub(super) mod notify;
pub(super) mod report;
pub(super) mod space;
pub(super) mod status;
