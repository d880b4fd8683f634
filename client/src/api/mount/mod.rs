//! The calls that only the mount uses. They are not part of the stable API.

pub(crate) mod channel;
pub(crate) mod holder;
pub(crate) mod leases;
mod mutations;
mod timing;
pub(crate) mod write_back;
