//! Samples of the messages about chunkservers and their chunks.

pub(super) mod addresses;
mod busy_disks;
pub(super) mod chunks;
mod classes;
pub(super) mod conditions;
pub(super) mod erasure;
pub(super) mod healing;
pub(super) mod large_fleets;
