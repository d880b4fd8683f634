//! Shows the stripe that a chunk has or belongs to, for `gabion admin chunk show`.

use gabion_client::terminal::{Columns, or_dash, text};
use gabion_protocol::messages::master::{Replica, StripeInfo, StripeState};
use serde::Serialize;

/// A stripe, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct StripeRecord {
    /// The encoded chunk.
    chunk: String,
    scheme: String,
    decoding: bool,
    shards: Vec<ShardRecord>,
}

#[derive(Debug, Serialize)]
struct ShardRecord {
    index: usize,
    parity: bool,
    /// `null` if salvage did not find the shard.
    chunk: Option<String>,
    /// The chunkservers that answer and have a good replica.
    reachable: Vec<String>,
}

impl StripeRecord {
    pub(super) fn new(stripe: &StripeInfo) -> Self {
        let name = |replica: &Replica| {
            let access = stripe.servers.iter().find(|access| access.server == replica.server);
            access.filter(|_| replica.healthy).map(|access| access.name.clone())
        };
        let shard = |index| ShardRecord {
            index,
            parity: stripe.layout.is_parity(index),
            chunk: stripe.shard(index).map(|shard| shard.chunk.to_string()),
            reachable: stripe
                .shard(index)
                .into_iter()
                .flat_map(|shard| &shard.replicas)
                .filter_map(name)
                .collect(),
        };
        Self {
            chunk: stripe.chunk.to_string(),
            scheme: stripe.layout.scheme().to_string(),
            decoding: stripe.state == StripeState::Decoding,
            shards: (0..stripe.shards.len()).map(shard).collect(),
        }
    }

    pub(super) fn render(&self) -> String {
        let servers = |shard: &ShardRecord| text::printable(&shard.reachable.join(" ")).into_owned();
        let table = Columns::of(&self.shards)
            .numbers("shard", |shard| shard.index)
            .words("kind", |shard| if shard.parity { "parity" } else { "data" })
            .words("chunk", |shard| or_dash(shard.chunk.as_ref()))
            .words("reachable on", |shard| {
                or_dash(Some(servers(shard)).filter(|names| !names.is_empty()))
            });
        let state = if self.decoding { ", and is being decoded" } else { "" };
        format!(
            "\nchunk {} is erasure-coded as {}{state}\n\n{}",
            self.chunk,
            self.scheme,
            table.text()
        )
    }
}
