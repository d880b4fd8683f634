//! Connections: who fills his own seats keeps nobody else out, and silence keeps nobody waiting.

use std::collections::VecDeque;

use gabion_protocol::ErrorCode;
use gabion_protocol::hello::Target;
use gabion_protocol::keys::Role;
use gabion_protocol::limits::{HANDSHAKE_MS_MAX, HANDSHAKES_MAX};
use gabion_protocol::messages::master::*;
use gabion_protocol::net::{ConnectionLimits, dial};
use gabion_protocol::process::raise_file_limit;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use super::fake::*;
use crate::server::run::start_with;

/// Keeps opening silent connections to `address`, and returns the newest ones, which occupy all handshakes. Panics unless the
/// server closes the oldest connections to make room: there are too many to wait for their timeouts.
async fn flood(address: &str) -> VecDeque<TcpStream> {
    let rounds = HANG_TIMEOUT.as_millis() as usize / HANDSHAKE_MS_MAX as usize + 3;
    let flooding = async {
        let mut silent = VecDeque::new();
        for _ in 0..rounds * HANDSHAKES_MAX {
            silent.push_back(TcpStream::connect(address).await.unwrap());
            if silent.len() > HANDSHAKES_MAX + 32 {
                // Returns when the server closes or resets the connection.
                let _ = silent.pop_front().unwrap().read_to_end(&mut Vec::new()).await;
            }
        }
        silent
    };
    let flooded = tokio::time::timeout(HANG_TIMEOUT, flooding).await;
    flooded.expect("new connections wait for silent ones")
}

#[test]
fn silent_sockets_keep_nobody_waiting() {
    raise_file_limit();
    block_on(async {
        let cluster = Cluster::of(1);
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
        for master in masters {
            master.stop().await;
        }
    });
}

#[test]
fn clients_keep_only_clients_out() {
    block_on(async {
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
        operator.ask(&Request::Admin(Admin::MarkHash)).await.unwrap();
        // A seat comes back with the end of its connection.
        taken.pop().unwrap().close();
        let mut again = cluster.peer(Role::Client, "ann");
        again.ask(&Request::OpenSession).await.unwrap();
        master.stop().await;
    });
}
