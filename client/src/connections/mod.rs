//! Finds masters and chunkservers, keeps connections to them, and delivers requests.

mod cached;
pub(crate) mod chunkservers;
pub(crate) mod leases;
pub(crate) mod masters;
