//! What chunkservers report to the masters, and the instructions that they receive.

pub(super) mod addresses;
pub(super) mod classes;
pub(super) mod disk;
pub(super) mod erasure;
pub(super) mod fleet;
pub(super) mod inventory;
pub(super) mod programs;
pub(super) mod revocations;
pub(super) mod scrub;
