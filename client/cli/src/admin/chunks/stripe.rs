//! Shows the stripe that a chunk has or belongs to, for `gabion admin chunk show`.

use gabion_client::terminal::{Columns, or_dash, text};
use gabion_protocol::messages::master::{Replica, StripeInfo, StripeState};
use serde::Serialize;

use crate::print::object;

pub(super) fn stripe_json(stripe: &StripeInfo) -> impl Serialize {
    let shards = (0..stripe.shards.len()).map(|index| {
        object()
            .with("index", index)
            .with("parity", stripe.layout.is_parity(index))
            // It is `null` if salvage did not find the shard.
            .with("chunk", stripe.shard(index).map(|shard| shard.chunk.to_string()))
            .with("reachable", reachable(stripe, index))
    });
    object()
        .with("chunk", stripe.chunk.to_string())
        .with("scheme", stripe.layout.scheme().to_string())
        .with("decoding", stripe.state == StripeState::Decoding)
        .list("shards", shards)
}

/// Returns the names of the chunkservers that answer and have a good replica of the shard.
fn reachable(stripe: &StripeInfo, index: usize) -> Vec<&str> {
    let name = |replica: &Replica| {
        let access = stripe.servers.iter().find(|access| access.server == replica.server);
        access.filter(|_| replica.healthy).map(|access| access.name.as_str())
    };
    let replicas = stripe.shard(index).into_iter().flat_map(|shard| &shard.replicas);
    replicas.filter_map(name).collect()
}

pub(super) fn render(stripe: &StripeInfo) -> String {
    let servers = |index| text::printable(&reachable(stripe, index).join(" ")).into_owned();
    let table = Columns::of(&Vec::from_iter(0..stripe.shards.len()))
        .numbers("shard", |index| index)
        .words("kind", |&i| if stripe.layout.is_parity(i) { "parity" } else { "data" })
        .words("chunk", |&i| or_dash(stripe.shard(i).map(|shard| shard.chunk)))
        .words("reachable on", |&i| {
            or_dash(Some(servers(i)).filter(|names| !names.is_empty()))
        })
        .text();
    let (chunk, scheme, is_decoding) = (
        stripe.chunk,
        stripe.layout.scheme(),
        stripe.state == StripeState::Decoding,
    );
    let state = if is_decoding { ", and is being decoded" } else { "" };
    format!("\nchunk {chunk} is erasure-coded as {scheme}{state}\n\n{table}")
}
