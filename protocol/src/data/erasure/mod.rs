//! Erasure coding: how a chunk is cut into data shards, and how its parity shards are computed **[format]**.
//!
//! The shards of one chunk form its *stripe*. If a stripe has k data shards, any k of its shards yield all the others.
//!
//! | file | what it defines |
//! |---|---|
//! | `layout` | schemes such as 4+2, and which bytes of a chunk each shard holds |
//! | `code` | the arithmetic of parity, and decoding |
//! | `footer` | the checksums at the end of each parity shard |
//! | `hint` | what is stored beside each shard for salvage |

mod code;
mod footer;
mod hint;
mod layout;

pub use code::{COEFFICIENTS, compute};
pub use footer::Footer;
pub use hint::ShardHint;
pub use layout::{Layout, SHARD_ALIGNMENT, Scheme};

use crate::ids::ReplicaNumber;

/// The replica number in a token for a *proxy*: a chunkserver that does not hold the requested bytes, but computes them from the
/// shards of their stripe. No real replica has this number.
pub const PROXY: ReplicaNumber = ReplicaNumber(0);

#[cfg(test)]
mod tests;
