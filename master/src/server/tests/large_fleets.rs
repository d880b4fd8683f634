//! What a master must do differently, or not at all, when it has many chunkservers.

use std::sync::Arc;

use futures_util::FutureExt as _;
use gabion_protocol::ids::*;
use gabion_protocol::inventory::Bucket;
use gabion_protocol::keys::{Identity, Role, Ticket};
use gabion_protocol::messages::master::*;
use gabion_protocol::process::monotonic;

use super::fake::*;
use crate::server::chunkservers::heartbeat::{FOLLOWERS_PREPARE_FROM, fitting};
use gabion_plan::hold_back::SMALL_FLEET_MAX;
use gabion_state::Command;

#[gabion_simulated_kernel::test]
async fn a_server_that_waits_for_a_slow_master_is_alive() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let master = &masters[0].master;
    // Once a session opens, the cluster has its final feature level.
    cluster.client().await;
    let mut server = FakeServer::register(&cluster, "one").await;
    server.beat().await.unwrap();
    // From the next tick on, no request gets the state time, as if the log were applied slowly.
    let slow = master.memory.heartbeat_rows.copying.lock().await;
    let polling = Polling::until("state time has moved");
    while master.memory.heartbeat_rows.current().is_some() {
        polling.pause().await;
    }
    server.beat.load.streams = 7;
    let (id, incarnation, sent) = (server.beat.server, server.beat.incarnation, monotonic());
    let heartbeat = tokio::spawn(async move {
        server
            .peer
            .once(&Call::Chunkserver(ChunkserverCall::Beat(server.beat.clone())))
            .await
    });
    let seen = || master.fleet.read(|fleet| *fleet.seen(id, incarnation).unwrap());
    let polling = Polling::until("the heartbeat and the wait for its answer are recorded");
    while seen().load.streams != 7 {
        polling.pause().await;
    }
    let received = seen().last.max(sent);
    while seen().last < received + SECOND {
        polling.pause().await;
    }
    assert!(!heartbeat.is_finished());
    drop(slow);
    heartbeat.await.unwrap().unwrap();
    assert!(master.memory.servers.orders.pending(id).is_empty());
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn the_slow_leader_of_a_large_cluster_answers_without_taking_the_results() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let master = &masters[0].master;
    cluster.client().await;
    let mut server = register_numbered(&cluster, 0..SMALL_FLEET_MAX + 1).await.remove(0);
    let beat = Call::Chunkserver(ChunkserverCall::Beat(server.beat.clone()));
    let mut is_taken = async || match server.peer.ask(&beat).await.unwrap() {
        Response::HeartbeatReply { epoch, .. } => epoch.is_some(),
        other => panic!("{other:?}"),
    };
    let polling = Polling::until("the leader takes a heartbeat");
    while !is_taken().await {
        polling.pause().await;
    }
    // From the next tick on, no request gets the state time, as if the log were applied slowly.
    let slow = master.memory.heartbeat_rows.copying.lock().await;
    let polling = Polling::until("state time has moved");
    while master.memory.heartbeat_rows.current().is_some() {
        polling.pause().await;
    }
    assert!(!is_taken().await);
    drop(slow);
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn requests_that_wait_for_the_server_table_share_one_copy_while_servers_register() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let master = &masters[0].master;
    cluster.client().await;
    let register = async |number: u8| {
        let registration = Registration {
            server: None,
            incarnation: Incarnation([number; 16]),
            boot: 1,
            address: format!("127.0.0.1:{number}"),
            rack: String::new(),
        };
        let name = format!("c{number}");
        let command = Command::RegisterServer {
            name,
            root: gabion_protocol::keys::FIRST_ROOT,
            registration,
        };
        master.propose(&command).await.unwrap();
    };
    let turn = master.memory.heartbeat_rows.copying.lock().await;
    register(1).await;
    let (mut first, mut second) = (Box::pin(master.server_rows()), Box::pin(master.server_rows()));
    assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
    drop(turn);
    let first = first.await.unwrap();
    register(2).await;
    assert!(Arc::ptr_eq(&first, &second.await.unwrap()));
    assert_eq!(first.list.len(), 1);
    assert_eq!(master.server_rows().await.unwrap().list.len(), 2);
    stop(masters).await;
}

