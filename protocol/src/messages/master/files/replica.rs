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
    /// Whether the server sends heartbeats, the replica is not reported damaged, and the reader has no better path to another one.
    pub healthy: bool,
}

impl Replica {
    /// Returns whether the chunkserver stores no replica, but can compute the bytes from the shards of their stripe.
    #[must_use]
    pub fn is_proxy(&self) -> bool {
        self.token.grant.replica == PROXY
    }
}
