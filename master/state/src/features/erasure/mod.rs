//! Erasure coding: replaces the replicas of a chunk with the shards of a stripe, and back.
//!
//! A stripe belongs to one chunk, and is stored in that chunk's row. Extents, snapshots and the trash keep referring to the chunk, so
//! they need no knowledge of stripes. Each shard is a chunk of its own that wants one replica, so repair, scrub and the inventory
//! treat it like any other.
//!
//! | module | subject |
//! |---|---|
//! | `step` | the logged commands |
//! | `encoding` | from replicas to a stripe |
//! | `decoding` | from a stripe to replicas |
//!
//! Invariants:
//! * a sealed chunk has a live replica or a committed stripe. Each change from one to the other is a single log entry;
//! * replicas are dropped in favour of a stripe only if it survives as many lost servers and racks as they did;
//! * a shard becomes garbage only together with its stripe.

mod decoding;
mod encoding;
mod step;

pub use crate::chunks::stripes;
pub(crate) use encoding::forget_all as forget_encodings;
pub use step::{DecodedChunk, EncodingPlan, ErasureStep};

use crate::features::policies;
use crate::features::salvage::stripes as salvage;
use crate::store::reply::Outcome;
use crate::store::tx::{ApplyError, Tx};

/// Carries out a step.
pub(crate) fn run(tx: &mut Tx<'_>, step: &ErasureStep) -> Result<Outcome, ApplyError> {
    match step {
        ErasureStep::SetPolicy { directory, policy } => policies::set(tx, *directory, policy.as_ref())?,
        ErasureStep::Begin(plan) => encoding::begin(tx, plan)?,
        ErasureStep::Commit { chunk, shards } => encoding::commit(tx, *chunk, shards)?,
        ErasureStep::Abort { chunk } => encoding::abort(tx, *chunk)?,
        ErasureStep::Decode { chunks } => decoding::begin(tx, chunks)?,
        ErasureStep::End { chunks } => return decoding::end(tx, chunks),
        ErasureStep::Attach { stripes } => salvage::attach_all(tx, stripes)?,
    }
    Ok(Outcome::Done)
}