#[test]
fn an_order_that_does_not_fit_the_answer_waits_and_holds_no_other_up() {
    let chunk = ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter: 1,
    };
    let (name, server, replica) = ("n".repeat(60), ServerId(1), ReplicaNumber(1));
    let (role, id) = (Role::Chunkserver, name.clone());
    let access = ServerAccess {
        server,
        address: name.clone(),
        name,
        ticket: Ticket {
            bearer: Identity { role, id },
            server,
            expires: StateTime(1),
            nonce: [0; 16],
        },
        wrapped_key: [0; 32],
    };
    let compaction = Order::Compact(CompactOrder {
        chunk,
        generation: Generation(1),
        replica,
        owner: Ino(2),
        file_offset: 0,
        pieces: Vec::new(),
        accesses: vec![access; 512],
        hint: Default::default(),
    });
    let drop = Order::Drop { chunk, replica };
    let orders = vec![drop.clone(), compaction.clone(), compaction.clone(), drop.clone()];
    assert_eq!(fitting(orders), [drop.clone(), compaction, drop]);
}

/// Registers the chunkservers with these numbers, one after the other.
async fn register_numbered(cluster: &Cluster, numbers: std::ops::Range<usize>) -> Vec<FakeServer> {
    let mut servers = Vec::new();
    for number in numbers {
        servers.push(FakeServer::register(cluster, &format!("c{number}")).await);
    }
    servers
}

#[gabion_simulated_kernel::test]
async fn followers_keep_digests_only_in_a_large_cluster() {
    let cluster = Cluster::of(3);
    let masters = cluster.start().await;
    let mut server = register_numbered(&cluster, 1..FOLLOWERS_PREPARE_FROM).await.remove(0);
    server.peer.at = masters
        .iter()
        .position(|one| !one.raft().is_established_leader())
        .unwrap();
    let (follower, beat) = (
        &masters[server.peer.at].master,
        Call::Chunkserver(ChunkserverCall::Beat(server.beat.clone())),
    );
    let (id, incarnation) = (server.beat.server, server.beat.incarnation);
    let has_digests = || {
        follower
            .memory
            .replica_digests
            .known(id, Bucket::new(0).unwrap())
            .is_some()
    };
    let polling = Polling::until("the follower has recorded a heartbeat");
    while follower.fleet.read(|fleet| fleet.seen(id, incarnation).is_none()) {
        server.peer.once(&beat).await.unwrap();
        polling.pause().await;
    }
    // A scan holds the lock until it has stored its result.
    drop(follower.memory.servers.inventories.walks.lock().await);
    assert!(!has_digests());
    register_numbered(&cluster, 0..1).await;
    let polling = Polling::until("the follower has the digests");
    while !has_digests() {
        server.peer.once(&beat).await.unwrap();
        polling.pause().await;
    }
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn more_disks_than_fit_a_message_are_listed_in_pages() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let mut servers = register_numbered(&cluster, 0..5).await;
    let disk = DiskInfo {
        disk: None,
        directory: "d".repeat(400),
        state: DiskState::Serving,
        why: String::new(),
        bytes_total: 1,
        bytes_free: 1,
        copies: None,
    };
    for server in &mut servers {
        let report = DiskReport {
            server: server.beat.server,
            incarnation: server.beat.incarnation,
            disks: vec![disk.clone(); 250],
            leaving: Vec::new(),
        };
        server
            .peer
            .ask(&Call::Chunkserver(ChunkserverCall::Disks(Box::new(report))))
            .await
            .unwrap();
    }
    let mut operator = cluster.operator().await;
    let (mut pages, mut after) = (Vec::new(), None);
    for _ in 0..3 {
        let answer = operator.peer.ask(&Call::Admin(Admin::DiskPage { after })).await;
        let Ok(Response::DiskPage { servers, more }) = answer else {
            panic!("{answer:?}");
        };
        assert!(servers.iter().all(|server| server.disks.len() == 250));
        after = servers.last().map(|last| last.server);
        pages.push((Vec::from_iter(servers.iter().map(|listed| listed.server.0)), more));
    }
    assert_eq!(pages, [(vec![1, 2], true), (vec![3, 4], true), (vec![5], false)]);
    stop(masters).await;
}
