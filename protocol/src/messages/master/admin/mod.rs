//! The state of the cluster, and the requests with which operators change it.

pub(super) mod balance;
pub(super) mod capacity;
pub(super) mod chunk;
pub(super) mod cluster;
pub(super) mod condition;
pub(super) mod details;
pub(super) mod failure;
pub(super) mod finding;
pub(super) mod overview;
pub(super) mod recovery;
pub(super) mod salvage;
pub(super) mod settings;
pub(super) mod shares;
pub(super) mod space;
pub(super) mod upgrade;
