//! The loss of the large server, and the loss of a rack.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::fleet::cluster::{Cluster, seconds_until};
use crate::fleet::figures::Figures;
use crate::fleet::options::DEADLINE;
use crate::fleet::simulator::LARGE;
use crate::fleet::writer::path;
use crate::report::mib;

/// Time between two files that are written while a rack is repaired.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn lose_server(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    cluster.simulator.kill(|at| at == LARGE);
    let (_, rate) = measure_repair(cluster, figures).await?;
    figures.add_at_least("replicas made a second", rate, 1000.0);
    Ok(())
}

pub(super) async fn lose_rack(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let (simulator, racks) = (&cluster.simulator, cluster.options.shape.racks);
    simulator.kill(|at| at % racks == (LARGE + 1) % racks);
    let (began, dead) = (Instant::now(), simulator.dead());
    let short_of = |replicas| simulator.ledger.lock().with_fewer_than(replicas);
    figures.add("chunks left with one replica", short_of(2) as f64);
    let (mut suspects, mut health_is_right, mut written) = (BTreeSet::new(), None, 0);
    let write = async {
        let (mut writer, mut timer) = (cluster.writer(), tokio::time::interval(WRITE_INTERVAL));
        loop {
            timer.tick().await;
            // A real client finds out at once that these servers are gone.
            writer.write(path("during", written)?, 1, dead.clone()).await?;
            written += 1;
        }
    };
    let observe = async {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            suspects.extend(cluster.suspects().await?);
            if health_is_right.is_none() {
                // Repair only lowers the true number, so a count from after the loss is at least as high.
                let overview = cluster.operator.overview().await?;
                let is_right =
                    overview.fleet.lost as usize == dead.len() && overview.chunks.under_replicated >= short_of(3);
                health_is_right = is_right.then(|| began.elapsed().as_secs_f64());
            }
        }
    };
    let mut two_replicas = None;
    let count = async {
        two_replicas = seconds_until(began, Duration::MAX, || short_of(2) == 0).await;
        std::future::pending().await
    };
    let (left, rate) = tokio::select! {
        biased;
        failed = count => return failed,
        failed = write => return failed,
        failed = observe => return failed,
        measured = measure_repair(cluster, figures) => measured?,
    };
    // If repair has ended first, the masters never had anything to report.
    let ended = (left == 0).then(|| began.elapsed().as_secs_f64());
    figures.add("replicas made a second", rate);
    figures.add_at_most("seconds until health is right", health_is_right.or(ended), 60.0);
    figures.add_at_most(
        "seconds until every chunk has two replicas",
        two_replicas.or(ended),
        300.0,
    );
    figures.add_at_most("servers wrongly suspected", suspects.len() as f64, 0.0);
    figures.add("files written meanwhile", written as f64);
    Ok(())
}

/// Measures the repair from its beginning until its end, or until the time is up. Returns the number of chunks that are still
/// under-replicated, and the replicas made a second.
async fn measure_repair(cluster: &Cluster, figures: &mut Figures) -> Result<(u64, f64)> {
    let (simulator, died) = (&cluster.simulator, Instant::now());
    let short = || simulator.ledger.lock().with_fewer_than(3);
    let lost = short();
    figures.add("chunks that lost a replica", lost as f64);
    // A few urgent chunks may be repaired minutes before the others, which are held back.
    let first = seconds_until(died, DEADLINE, || short() < lost - lost / 500).await;
    figures.add(
        "seconds until bulk repair begins",
        first.context("the masters have repaired nothing")?,
    );
    let (stopwatch, before) = (cluster.stopwatch()?, simulator.progress.lock().made);
    simulator.progress.lock().longest_silence = Duration::ZERO;
    seconds_until(Instant::now(), cluster.options.repair_time(), || short() == 0).await;
    let (seconds, cpu_seconds) = cluster.elapsed(&stopwatch)?;
    let (made, left) = ((simulator.progress.lock().made - before) as f64, short());
    figures.add("shards rebuilt", simulator.progress.lock().rebuilds as f64);
    figures.add("copies abandoned", simulator.progress.lock().abandoned as f64);
    let silence = simulator.progress.lock().longest_silence;
    figures.add("longest time for two heartbeats, s", silence.as_secs_f64());
    figures.add("chunks left to repair", left as f64);
    figures.add(
        "seconds for the whole repair, at this rate",
        seconds + left as f64 * seconds / made,
    );
    figures.add("leader's CPU for each replica, µs", 1e6 * cpu_seconds / made);
    figures.add(
        "leader's memory, MiB",
        mib(cluster.masters.usage(cluster.leader())?.resident_bytes),
    );
    Ok((left, made / seconds))
}
