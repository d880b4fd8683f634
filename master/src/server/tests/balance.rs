//! Balance as chunkservers and operators see it: a replica is ordered on the empty server, and the full one drops its own
//! when that is there.

use std::time::{Duration, Instant};

use gabion_protocol::ErrorCode;
use gabion_protocol::config::Span;
use gabion_protocol::ids::*;
use gabion_protocol::messages::master::*;

use super::fake::*;
use super::repair::{beat_until, drop_order, replicate_order, replicated, row, store};

async fn plan(operator: &mut Client) -> BalancePlan {
    let (query, freshness) = (Query::BalancePlan, Freshness::Linearizable);
    match operator.peer.ask(&Call::query(query, freshness)).await.unwrap() {
        Response::BalancePlan(plan) => *plan,
        other => panic!("{other:?}"),
    }
}

/// A chunkserver that uses so many percent of its space.
async fn server(cluster: &Cluster, name: &str, percent: u64) -> FakeServer {
    let mut server = FakeServer::register(cluster, name).await;
    server.beat.load.bytes_free = server.beat.load.bytes_total / 100 * (100 - percent);
    server.beat().await.unwrap();
    server
}

#[gabion_simulated_kernel::test]
async fn a_copy_moves_to_the_empty_server_unless_an_operator_stopped_it() {
    let mut cluster = Cluster::of(1);
    cluster.configs[0].repair.urgent = Span::from_millis(500);
    let masters = cluster.start().await;
    let mut servers = vec![server(&cluster, "one", 70).await, server(&cluster, "two", 60).await];
    let (mut client, mut operator) = (cluster.client().await, cluster.operator().await);
    let (chunk, holders) = store(&mut client, "/f", b"some bytes").await;
    let full = servers[0].beat.server;
    assert!(holders.contains(&full));

    let stop = Op::SetBalance { runs: false };
    let refused = client.run(stop.clone()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongRole, "{}", refused.report());
    operator.run(stop).await.unwrap();
    servers.push(server(&cluster, "three", 0).await);
    let empty = servers[2].beat.server;
    let polling = Polling::until("the empty server is steady and a move is planned");
    while plan(&mut operator).await.moves.is_empty() {
        beat_all(&mut servers).await;
        polling.pause().await;
    }
    // Longer than the interval at which the leader starts moves.
    let end = Instant::now() + Duration::from_millis(2500);
    while Instant::now() < end {
        beat_all(&mut servers).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let planned = plan(&mut operator).await;
    assert!(!planned.runs);
    let one = ServerMoves {
        from: full,
        to: empty,
        copies: 1,
        bytes: 10,
    };
    assert_eq!((planned.moves.as_slice(), planned.moving), ([one].as_slice(), 0));
    assert_eq!(row(&mut client, chunk).await.replicas.len(), 2, "it was stopped");

    operator.run(Op::SetBalance { runs: true }).await.unwrap();
    let order = beat_until(&mut servers, empty, replicate_order).await;
    assert_eq!(order.chunk, chunk);
    let under_way = plan(&mut operator).await;
    assert_eq!((under_way.moving, under_way.moving_bytes), (1, 10));
    servers[2].beat.done = vec![replicated(&order)];
    let dropped = beat_until(&mut servers, full, drop_order).await;
    assert_eq!(dropped.0, chunk);
    let (chunk, replica) = dropped;
    servers[0].beat.done = vec![OrderResult::Dropped { chunk, replica }];
    servers[0].beat().await.unwrap();
    let held: Vec<ServerId> = row(&mut client, chunk)
        .await
        .replicas
        .iter()
        .map(|copy| copy.0)
        .collect();
    assert!(
        held.len() == 2 && !held.contains(&full) && held.contains(&empty),
        "{held:?}"
    );
    let polling = Polling::until("the plan has no move in progress");
    while plan(&mut operator).await.moving > 0 {
        polling.pause().await;
    }
    for master in masters {
        master.stop().await;
    }
}
