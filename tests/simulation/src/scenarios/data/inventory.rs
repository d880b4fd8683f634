//! Servers return with empty or outdated directories. Missing replicas are replaced, and no replica is deleted on doubt.

use std::time::Duration;

use futures_util::future::join_all;
use gabion_protocol::messages::master::{ReplicaState, ServerInventory};
use gabion_simulated_kernel::Host;
use gabion_state::key::Replica;
use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::KIB;
use crate::data::replicas::{Rows, await_redundancy};
use crate::faults::disks::{roll_back, stop_and_copy, wipe};
use crate::run;
use crate::workload::path;

const PERIODS: &[&str] = &["timing.token=2s", "inventory.keep_unknown=4s", SLOW_HEARTBEAT];
/// An unknown replica would be deleted well within this time.
const PAST_KEEP_UNKNOWN: Duration = Duration::from_secs(12);

/// Uploads `count` files of one chunk each. Only the first is large enough for a chunk file.
async fn fill(directory: &str, count: usize) -> Vec<File> {
    let upload = async |number| {
        File::upload(
            &format!("{directory}/{number}"),
            if number == 0 { 200 * KIB } else { 100 },
        )
        .await
    };
    join_all((0..count).map(upload)).await
}

async fn delete(directory: &str) {
    cluster::admin()
        .delete_all(&path(directory))
        .await
        .expect("the directory exists");
}

async fn inventory(server: Host) -> ServerInventory {
    let inventories = operator().inventories().await.expect("the masters answer");
    let found = inventories.into_iter().find(|found| found.name == server.to_string());
    found.expect("the server is registered")
}

async fn await_inventory(server: Host, what: &str, condition: impl Fn(ServerInventory) -> bool) {
    run::until(what, DEADLINE, async || condition(inventory(server).await)).await;
}

pub(super) async fn an_emptied_server_is_filled_again() {
    let [c1, _, _] = form_with_one_master(&[]).await;
    let (files, old) = (fill("/d", 5).await, server_state(c1).await.info.server);
    wipe(c1);
    cluster::start(c1);
    run::until("the server has a new id", DEADLINE, async || {
        server_state(c1).await.info.server > old
    })
    .await;
    assert_intact(&files).await;
    await_rows("each chunk has three replicas again", |rows| {
        rows.chunks.values().all(|chunk| {
            chunk
                .replicas_in(ReplicaState::Live)
                .filter(|replica| replica.server != old)
                .count()
                == 3
        })
    })
    .await;
    remove_server(old).await;
    assert_intact(&files).await;
    assert_clean().await;
}

pub(super) async fn many_unknown_replicas_stay_until_an_operator_accepts_them() {
    let [c1, _, _] = form_with_one_master(PERIODS).await;
    let old = join_all(fill("/old", 14).await.iter().map(File::chunks)).await.concat();
    let kept = fill("/kept", 4).await;
    let copy = stop_and_copy(c1).await;
    start_all().await;
    delete("/old").await;
    await_stored(12).await;
    run::until(
        "the masters have no rows for the deleted chunks",
        DEADLINE,
        async || {
            let rows = join_all(old.iter().map(async |chunk| operator().chunk(*chunk).await)).await;
            rows.iter().all(Result::is_err)
        },
    )
    .await;
    roll_back(c1, &copy);
    start_all().await;
    await_inventory(c1, "the unknown replicas are found", |found| {
        found.stopped && found.unknown == 14
    })
    .await;
    sleep(PAST_KEEP_UNKNOWN).await;
    assert_eq!(stored_replicas(), 12 + 14);
    operator()
        .accept_unknown_replicas(inventory(c1).await.server)
        .await
        .expect("the masters answer");
    await_stored(12).await;
    assert_intact(&kept).await;
    assert_clean().await;
}

