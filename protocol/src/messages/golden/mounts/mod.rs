//! Samples of the messages about mounts.

pub(super) mod channel;
pub(super) mod leases;
pub(super) mod locks;
pub(super) mod write_back;
