//! What mounts need to agree with each other: locks, notices and delegations.

pub(super) mod locks;
pub(super) mod notices;
pub(super) mod write_back;
