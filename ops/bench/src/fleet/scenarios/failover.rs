//! The leader is killed while many clients are connected, and again during a repair.

use std::time::Instant;

use anyhow::{Context as _, Result};
use gabion_protocol::FsPath;
use gabion_protocol::messages::master::{Query, Request};
use tokio::task::JoinSet;

use crate::fleet::cluster::{Cluster, DEADLINE, seconds_until};
use crate::fleet::figures::Figures;
use crate::fleet::simulator::LARGE;

pub(super) async fn run(cluster: &mut Cluster, figures: &mut Figures) -> Result<()> {
    let mut callers = Vec::new();
    for _ in 0..cluster.options.clients {
        let mut caller = cluster.caller();
        // A client that the leader refuses is not counted.
        if caller.attempt(&Request::OpenSession).await.is_ok() {
            callers.push(caller);
        }
    }
    let wanted = cluster.options.clients as f64;
    figures.add("clients connected", callers.len() as f64).at_least(wanted);

    let first = cluster.leader();
    cluster.simulator.misreport();
    let killed = Instant::now();
    cluster.masters.kill(first);
    let mut asking = JoinSet::new();
    for mut caller in callers {
        asking.spawn(async move {
            let answer = caller.query(Query::Stat { path: FsPath::root() }).await;
            // The caller stays connected until all are served.
            (answer.is_ok(), caller)
        });
    }
    let served = async {
        let answers = asking.join_all().await;
        let served = answers.iter().filter(|(is_served, _)| *is_served).count();
        (
            served,
            (served == answers.len()).then(|| killed.elapsed().as_secs_f64()),
        )
    };
    let verified = seconds_until(killed, DEADLINE, || !cluster.simulator.is_any_misreporting());
    let ((served, all_served), verified) = tokio::join!(served, verified);
    figures
        .add("clients served by the new leader", served as f64)
        .at_least(wanted);
    figures.add("seconds until all are served", all_served).at_most(3.0);
    figures
        .add("seconds until all inventories are compared", verified)
        .at_most(60.0);

    cluster.masters.start_one(first)?;
    cluster.simulator.kill(|at| at == LARGE);
    let progress = || *cluster.simulator.progress.lock();
    let before = progress().made;
    let repairing = seconds_until(Instant::now(), DEADLINE, || progress().made > before).await;
    repairing.context("the masters have repaired nothing")?;
    let (term, second, killed) = (progress().epoch.term, cluster.leader(), Instant::now());
    cluster.masters.kill(second);
    let has_resumed = || cluster.simulator.progress.lock().term_of_last_order > term;
    let resumed = seconds_until(killed, DEADLINE, has_resumed).await;
    figures.add("seconds until repair resumes", resumed).at_most(10.0);
    Ok(())
}
