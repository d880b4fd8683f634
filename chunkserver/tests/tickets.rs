//! What a connection may do after its ticket has expired, or a restore has invalidated it. The masters give a revoked key no new ticket.

use bytes::Bytes;
use gabion_protocol::keys::Role;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::Order;
use gabion_protocol::{ErrorCode, Ino, ServerId, Timeline};
use tokio::net::{TcpListener, TcpStream};

use crate::common::cluster::{
    HANG_TIMEOUT, TICKETS_EXPIRE, TestCluster, ask, connect, connect_with_identity, identity, until,
};

#[gabion_simulated_kernel::test]
async fn an_open_connection_cannot_list_replicas_after_its_ticket_has_expired() {
    let cluster = TestCluster::start(1).await;
    let node = &cluster.nodes[0];
    let connect = || connect_with_identity(identity(Role::Operator, "ann"), &node.address, node.number);
    let connection = connect().await.unwrap();
    let list = Request::ListReplicas {
        after: None,
        owner_max: Ino(u64::MAX),
        limit: 10,
    };
    let listed = ask(&connection, &list, Bytes::new()).await.unwrap();
    assert!(matches!(listed.0, Response::Replicas(_)));

    cluster.master.set_time(TICKETS_EXPIRE);
    until("the chunkserver knows the time", || {
        node.masters.standing().is_ok_and(|(_, now)| now >= TICKETS_EXPIRE)
    })
    .await;
    let closed = ask(&connection, &list, Bytes::new()).await.unwrap_err();
    assert_eq!(closed.code, ErrorCode::Unreachable, "clients retry after this code");
    assert_eq!(connect().await.unwrap_err().code, ErrorCode::BadToken);
}

/// Moves the master to the timeline `number`, and waits until the chunkserver knows that. A master that was restored below feature
/// level 4 does not replace the key. The test's own tickets are always those of the first timeline.
async fn restore(cluster: &TestCluster, number: u32, replaces_key: bool) {
    let (script, timeline) = (&cluster.master.script, Timeline(number << 20));
    let before = {
        let mut script = script.lock();
        script.epoch.as_mut().expect("the fake master leads").term = timeline.first_number();
        let orders = Vec::from_iter(replaces_key.then_some(Order::TokenTimeline(timeline)));
        script.orders.insert(ServerId(cluster.nodes[0].number), orders);
        script.heartbeats
    };
    until("a reply was handled", || script.lock().heartbeats >= before + 2).await;
}

#[gabion_simulated_kernel::test]
async fn the_newest_timeline_decides_which_tickets_are_valid() {
    let cluster = TestCluster::start(1).await;
    let (node, first) = (&cluster.nodes[0], cluster.connect(0).await);
    restore(&cluster, 1, false).await;
    ask(&first, &Request::Probe, Bytes::new()).await.unwrap();

    restore(&cluster, 2, true).await;
    ask(&first, &Request::Probe, Bytes::new()).await.unwrap_err();
    let refused = connect(&node.address, node.number).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongKey);

    restore(&cluster, 3, false).await;
    let second = cluster.connect(0).await;
    // A master that the last restore has replaced changes nothing.
    restore(&cluster, 2, true).await;
    ask(&second, &Request::Probe, Bytes::new()).await.unwrap();
}

#[gabion_simulated_kernel::test]
async fn a_restore_during_the_handshake_closes_the_connection() {
    let cluster = TestCluster::start(1).await;
    let (node, relay) = (&cluster.nodes[0], TcpListener::bind("127.0.0.1:0").await.unwrap());
    let address = relay.local_addr().unwrap().to_string();
    let hold_challenge = async {
        let (mut from_client, mut to_client) = relay.accept().await.unwrap().0.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(&node.address).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
        // The server has accepted the ticket when it sends its challenge.
        from_server.peek(&mut [0]).await.unwrap();
        restore(&cluster, 1, true).await;
        tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    };
    let (connection, ()) = tokio::join!(connect(&address, node.number), hold_challenge);
    let connection = connection.unwrap();
    ask(&connection, &Request::Probe, Bytes::new()).await.unwrap_err();
    tokio::time::timeout(HANG_TIMEOUT, connection.closed()).await.unwrap();
}
