//! The cluster keeps the right replicas in the right places, and reclaims the space of all others.

pub(crate) mod balance;
pub(crate) mod drain;
pub(crate) mod fleet;
mod garbage;
pub(crate) mod inventory;
mod new_disk;
mod racks;
pub(crate) mod reclaim;
pub(crate) mod repair;
pub(crate) mod replica_counts;
pub(crate) mod scrub;
mod storage_classes;
pub(crate) mod verify;
