//! Repair: a server that is ordered to create a replica pulls it from another, and says so only when it is as good as
//! any.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::time::{Duration, Instant};

use crate::common::cluster::{HANG_TIMEOUT, Node, TestCluster, ask, grant, read_chunk, token, until, until_unlocked};
use crate::common::{chunk, content, data_file, is_long};
use bytes::Bytes;
use gabion_protocol::messages::data::{Request, Response};
use gabion_protocol::messages::master::{Order, OrderResult, ReplicateOrder};
use gabion_protocol::token::Mode;
use gabion_protocol::{Epoch, ErrorCode, MasterId, ReplicaNumber, ServerId};
use tokio::io::{AsyncReadExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

const LARGE: usize = (5 << 20) + 12_345;

fn order(cluster: &TestCluster, target: u32, orders: Vec<Order>) {
    cluster.master.script.lock().orders.insert(ServerId(target), orders);
}

fn replicated(order: &ReplicateOrder) -> OrderResult {
    OrderResult::Replicated {
        chunk: order.chunk,
        replica: order.replica,
        length: order.length,
        crc: order.crc,
    }
}

/// Large and small ones; ordered again and again, they are made once and can be read like any other.
#[gabion_simulated_kernel::test]
async fn a_replica_is_made_once_and_is_as_good_as_its_source() {
    let cluster = TestCluster::start(2).await;
    let mut orders = Vec::new();
    for (counter, len) in [(1, LARGE), (2, 1000), (3, 128 << 10), (4, (128 << 10) + 1), (5, 1)] {
        let bytes = content(counter, len);
        cluster.store(counter, &bytes, &[1]).await;
        orders.push((cluster.replicate_order(counter, &bytes, 2, &[1]), bytes));
    }
    order(
        &cluster,
        2,
        orders
            .iter()
            .map(|(order, _)| Order::Replicate(order.clone()))
            .collect(),
    );
    until("every replica is reported", || {
        orders
            .iter()
            .all(|(order, _)| cluster.reports().contains(&replicated(order)))
    })
    .await;
    let connection = cluster.connect(1).await;
    for (order, bytes) in &orders {
        let counter = order.chunk.counter;
        assert!(
            read_chunk(&connection, counter, 2).await.unwrap() == bytes[..],
            "chunk {counter}"
        );
        let verify = Request::Verify {
            token: token(order.chunk, 2, Mode::Read),
        };
        let (verdict, _) = ask(&connection, &verify, Bytes::new()).await.unwrap();
        assert!(matches!(
            verdict,
            Response::Verified(gabion_protocol::messages::data::ReplicaCheck::Good { .. })
        ));
    }
    assert_eq!(cluster.nodes[1].store.load().chunks, 5);
    assert!(
        cluster
            .reports()
            .iter()
            .all(|done| matches!(done, OrderResult::Replicated { .. }))
    );
}

/// Replications give way to clients, and come to their end although clients never rest.
#[gabion_simulated_kernel::test]
async fn replicas_are_made_beside_clients_that_never_rest() {
    let cluster = TestCluster::start(2).await;
    let bytes = content(1, LARGE);
    let read = content(2, LARGE);
    cluster.store(1, &bytes, &[1]).await;
    cluster.store(2, &read, &[2]).await;
    let small = content(3, 1000);
    cluster.store(3, &small, &[1]).await;
    let connection = cluster.connect(1).await;
    let stop = CancellationToken::new();
    let reading = {
        let stop = stop.clone();
        tokio::spawn(async move {
            let mut reads = 0;
            while !stop.is_cancelled() {
                assert!(read_chunk(&connection, 2, 2).await.unwrap() == read[..]);
                reads += 1;
            }
            reads
        })
    };
    let replications = [
        cluster.replicate_order(1, &bytes, 2, &[1]),
        cluster.replicate_order(3, &small, 2, &[1]),
    ];
    order(
        &cluster,
        2,
        replications.iter().cloned().map(Order::Replicate).collect(),
    );
    until("the replicas are made", || {
        replications
            .iter()
            .all(|ordered| cluster.reports().contains(&replicated(ordered)))
    })
    .await;
    stop.cancel();
    assert!(reading.await.unwrap() > 0);
    let connection = cluster.connect(1).await;
    assert!(read_chunk(&connection, 1, 2).await.unwrap() == bytes[..]);
    assert!(read_chunk(&connection, 3, 2).await.unwrap() == small[..]);
}

/// A server that has carried out all it was ordered does not wait for its next heartbeat to say so and to get more.
#[gabion_simulated_kernel::test]
async fn who_has_carried_out_its_orders_asks_for_more_at_once() {
    /// Periodic heartbeats are 500 ms apart, so no three of them arrive within this time, however they are delayed.
    const WINDOW: Duration = Duration::from_millis(480);
    let cluster = TestCluster::start(2).await;
    let bytes = content(1, 1000);
    let script = &cluster.master.script;
    script.lock().replications_max = Some(1);
    let has_sent_early = || {
        let script = script.lock();
        let times = &script.heartbeat_times[&ServerId(2)];
        times.windows(3).any(|three| three[2] - three[0] < WINDOW)
    };
    let began = Instant::now();
    for first in (1..).step_by(4) {
        let mut replications = Vec::new();
        for counter in first..first + 4 {
            cluster.store(counter, &bytes, &[1]).await;
            replications.push(cluster.replicate_order(counter, &bytes, 2, &[1]));
        }
        order(
            &cluster,
            2,
            replications.iter().cloned().map(Order::Replicate).collect(),
        );
        until("the replicas are reported", || {
            replications
                .iter()
                .all(|ordered| cluster.reports().contains(&replicated(ordered)))
        })
        .await;
        if has_sent_early() {
            break;
        }
        assert!(began.elapsed() < HANG_TIMEOUT, "no heartbeat was sent early");
    }
}

/// A replica comes and goes on a server again and again, each time with a new number, while answers that were long
/// under way repeat all that was ever ordered before, doubled and in any order: a replica that is wanted is never
/// dropped by the order for an earlier one, and one that was dropped is not recreated ("nothing deleted on doubt").
#[gabion_simulated_kernel::test]
async fn late_orders_neither_drop_what_is_wanted_nor_bring_back_what_is_not() {
    let numbers = if is_long() { 6 } else { 2 };
    let cluster = TestCluster::start(2).await;
    let (large, small) = (content(1, LARGE), content(2, 1000));
    cluster.store(1, &large, &[1]).await;
    cluster.store(2, &small, &[1]).await;
    let there = async |ordered: &ReplicateOrder| {
        cluster.nodes[1]
            .store
            .sealed(ordered.chunk, ordered.replica)
            .await
            .unwrap()
    };
    let answers = async |more: u64| {
        let before = cluster.master.script.lock().late_answers;
        until("late answers", || {
            cluster.master.script.lock().late_answers >= before + more
        })
        .await;
    };
    cluster.master.script.lock().random = 0x9e37_79b9;
    for number in 1..=numbers {
        let replications = [(1, &large), (2, &small)].map(|(counter, bytes)| {
            let replica = ReplicaNumber(100 + number);
            let order = cluster.replicate_order(counter, bytes, 2, &[1]);
            ReplicateOrder { replica, ..order }
        });
        order(
            &cluster,
            2,
            replications.iter().cloned().map(Order::Replicate).collect(),
        );
        until("the replicas are reported", || {
            replications
                .iter()
                .all(|ordered| cluster.reports().contains(&replicated(ordered)))
        })
        .await;
        order(&cluster, 2, Vec::new());
        if number > 1 {
            answers(2).await;
        }
        for ordered in &replications {
            let expected = Some((ordered.length, ordered.crc));
            assert_eq!(
                there(ordered).await,
                expected,
                "number {number} was dropped by an earlier order"
            );
        }
        let drops = replications.each_ref().map(|ordered| {
            let (chunk, replica) = (ordered.chunk, ordered.replica);
            (Order::Drop { chunk, replica }, OrderResult::Dropped { chunk, replica })
        });
        order(&cluster, 2, drops.iter().map(|(order, _)| order.clone()).collect());
        until("the drops are reported", || {
            drops.iter().all(|(_, done)| cluster.reports().contains(done))
        })
        .await;
        order(&cluster, 2, Vec::new());
        let late = drops.iter().map(|(order, _)| order.clone());
        let late = late.chain(replications.iter().cloned().map(Order::Replicate));
        cluster.master.script.lock().late.extend(late);
        answers(2).await;
        for ordered in &replications {
            assert_eq!(there(ordered).await, None, "number {number} came back");
        }
    }
}

/// A bad source is passed over, found out by its own server, and nothing of it is kept.
#[gabion_simulated_kernel::test]
async fn wrong_bytes_are_never_a_replica() {
    let cluster = TestCluster::start(3).await;
    let bytes = content(1, LARGE);
    cluster.store(1, &bytes, &[1, 2]).await;
    // A byte of the file of the first source, behind the back of its index.
    let path = data_file(&cluster.nodes[0].dir, 1);
    let mut stored = std::fs::read(&path).unwrap();
    stored[3 << 20] ^= 1;
    std::fs::write(&path, &stored).unwrap();
    let ordered = cluster.replicate_order(1, &bytes, 3, &[1, 2]);
    order(&cluster, 3, vec![Order::Replicate(ordered.clone())]);
    until("the replica is made from the good one", || {
        cluster.reports().contains(&replicated(&ordered))
    })
    .await;
    let connection = cluster.connect(2).await;
    assert!(read_chunk(&connection, 1, 3).await.unwrap() == bytes[..]);
    let bad = grant(chunk(1), 1, Mode::Read).replica;
    until("the bad source is reported by its own server", || {
        cluster
            .master
            .script
            .lock()
            .damaged
            .iter()
            .any(|damage| damage.replica == bad)
    })
    .await;

    // The index of a source agrees with its file, and the masters know another chunk.
    let other = content(9, LARGE);
    cluster.store(2, &other, &[1]).await;
    let ordered = cluster.replicate_order(2, &bytes, 3, &[1]);
    order(&cluster, 3, vec![Order::Replicate(ordered.clone())]);
    until("the replica fails", || {
        cluster
            .reports()
            .iter()
            .any(|done| matches!(done, OrderResult::ReplicationFailed { replica, .. } if *replica == ordered.replica))
    })
    .await;
    until("the masters know", || {
        let differs = |done: &OrderResult| {
            matches!(
                done,
                OrderResult::SourceDiffers {
                    server: ServerId(1),
                    ..
                }
            )
        };
        cluster.reports().iter().any(differs)
    })
    .await;
    assert!(!cluster.reports().contains(&replicated(&ordered)));
    let refused = read_chunk(&connection, 2, 3).await.unwrap_err();
    assert_ne!(refused.code, ErrorCode::Internal, "{refused}");
}

/// A server that cannot reach any source, or has no right to read there, says so; when it may, the replica is made.
#[gabion_simulated_kernel::test]
async fn a_replica_without_a_source_fails_and_may_be_ordered_again() {
    let mut cluster = TestCluster::start(3).await;
    let bytes = content(1, LARGE);
    cluster.store(1, &bytes, &[1, 2]).await;
    cluster.nodes[0].kill();
    let mut ordered = cluster.replicate_order(1, &bytes, 3, &[1, 2]);
    let good = ordered.sources[1].token;
    ordered.sources[1].token = token(chunk(2), 2, Mode::Read);
    order(&cluster, 3, vec![Order::Replicate(ordered.clone())]);
    let names_both = |why: &str| why.contains("chunkserver number 1: ") && why.contains("chunkserver number 2: ");
    let failed = |done: &OrderResult| matches!(done, OrderResult::ReplicationFailed { why, .. } if names_both(why));
    until("both sources are named", || cluster.reports().iter().any(failed)).await;
    ordered.sources[1].token = good;
    order(&cluster, 3, vec![Order::Replicate(ordered.clone())]);
    until("the replica is made", || {
        cluster.reports().contains(&replicated(&ordered))
    })
    .await;
}

/// Relays one connection to `server`, and stalls after `limit` bytes of its answers. Returns the relay's address, and a
/// channel that reports the stall.
async fn stalling_relay(server: String, limit: u64) -> (String, oneshot::Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (stall, stalled) = oneshot::channel();
    tokio::spawn(async move {
        let (mut requests, mut to_caller) = listener.accept().await.unwrap().0.into_split();
        let (answers, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
        let mut answers = answers.take(limit);
        let answering = async {
            assert_eq!(copy(&mut answers, &mut to_caller).await.unwrap(), limit);
            stall.send(()).unwrap();
        };
        let _ = tokio::join!(copy(&mut requests, &mut to_server), answering);
    });
    (address, stalled)
}

/// A crash in the middle leaves nothing that counts, and the order begins the replica anew.
#[gabion_simulated_kernel::test]
async fn a_crash_in_the_middle_leaves_nothing_that_counts() {
    let mut cluster = TestCluster::start(2).await;
    let orders: Vec<_> = (1..=3).map(|counter| (counter, content(counter, 8 << 20))).collect();
    for (counter, bytes) in &orders {
        cluster.store(*counter, bytes, &[1]).await;
    }
    let replications: Vec<_> = orders
        .iter()
        .map(|(counter, bytes)| cluster.replicate_order(*counter, bytes, 2, &[1]))
        .collect();
    // Only half of the bytes arrive, so the crash comes before the replication is done.
    let (relay, stalled) = stalling_relay(cluster.nodes[0].address.clone(), 12 << 20).await;
    let through_relay = |mut ordered: ReplicateOrder| {
        ordered.sources[0].access.address.clone_from(&relay);
        Order::Replicate(ordered)
    };
    order(&cluster, 2, replications.iter().cloned().map(through_relay).collect());
    tokio::time::timeout(HANG_TIMEOUT, stalled).await.unwrap().unwrap();
    let dir = cluster.nodes[1].dir.clone();
    // At most one replica can be complete.
    until("a partial replica is on disk", || {
        (1..=3).filter(|counter| data_file(&dir, *counter).exists()).count() > 1
    })
    .await;
    cluster.nodes[1].kill();
    drop(cluster.nodes.remove(1));
    cluster.master.script.lock().done.clear();
    until_unlocked(&dir).await;
    order(
        &cluster,
        2,
        replications.iter().cloned().map(Order::Replicate).collect(),
    );
    let node = Node::start(2, dir, &cluster.master).await;
    cluster.nodes.push(node);
    until("every replica is made and reported", || {
        replications
            .iter()
            .all(|ordered| cluster.reports().contains(&replicated(ordered)))
    })
    .await;
    let connection = cluster.connect(1).await;
    for (counter, bytes) in &orders {
        assert!(
            read_chunk(&connection, *counter, 2).await.unwrap() == bytes[..],
            "chunk {counter}"
        );
    }
}

/// A drop of the same replica ends it, whether it is under way or made; orders of an overruled leader are not obeyed.
#[gabion_simulated_kernel::test]
async fn a_drop_ends_a_replica_and_an_overruled_leader_orders_none() {
    let cluster = TestCluster::start(2).await;
    let bytes = content(1, 32 << 20);
    cluster.store(1, &bytes, &[1]).await;
    let ordered = cluster.replicate_order(1, &bytes, 2, &[1]);
    let (chunk, replica) = (ordered.chunk, ordered.replica);
    order(&cluster, 2, vec![Order::Replicate(ordered.clone())]);
    let path = data_file(&cluster.nodes[1].dir, 1);
    until("the replica is under way", || path.exists()).await;
    order(&cluster, 2, vec![Order::Drop { chunk, replica }]);
    let dropped = OrderResult::Dropped { chunk, replica };
    until("the replica is dropped", || cluster.reports().contains(&dropped)).await;
    assert!(!path.exists());
    // The order that was late makes nothing any more.
    cluster.master.script.lock().done.clear();
    order(&cluster, 2, vec![Order::Replicate(ordered.clone())]);
    let heartbeats = cluster.master.script.lock().heartbeats;
    until("heartbeats", || {
        cluster.master.script.lock().heartbeats > heartbeats + 4
    })
    .await;
    assert!(!path.exists() && !cluster.reports().contains(&replicated(&ordered)));

    let second = content(2, LARGE);
    cluster.store(2, &second, &[1]).await;
    cluster.master.script.lock().epoch = Some(Epoch {
        term: 1,
        leader: MasterId(1),
    });
    let ordered = cluster.replicate_order(2, &second, 2, &[1]);
    order(&cluster, 2, vec![Order::Replicate(ordered.clone())]);
    let heartbeats = cluster.master.script.lock().heartbeats;
    until("heartbeats", || {
        cluster.master.script.lock().heartbeats > heartbeats + 6
    })
    .await;
    assert!(
        !data_file(&cluster.nodes[1].dir, 2).exists(),
        "an overruled leader's order was obeyed"
    );
}
