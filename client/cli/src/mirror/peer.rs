//! The client of the other cluster.

use gabion_client::{Client, Config, Error};

use crate::args::mirror::Peer;
use crate::context::Context;

/// Returns a client that uses none of this cluster's configuration. It connects with its first request.
pub(super) async fn connect(context: &Context, peer: &Peer, bandwidth: u64) -> Result<Client, Error> {
    Client::connect_lazily(config(context, peer, bandwidth)?).await
}

pub(super) fn config(context: &Context, peer: &Peer, bandwidth: u64) -> Result<Config, Error> {
    let masters = peer
        .peer_masters
        .iter()
        .map(|master| master.trim())
        .filter(|master| !master.is_empty());
    let builder = Client::builder()
        .without_env()
        .masters(masters)
        .key_file(&peer.peer_key_file);
    let config = builder.wait(context.timeout).bandwidth(bandwidth).config()?;
    Ok(config.with_tls(peer.peer_tls))
}
