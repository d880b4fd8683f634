//! A replica that can be read, of a chunk or of a shard.

use serde::{Deserialize, Serialize};

use crate::erasure::PROXY;
use crate::ids::ServerId;
use crate::token::Token;

/// A replica of a chunk, and the right to use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The chunkserver that holds it.
    pub server: ServerId,
    /// The right to read or write it.
    pub token: Token,
    /// Whether the server sends heartbeats and the replica is not reported damaged. In the extents of an open reader, this is
    /// also false if the reader has a better network path to another replica.
    pub healthy: bool,
}

impl Replica {
    /// Returns whether the chunkserver stores no replica, but can compute the bytes from the shards of their stripe.
    #[must_use]
    pub fn is_proxy(&self) -> bool {
        self.token.grant.replica == PROXY
    }
}
