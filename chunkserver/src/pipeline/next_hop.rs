//! Reaching the next chunkserver of a chain.

use std::time::Duration;

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::limits::PEER_DIAL_MS;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::net::{Connection, timeout_for};
use gabion_protocol::token::{Mode, Token};
use gabion_protocol::{Action, ErrorCode, ServerId, WireError};

use crate::masters::Masters;
use crate::peers::{Lane, Peers};

/// Returns the connection to `server`.
///
/// # Errors
/// [`ErrorCode::Unreachable`] with [`Action::Refresh`] if a new connection fails. Unlike a lost connection, that tells the writer
/// that it needs another chain. No error lists attempts, because the writer counts those to find the hop that has failed.
pub(super) async fn connect(peers: &Peers, server: ServerId) -> Result<Connection, WireError> {
    peers.connection(server, None).await.map_err(for_writer)
}

/// Returns a connection to `server` for a write stream. Fails as [`connect`] does.
pub(super) async fn connect_lane(peers: &Peers, server: ServerId) -> Result<(Connection, Lane), WireError> {
    peers.lane(server).await.map_err(for_writer)
}

fn for_writer(error: WireError) -> WireError {
    let is_from_masters = error.code == ErrorCode::NoLeader || !error.tried.is_empty();
    match error.code {
        _ if is_from_masters => WireError::new(ErrorCode::Unreachable, error.message),
        ErrorCode::Unreachable => error.action(Action::Refresh),
        _ => error,
    }
}

/// Probes `server` for the writer that holds `token`.
pub(crate) async fn probe_peer(
    masters: &Masters,
    peers: &Peers,
    token: &Token,
    server: ServerId,
) -> Result<Response, WireError> {
    let (own, now) = masters.standing()?;
    token.check(own, &masters.token_key(), Mode::Write, now)?;
    let connection = connect(peers, server).await?;
    let timeout = timeout_for(Duration::from_millis(PEER_DIAL_MS), connection.round_trip());
    let answer = connection.call(Kind::DataRequest, &Request::Probe, Bytes::new(), timeout);
    Ok(answer.await?.0)
}
