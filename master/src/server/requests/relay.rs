//! Passes a connection on to the leader, for a client or chunkserver that cannot reach it.
//!
//! A follower only copies bytes, and only to the leader. It also records which machines need this, because a leader that several
//! of them cannot reach gives way. The follower sees their true addresses, so a client cannot invent any.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::Role;
use gabion_protocol::net::RelayRequest;
use gabion_raft::Relay;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::server::shared::Master;

/// An open relay is recorded at this interval. An attempt to reach a dead leader fails sooner, and is not recorded.
const RECORD_EVERY: Duration = Duration::from_millis(1500);
/// The time in which a connection opens even if its first packet is lost, and in which a dead leader stops being heard.
const CONNECT_TIME: Duration = Duration::from_millis(1500);

/// Relays a connection until it ends, the leader changes or this master stops.
pub(super) async fn serve(master: &Master, request: RelayRequest) {
    let leader = master.recent_leader().filter(|(id, _)| *id != master.id.0);
    let Some((leader, node)) = leader else {
        let message = format!("m{} has no leader to relay the connection to", master.id);
        return request.refuse(WireError::new(ErrorCode::NoLeader, message)).await;
    };
    let (peer, tag) = (request.peer().clone(), request.tag());
    let identity = &peer.introduction.identity;
    let is_client = identity.role != Role::Chunkserver;
    // A key without any right has no say in who leads.
    let counts = !is_client
        || master
            .check_any_grant(identity, "cannot report a network path")
            .await
            .is_ok();
    let record = |has_failed| {
        if counts && let Ok(address) = peer.address.parse::<SocketAddr>() {
            master.raft.record_relay(Relay {
                leader,
                machine: address.ip().to_canonical(),
                tag,
                is_client,
                has_failed,
            });
        }
    };
    let relaying = async {
        let mut forwarding = pin!(request.forward(&node.client_address));
        let error = loop {
            match timeout(RECORD_EVERY, &mut forwarding).await {
                Ok(Ok(())) => return record(false),
                Ok(Err(error)) => break error,
                Err(_) => record(false),
            }
        };
        tracing::debug!(%peer, %error, "cannot relay a connection to the leader");
        if is_shut_off(master, leader, &node.client_address).await {
            record(true);
        }
    };
    let mut leadership = master.raft.leader_watch();
    let replaced = async { drop(leadership.wait_for(|now| now.leader != Some(leader)).await) };
    tokio::select! {
        () = relaying => {}
        () = replaced => {}
        () = master.stopping.cancelled() => {}
    }
}

/// Returns whether `leader` is alive, but its machine accepts no connection at `address`. A failed relay does not prove that,
/// because the peer or a busy leader may have caused the failure.
async fn is_shut_off(master: &Master, leader: u64, address: &str) -> bool {
    let connects = async { matches!(timeout(CONNECT_TIME, TcpStream::connect(address)).await, Ok(Ok(_))) };
    let (has_connected, ()) = tokio::join!(connects, sleep(CONNECT_TIME));
    !has_connected && master.recent_leader().is_some_and(|(id, _)| id == leader)
}
