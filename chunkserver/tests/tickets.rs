//! What a connection may do after its ticket has expired. The masters give a revoked key no new ticket.

use bytes::Bytes;
use gabion_protocol::keys::Role;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::{ErrorCode, Ino};

use crate::common::cluster::{TICKETS_EXPIRE, TestCluster, ask, connect_with_identity, identity, until};

#[tokio::test(flavor = "multi_thread")]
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
