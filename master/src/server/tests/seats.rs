//! Connections: who fills his own seats keeps nobody else out, and silence keeps nobody waiting.

use std::collections::VecDeque;
use std::time::Duration;

use gabion_protocol::ErrorCode;
use gabion_protocol::hello::Target;
use gabion_protocol::keys::Role;
use gabion_protocol::limits::{HANDSHAKE_MS_MAX, HANDSHAKES_MAX};
use gabion_protocol::messages::master::*;
use gabion_protocol::net::{ConnectionLimits, dial};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use super::fake::*;
use crate::server::run::start_with;

/// Keeps opening silent connections to `address`, and returns the newest ones, which occupy all handshakes. Panics unless the
/// server closes the oldest connections to make room, before any of them has timed out.
async fn flood(address: &str) -> VecDeque<TcpStream> {
    let flooding = async {
        let mut silent = VecDeque::new();
        for _ in 0..2 * HANDSHAKES_MAX {
            silent.push_back(TcpStream::connect(address).await.unwrap());
            if silent.len() > HANDSHAKES_MAX + 32 {
                // Returns when the server closes or resets the connection.
                let _ = silent.pop_front().unwrap().read_to_end(&mut Vec::new()).await;
            }
        }
        silent
    };
    let flooded = tokio::time::timeout(Duration::from_millis(HANDSHAKE_MS_MAX), flooding).await;
    flooded.expect("new connections wait for silent ones")
}

#[gabion_simulated_kernel::test]
async fn silent_sockets_keep_nobody_waiting() {
    let mut cluster = Cluster::of(1);
    // Handshakes also use the free places of clients.
    cluster.configs[0].client_connections = std::num::NonZeroU32::new(8);
    let masters = cluster.start().await;
    let config = &cluster.configs[0];
    let clients = flood(&config.client_listen).await;
    let mut client = cluster.client().await;
    client.run(mkdir("/a")).await.unwrap();
    let mut server = FakeServer::register(&cluster, "one").await;
    server.beat().await.unwrap();
    let masters_silent = flood(&config.raft_listen).await;
    let mut master = cluster.peer(Role::Master, "2").dialer;
    master.target = Target {
        role: Role::Master,
        id: Some("1".into()),
    };
    dial(&config.raft_listen, &master, HANG_TIMEOUT).await.unwrap();
    drop((clients, masters_silent));
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn clients_keep_only_clients_out() {
    let cluster = Cluster::of(1);
    let seats = ConnectionLimits {
        clients: 3,
        operators: 1,
        chunkservers: 1,
        masters: 1,
    };
    let master = start_with(&cluster.configs[0], seats).await.unwrap();
    let address = &cluster.configs[0].client_listen;
    let client = cluster.peer(Role::Client, "ann").dialer;
    let mut taken = Vec::new();
    for _ in 0..3 {
        taken.push(dial(address, &client, HANG_TIMEOUT).await.unwrap());
    }
    let refused = dial(address, &client, HANG_TIMEOUT).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Busy, "{}", refused.report());
    assert!(
        refused.report().contains("limit of 3 client connections"),
        "{}",
        refused.report()
    );
    // Without a proof nobody takes a chunkserver's seat.
    let mut forger = cluster.peer(Role::Chunkserver, "two").dialer;
    forger.key = client.key.clone();
    assert_eq!(
        dial(address, &forger, HANG_TIMEOUT).await.unwrap_err().code,
        ErrorCode::WrongKey
    );
    let mut server = FakeServer::register(&cluster, "one").await;
    server.beat().await.unwrap();
    let mut operator = cluster.peer(Role::Operator, "root");
    operator.ask(&Call::Admin(Admin::MarkHash)).await.unwrap();
    // A seat comes back with the end of its connection.
    taken.pop().unwrap().close();
    let mut again = cluster.peer(Role::Client, "ann");
    again.ask(&Call::OpenSession).await.unwrap();
    master.stop().await;
}

#[gabion_simulated_kernel::test]
async fn a_key_that_has_all_connections_gives_one_up_for_another_key() {
    let mut cluster = Cluster::of(1);
    cluster.configs[0].client_connections = std::num::NonZeroU32::new(3);
    let masters = cluster.start().await;
    let (address, greedy) = (
        &cluster.configs[0].client_listen,
        cluster.peer(Role::Client, "greedy").dialer,
    );
    let mut taken = Vec::new();
    for _ in 0..3 {
        taken.push(dial(address, &greedy, HANG_TIMEOUT).await.unwrap());
    }
    let mut ann = cluster.peer(Role::Client, "ann");
    ann.ask(&Call::OpenSession).await.unwrap();
    tokio::time::timeout(HANG_TIMEOUT, taken.pop().unwrap().closed())
        .await
        .unwrap();
    assert_eq!(
        dial(address, &greedy, HANG_TIMEOUT).await.unwrap_err().code,
        ErrorCode::Busy
    );
    assert!(taken.iter().all(|connection| !connection.is_closed()));
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn clients_that_arrive_together_do_not_cancel_each_others_handshakes() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let (address, client) = (
        &cluster.configs[0].client_listen,
        cluster.peer(Role::Client, "ann").dialer,
    );
    // The first bytes of these clients are still on their way.
    let mut slow = Vec::new();
    for _ in 0..2 * HANDSHAKES_MAX {
        slow.push(TcpStream::connect(address).await.unwrap());
    }
    // The master accepts connections in order, so it has begun all earlier handshakes.
    dial(address, &client, HANG_TIMEOUT).await.unwrap();
    for socket in slow {
        let is_open = socket.into_std().unwrap().peek(&mut [0]).is_err();
        assert!(is_open);
    }
    stop(masters).await;
}
