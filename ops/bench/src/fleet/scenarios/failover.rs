//! The leader is killed while many clients are connected, and again during a repair.

use std::time::Instant;

use anyhow::{Context as _, Result};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{Query, Request};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::fleet::audit::wait_until_settled;
use crate::fleet::cluster::{Cluster, DEADLINE, seconds_until};
use crate::fleet::figures::Figures;
use crate::fleet::masters::MASTERS;
use crate::fleet::simulator::LARGE;

pub(super) async fn run(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    // Real clients run on other machines, so the heartbeats of chunkservers never wait in a queue behind them.
    let clients = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("clients")
        .enable_all()
        .build()?;
    let measured = kill_with_clients(cluster, clients.handle(), figures).await;
    clients.shutdown_background();
    measured?;
    wait_until_settled(cluster).await?;
    kill_during_repair(cluster, figures).await
}

/// Kills the leader while clients on the runtime `clients` are connected to it, and starts it again.
async fn kill_with_clients(cluster: &mut Cluster, clients: &Handle, figures: &mut Figures) -> Result<()> {
    let mut callers = Vec::new();
    for _ in 0..cluster.options.clients {
        let mut caller = cluster.caller();
        // A client that the leader refuses is not counted.
        let connect = async move { caller.attempt(&Request::OpenSession).await.ok().map(|_| caller) };
        callers.extend(clients.spawn(connect).await?);
    }
    let wanted = cluster.options.clients as f64;
    figures.add("clients connected", callers.len() as f64).at_least(wanted);

    let first = cluster.leader();
    cluster.simulator.misreport();
    let (cpu_before, killed) = (cpu_seconds_without(cluster, first)?, Instant::now());
    cluster.masters.kill(first);
    let mut asking = JoinSet::new();
    for mut caller in callers {
        let ask = async move {
            let answer = caller.query(Query::Stat { path: FsPath::root() }).await;
            // The caller stays connected until all are served.
            (answer.is_ok(), caller)
        };
        asking.spawn_on(ask, clients);
    }
    let served = async {
        let answers = asking.join_all().await;
        let served = answers.iter().filter(|(is_served, _)| *is_served).count();
        let seconds = (served == answers.len()).then(|| killed.elapsed().as_secs_f64());
        (served, seconds, cpu_seconds_without(cluster, first))
    };
    let verified = seconds_until(killed, DEADLINE, || !cluster.simulator.is_any_misreporting());
    let ((served, all_served, cpu_after), verified) = tokio::join!(served, verified);
    figures
        .add("clients served by the new leader", served as f64)
        .at_least(wanted);
    figures.add("seconds until all are served", all_served).at_most(3.0);
    figures.add("masters' CPU seconds until then", cpu_after? - cpu_before);
    figures
        .add("seconds until all inventories are compared", verified)
        .at_most(60.0);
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
    figures.add("seconds until repair resumes", resumed).at_most(10.0);
    Ok(())
}
