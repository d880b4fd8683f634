//! The leader is killed while many clients are connected, and again during a repair.

use std::time::Instant;

use anyhow::{Context as _, Result};

use crate::fleet::audit::wait_until_settled;
use crate::fleet::cluster::{Cluster, seconds_until};
use crate::fleet::crowd::Crowd;
use crate::fleet::figures::Figures;
use crate::fleet::masters::MASTERS;
use crate::fleet::options::{DEADLINE, POLL};
use crate::fleet::simulator::LARGE;

pub(super) async fn run(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    kill_with_clients(cluster, figures).await?;
    wait_until_settled(cluster).await?;
    kill_during_repair(cluster, figures).await
}

/// Kills the leader while clients are connected to it, and starts it again.
async fn kill_with_clients(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    let mut crowd = Crowd::connect(&cluster.masters, cluster.options.clients).await?;
    let wanted = cluster.options.clients as f64;
    figures.add_at_least("clients connected", crowd.connected as f64, wanted);
    // A client connects to the followers once it has run for a while.
    for master in 0..MASTERS {
        let metric = "gabion_connections{role=\"client\"}";
        let has_all = async || Ok(cluster.masters.metric(master, metric).await? >= crowd.connected as f64);
        POLL.until("the clients are connected to all masters", has_all).await?;
    }

    let first = cluster.leader();
    cluster.simulator.misreport(cluster.simulator.epoch().term);
    let (cpu_before, killed) = (cpu_seconds_without(cluster, first)?, Instant::now());
    cluster.masters.kill(first);
    let served = async {
        let served = crowd.ask().await?;
        let seconds = (served == crowd.connected).then(|| killed.elapsed().as_secs_f64());
        anyhow::Ok((served, seconds, cpu_seconds_without(cluster, first)?))
    };
    let verified = seconds_until(killed, DEADLINE, || !cluster.simulator.is_any_misreporting());
    let (served, verified) = tokio::join!(served, verified);
    let (served, all_served, cpu_after) = served?;
    figures.add_at_least("clients served by the new leader", served as f64, wanted);
    figures.add_at_most("seconds until all are served", all_served, 3.0);
    figures.add("masters' CPU seconds until then", cpu_after - cpu_before);
    figures.add_at_most("seconds until all inventories are compared", verified, 60.0);
    cluster.masters.start_one(first)
}

/// Returns the CPU time that all masters but the one at the position `excluded` have used.
fn cpu_seconds_without(cluster: &Cluster, excluded: usize) -> Result<f64> {
    let others = (0..MASTERS).filter(|master| *master != excluded);
    others
        .map(|master| Ok(cluster.masters.usage(master)?.cpu_seconds))
        .sum()
}

/// Kills the large server, and then the leader that has begun to repair it.
async fn kill_during_repair(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    cluster.simulator.kill(|at| at == LARGE);
    let short = || cluster.simulator.ledger.lock().with_fewer_than(3);
    let lost = short();
    let repairing = seconds_until(Instant::now(), DEADLINE, || short() < lost).await;
    repairing.context("the masters have repaired nothing")?;
    let (term, leader, killed) = (cluster.simulator.epoch().term, cluster.leader(), Instant::now());
    cluster.masters.kill(leader);
    let has_resumed = || cluster.simulator.progress.lock().term_of_last_order > term;
    let resumed = seconds_until(killed, DEADLINE, has_resumed).await;
    figures.add_at_most("seconds until repair resumes", resumed, 10.0);
    Ok(())
}