pub(super) async fn outdated_masters_delete_nothing_that_they_have_forgotten() {
    let servers = form::<3>(PERIODS).await;
    let term = async || operator().status().await.expect("the masters answer").term;
    fill("/known", 3).await;
    let copies = join_all(cluster::masters().into_iter().map(stop_and_copy)).await;
    start_all().await;
    // The director's session must not be ahead of the outdated masters.
    let writer = connect(|_| ()).await;
    for length in [100, 200 * KIB] {
        File::try_upload(&writer, &format!("/{length}"), length, 3)
            .await
            .expect("the cluster is healthy");
    }
    let forgotten_term = term().await;
    for (master, copy) in cluster::masters().into_iter().zip(copies) {
        roll_back(master, &copy);
    }
    cluster::masters().into_iter().for_each(cluster::start);
    await_leader().await;
    // Chunkservers obey no leader of an earlier term.
    while term().await <= forgotten_term {
        operator().transfer_leader(None).await.expect("the masters are healthy");
    }
    start_all().await;
    let new = fill("/new", 4).await;
    delete("/known").await;
    for server in servers {
        await_inventory(server, "the forgotten replicas are found", |found| {
            found.forgotten == 2 && found.unknown == 0
        })
        .await;
    }
    await_stored(3 * (2 + 4)).await;
    sleep(PAST_KEEP_UNKNOWN).await;
    assert_eq!(stored_replicas(), 3 * (2 + 4));
    await_finding("CHUNKS_FORGOTTEN", Some(7)).await;
    assert_intact(&new).await;
}

/// When the lost server returns, the rows show four replicas of each chunk, but its old disk lacks some of them.
pub(super) async fn no_replica_is_dropped_for_one_that_an_old_disk_lacks() {
    let [c1, _, _, c4] = form_from(
        Shape {
            racks: 1,
            ..one_master()
        },
        &[],
    )
    .await;
    cluster::stop(c1).await;
    // Alone in its rack, the server gets a replica of every chunk, and its replicas are never the surplus ones.
    cluster::set(c1, "rack=other");
    start_all().await;
    run::until("the server is in its new rack", DEADLINE, async || {
        server_state(c1).await.info.rack == "other"
    })
    .await;
    fill("/old", 8).await;
    let copy = stop_and_copy(c1).await;
    start_all().await;
    // The client may avoid the server that has just restarted. Without a fourth server, repair then gives it the replicas.
    begin_maintenance(&[c4]).await;
    let new = fill("/new", 8).await;
    let chunks = join_all(new.iter().map(File::chunks)).await.concat();
    await_exact_replicas().await;
    end_maintenance(&[c4]).await;
    let before = Rows::read().await;
    roll_back(c1, &copy);
    await_redundancy().await;
    cluster::start(c1);
    run::until("the missing replicas are found", DEADLINE, async || {
        let rows = Rows::read().await;
        for chunk in &chunks {
            let is_lost = |replica: &Replica| {
                before.chunks[chunk].replicas.contains(replica) && rows.hosts[&replica.server] == c1
            };
            let intact = rows.chunks[chunk]
                .replicas_in(ReplicaState::Live)
                .filter(|replica| !is_lost(replica));
            assert!(intact.count() >= 3, "an intact replica of chunk {chunk} was dropped");
        }
        inventory(c1).await.missing == chunks.len() as u64
    })
    .await;
    assert_clean().await;
    assert_intact(&new).await;
}

pub(super) async fn ten_missing_replicas_among_many_are_found() {
    const MANY: usize = 500;
    let servers @ [c1, _, _] = form(&["inventory.quiet=5s", SLOW_HEARTBEAT]).await;
    fill("/many", MANY).await;
    let copy = stop_and_copy(c1).await;
    start_all().await;
    let new = fill("/new", 10).await;
    await_exact_replicas().await;
    roll_back(c1, &copy);
    start_all().await;
    await_inventory(c1, "all ten are found", |found| found.missing == 10).await;
    await_stored(3 * (MANY as u64 + 10)).await;
    await_exact_replicas().await;
    crash_leader().await;
    assert_intact(&new).await;
    for server in servers {
        await_inventory(server, "the new leader has the inventory", |found| found.heard > 0).await;
        assert_eq!(inventory(server).await.differing, 0);
    }
    assert_clean().await;
}
