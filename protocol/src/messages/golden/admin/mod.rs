//! Samples of the messages about the administration of a cluster.

pub(super) mod balance;
pub(super) mod health;
mod kubernetes;
pub(super) mod recovery;
pub(super) mod salvage;
pub(super) mod settings;
mod shares;
mod space;
pub(super) mod upgrades;
