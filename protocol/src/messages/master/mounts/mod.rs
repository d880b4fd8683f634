//! What mounts need to agree with each other: locks, leases, notices and delegations.

pub(super) mod channel;
pub(super) mod leases;
pub(super) mod locks;
pub(super) mod notices;
pub(super) mod write_back;
