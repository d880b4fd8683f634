//! How a mount starts, restarts and ends.

pub(crate) mod handover;
pub(crate) mod journal;
pub(crate) mod keeper;
pub(crate) mod mount_table;
pub(crate) mod nfs_delegations;
pub(crate) mod serve;
pub(crate) mod watcher;
