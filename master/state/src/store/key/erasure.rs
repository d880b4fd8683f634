//! Erasure coding: the part that a chunk plays in a stripe.

use gabion_protocol::erasure::Layout;
use gabion_protocol::ids::ChunkId;
pub use gabion_protocol::messages::master::{ErasurePolicy, StripeState};
use serde::{Deserialize, Serialize};

/// The part that a chunk plays in erasure coding.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChunkRole {
    /// It plays none: its bytes are only in its replicas.
    #[default]
    Plain,
    /// It has a stripe.
    Striped(Stripe),
    /// It is a shard. No extent refers to it, and it lives as long as its stripe.
    Shard {
        /// The chunk whose stripe it belongs to.
        of: ChunkId,
        /// Its index in that stripe.
        index: u8,
    },
}

/// The shards of a chunk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stripe {
    /// The shape of the stripe.
    pub layout: Layout,
    /// The state of the stripe.
    pub state: StripeState,
    /// The ids of the shards by their indexes. An id is `None` if salvage did not find the shard. Its checksum is then unknown, so it
    /// cannot be rebuilt, and the stripe is decoded instead.
    pub shards: Vec<Option<ChunkId>>,
    /// Whether a rack may hold more shards than the stripe can lose.
    pub ignores_racks: bool,
}

impl Stripe {
    /// Returns the ids of the shards that exist.
    pub fn ids(&self) -> impl Iterator<Item = ChunkId> + '_ {
        self.shards.iter().flatten().copied()
    }

    /// Returns whether every shard exists.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.shards.iter().all(Option::is_some)
    }

    /// Returns the number of replicas that survive as many failures as the whole stripe.
    #[must_use]
    pub fn equivalent_replicas(&self) -> u8 {
        self.layout.scheme().equivalent_replicas()
    }
}
