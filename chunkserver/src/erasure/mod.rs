//! Decodes erasure-coded chunks from the shards on other chunkservers.
//!
//! | module | what it does |
//! |---|---|
//! | `cache` | remembers what the masters have said about stripes |
//! | `shards` | reads the same range from several shards, and turns to others if some fail or are slow |
//! | `decoder` | computes a range of a chunk or shard, and checks it against the writer's CRCs |
//! | `proxy` | answers the reads of clients that cannot reach a shard |
//! | `memory` | limits the memory for all this |
//!
//! A shard is stored like any other chunk. The orders that create shards are carried out in [`crate::repair`].
//!
//! Invariant: no decoded byte is sent or sealed unless it matches a CRC that the chunk's writer computed.

mod cache;
mod decoder;
mod memory;
mod proxy;
mod shards;

pub(crate) use decoder::{Decoder, Stripes, compute_on_thread};
pub(crate) use proxy::Proxy;
pub(crate) use shards::{Purpose, within_shard};
