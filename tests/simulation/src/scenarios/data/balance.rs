//! Rebalancing evens out servers and disks, but only while the operator allows it.

use std::time::Duration;

use gabion_protocol::messages::master::BalancePlan;
use gabion_simulated_kernel::disk;
use tokio::time::sleep;

use super::steps::*;
use crate::cluster::{self, Shape};
use crate::data::content::KIB;
use crate::data::replicas::Rows;
use crate::faults::disks::chunk_files;
use crate::run;

/// Rebalancing would begin several times within this period.
const SEVERAL_ROUNDS: Duration = Duration::from_secs(10);

async fn plan() -> BalancePlan {
    operator().balance_plan().await.expect("the masters answer")
}

async fn await_plan(what: &str, condition: impl Fn(BalancePlan) -> bool) {
    run::until(what, DEADLINE, async || condition(plan().await)).await;
}

/// Uploads 16 MiB in large chunks, and some small chunks.
async fn fill(replicas: u8) -> Vec<File> {
    let mut files = Vec::new();
    for number in 0..40 {
        let length = if number < 32 { 512 * KIB } else { number * KIB };
        let file = File::try_upload(&cluster::admin(), &format!("/{number}"), length, replicas).await;
        files.push(file.expect("the disks have space"));
    }
    files
}

pub(super) async fn an_empty_server_fills_up_despite_failovers_and_a_stop() {
    let shape = Shape {
        disk_mib: 40,
        ..Shape::default()
    };
    form_from::<3>(shape, &["balance.budget=2MiB", SLOW_HEARTBEAT]).await;
    let files = fill(3).await;
    assert!(plan().await.moves.is_empty(), "each server needs all of its replicas");
    let new = cluster::add_chunkserver();
    await_plan("moves are planned", |plan| !plan.moves.is_empty()).await;
    let id = server_state(new).await.info.server;
    assert!(plan().await.moves.iter().any(|moves| moves.to == id));
    let start_moving = async || {
        limit_bandwidth(Some(500_000));
        operator().set_balance(true).await.expect("the masters answer");
        await_plan("replicas are moving", |plan| plan.moving > 0).await;
    };

    start_moving().await;
    operator().set_balance(false).await.expect("the masters answer");
    await_plan("the moves in progress end", |plan| plan.moving == 0).await;
    cluster::start(crash_leader().await);
    await_exact_replicas().await;
    let placed = Rows::read().await.chunks;
    sleep(SEVERAL_ROUNDS).await;
    assert_eq!(Rows::read().await.chunks, placed, "the new leader has moved replicas");
    let stopped = plan().await;
    assert!(!stopped.runs && !stopped.moves.is_empty(), "{stopped:?}");

    start_moving().await;
    crash_leader().await;
    limit_bandwidth(None);
    await_plan("the servers are about equally full", |plan| {
        let even = plan.servers.iter().filter(|server| {
            server.excluded_reason.is_none() && server.used_ppm.abs_diff(plan.mean_ppm) <= plan.threshold_ppm
        });
        even.count() == 4 && plan.moving == 0 && plan.moves.is_empty()
    })
    .await;
    assert_clean().await;
    await_stored(3 * files.len() as u64).await;
    assert_intact(&files).await;
}

pub(super) async fn replicas_move_between_disks_only_while_rebalancing_runs() {
    let [server] = form_from(
        Shape {
            disks: 2,
            disk_mib: 32,
            ..one_master()
        },
        &[],
    )
    .await;
    let second = &cluster::disks(server)[1];
    let on_second = || {
        chunk_files(server)
            .iter()
            .filter(|file| file.starts_with(second))
            .count()
    };
    // The stop of rebalancing takes effect with the next report about the disks.
    sleep(SEVERAL_ROUNDS).await;
    fill_disks(second, 0);
    let mut files = Vec::new();
    for number in 0..16 {
        let file = File::try_upload(&cluster::admin(), &format!("/{number}"), 1024 * KIB, 1).await;
        files.push(file.expect("the first disk has space"));
    }
    disk::set_faults(second, disk::Faults::default());
    sleep(SEVERAL_ROUNDS).await;
    assert_eq!(on_second(), 0, "rebalancing is stopped");
    operator().set_balance(true).await.expect("the masters answer");
    run::until("a replica moves", SEVERAL_ROUNDS, async || on_second() > 0).await;
    assert_intact(&files).await;
}
