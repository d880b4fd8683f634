//! Accepts connections at the client address, within limits, from peers that prove a key issued for this cluster.

use std::sync::Arc;

use gabion_protocol::error::WireError;
use gabion_protocol::hello::Hello;
use gabion_protocol::keys::Key;
use gabion_protocol::net::{self, Accepted, Acceptor, ConnectionLimiter, Handshakes};
use tokio::net::TcpListener;

use super::{connection, relay, roles};
use crate::server::shared::Master;

/// Accepts connections from `listener` until the master stops.
pub(in crate::server) async fn accept_all(master: Arc<Master>, listener: TcpListener, seats: ConnectionLimiter) {
    let acceptor = acceptor(&master);
    let mut handshakes = Handshakes::using_free_places();
    net::lengthen_queue(&listener);
    while let Some((socket, address)) = master.stopping.run_until_cancelled(net::next_socket(&listener)).await {
        let accepting = handshakes.accept_or_relay(socket, &acceptor, &seats);
        let serving = Arc::clone(&master);
        master.connections.spawn(async move {
            match accepting.await {
                Ok((Accepted::Connection(connection, incoming), _permit)) => {
                    connection::serve(serving, connection, incoming).await;
                }
                Ok((Accepted::Relay(request), _permit)) => Box::pin(relay::serve(&serving, *request)).await,
                Err(error) => tracing::info!(address = address.to_string(), %error, "rejected a connection"),
            }
        });
    }
}

/// Returns what a handshake checks: the peer's role, the key issued for its identity, and that the key is not revoked.
fn acceptor(master: &Arc<Master>) -> Acceptor {
    let keys = master.keys.clone();
    let admit = move |hello: &Hello| -> Result<Key, WireError> {
        roles::admit(&hello.from.identity)?;
        keys.ring.key_of(&hello.from.identity)
    };
    let checking = Arc::clone(master);
    Acceptor {
        cluster: master.keys.cluster,
        identity: master.identity(),
        boot: master.raft.boot(),
        incarnation: master.incarnation,
        admit: Arc::new(admit),
        check: Some(Arc::new(move |identity| checking.check_not_revoked(identity))),
        tls: master.tls.clone(),
    }
}
