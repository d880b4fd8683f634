//! Finds masters and chunkservers, keeps connections to them, and delivers requests.

pub(crate) mod activity;
mod cached;
pub(crate) mod chunkservers;
pub(crate) mod leases;
pub(crate) mod masters;
