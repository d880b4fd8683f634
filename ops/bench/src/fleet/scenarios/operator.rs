//! An operator's commands, which go through the client library, and the rebalancing after servers are added.

use std::time::{Duration, Instant};

use anyhow::Result;
use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::AdminStateChange;
use gabion_protocol::output::note;

use crate::fleet::cluster::{Cluster, seconds_until};
use crate::fleet::figures::Figures;
use crate::fleet::options::DEADLINE;
use crate::fleet::simulator::{Description, LARGE};

/// Seconds within which a command should be answered.
const ANSWER_SECONDS: f64 = 2.0;

pub(super) async fn run(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    let (operator, large) = (cluster.operator.clone(), cluster.simulator.ids()[LARGE]);
    let began = Instant::now();
    // Servers report their disks a moment after their inventory.
    while operator
        .disks()
        .await
        .is_ok_and(|servers| servers.iter().any(|server| server.disks.is_empty()))
        && began.elapsed() < DEADLINE
    {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let (disks, seconds) = timed(operator.disks()).await;
    figures.add(
        "disks listed",
        disks.map(|servers| servers.iter().map(|server| server.disks.len() as f64).sum()),
    );
    figures.add_at_most("seconds to list all disks", seconds, ANSWER_SECONDS);
    let (_, seconds) = timed(operator.status()).await;
    figures.add_at_most("seconds for the status", seconds, ANSWER_SECONDS);
    let (_, seconds) = timed(cluster.masters.page(cluster.leader(), "/")).await;
    figures.add_at_most("seconds for the status page", seconds, ANSWER_SECONDS);
    let exact_plan = async {
        let began = Instant::now();
        loop {
            match operator.server_plan(large).await {
                // The scan takes longer than the client waits, and continues.
                Err(error) if error.code() == ErrorCode::Timeout && began.elapsed() < DEADLINE => {}
                ended => return ended,
            }
        }
    };
    let (plan, seconds) = timed(exact_plan).await;
    figures.add(
        "replicas on the large server",
        (cluster.simulator.replicas_from(LARGE) - cluster.simulator.replicas_from(LARGE + 1)) as f64,
    );
    figures.add("replicas in its exact plan", plan.map(|plan| plan.chunks as f64));
    figures.add("seconds for its exact plan", seconds);
    // These are the requests of `gabion admin server drain --apply`.
    let drain = async {
        operator.servers().await?;
        operator.estimate_server_plan(large).await?;
        operator.set_admin_state(large, AdminStateChange::Drain, false).await
    };
    let (drained, seconds) = timed(drain).await;
    figures.add_at_most("seconds to begin its drain", seconds, ANSWER_SECONDS);
    if drained.is_some() {
        let made = || cluster.simulator.progress.lock().made;
        let first = seconds_until(Instant::now(), DEADLINE, || made() > 0).await;
        figures.add("seconds until its first replica is copied", first);
    }
    // Rebalancing waits for repair.
    operator.set_admin_state(large, AdminStateChange::Serve, false).await?;
    add_servers(cluster, figures).await
}

/// Adds a tenth as many empty servers, and measures how fast replicas move to them.
async fn add_servers(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    let shape = cluster.options.shape;
    let (added, bytes_total) = (
        shape.servers / 10,
        2 * 3 * shape.chunks / shape.servers as u64 * shape.chunk_size.0,
    );
    for _ in 0..added {
        cluster.simulator.add(Description::with_space(bytes_total));
    }
    cluster.start_servers(shape.servers).await?;
    let moved = || cluster.simulator.replicas_from(shape.servers);
    let first = seconds_until(Instant::now(), DEADLINE, || moved() > 0).await;
    figures.add("seconds until a replica moves to a new server", first);
    let (before, period) = (moved(), cluster.options.idle_time() / 5);
    tokio::time::sleep(period).await;
    let bytes_per_second = ((moved() - before) * shape.chunk_size.0) as f64 / period.as_secs_f64();
    // By default, `balance.budget` allows each server one large chunk at a time.
    let modelled = added as f64 * cluster.options.profile.rates().0;
    figures.add("replicas moved", moved() as f64);
    figures.add_at_least(
        "rate of the moves, % of one copy to each server",
        100.0 * bytes_per_second / modelled,
        80.0,
    );
    Ok(())
}

/// Returns the result of `command`, and the seconds that it took. A failure is reported, and counts as a missed goal.
async fn timed<T, E: std::fmt::Display>(command: impl Future<Output = Result<T, E>>) -> (Option<T>, Option<f64>) {
    let began = Instant::now();
    match command.await {
        Ok(result) => (Some(result), Some(began.elapsed().as_secs_f64())),
        Err(error) => {
            note(format_args!("warning: {error}"));
            (None, None)
        }
    }
}
