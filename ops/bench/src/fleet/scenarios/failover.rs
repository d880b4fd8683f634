//! The leader is killed while many clients are connected, and again during a repair.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::fleet::audit::wait_until_settled;
use crate::fleet::cluster::{Cluster, seconds_until};
use crate::fleet::crowd::Crowd;
use crate::fleet::figures::Figures;
use crate::fleet::masters::MASTERS;
use crate::fleet::options::DEADLINE;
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
    figures
        .add("clients connected", crowd.connected as f64)
        .at_least(wanted);
    wait_for_spare_connections(cluster, crowd.connected).await?;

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
    figures
        .add("clients served by the new leader", served as f64)
        .at_least(wanted);
    figures.add("seconds until all are served", all_served).at_most(3.0);
    figures.add("masters' CPU seconds until then", cpu_after - cpu_before);
    figures
        .add("seconds until all inventories are compared", verified)
        .at_most(60.0);
    cluster.masters.start_one(first)
}

/// Waits until every master has so many `clients`. A client connects to the followers once it has run for a while.
async fn wait_for_spare_connections(cluster: &Cluster, clients: usize) -> Result<()> {
    let began = Instant::now();
    for master in 0..MASTERS {
        while cluster.masters.client_connections(master).await? < clients {
            ensure!(
                began.elapsed() < DEADLINE,
                "the clients have not connected to all masters"
            );
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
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
    figures.add("seconds until repair resumes", resumed).at_most(10.0);
    Ok(())
}
