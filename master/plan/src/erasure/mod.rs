//! Plans erasure coding: which chunks are encoded and where, when a stripe replaces its replicas, and how stripes are repaired.
//!
//! | file | what it decides |
//! |---|---|
//! | [`eligibility`] | whether a chunk should be encoded, and why not |
//! | [`placement`] | which schemes fit the cluster, and which chunkservers get the shards of a new stripe |
//! | [`sweep`] | which chunks are encoded next |
//! | [`progress`] | whether a new stripe is committed or abandoned |
//! | `repair` | which shards are rebuilt, moved or dropped, and when decoding is finished |
//!
//! Pure: rows, the state of the fleet, the time and the random seed are arguments.

pub mod eligibility;
pub mod placement;
pub mod progress;
pub(super) mod repair;
pub mod sweep;

#[cfg(test)]
mod tests;
