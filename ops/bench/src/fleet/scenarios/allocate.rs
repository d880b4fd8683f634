//! What it costs the leader to allocate a chunk and to locate a file, compared with a cluster that has as many chunks on ten
//! servers.

use std::time::Duration;

use anyhow::Result;

use crate::fleet::audit::warm_up;
use crate::fleet::cluster::Cluster;
use crate::fleet::figures::Figures;
use crate::fleet::saved::Saved;
use crate::fleet::writer::{Writer, path, share};

/// Number of clients.
const WORKERS: u64 = 256;
/// How long the leader's CPU time is measured without clients.
const BASELINE: Duration = Duration::from_secs(3);

/// The rate of one kind of operation, and the leader's CPU time for each in microseconds.
#[derive(Debug, Clone, Copy)]
struct Cost {
    per_second: f64,
    cpu_micros: f64,
}

pub(super) async fn run(cluster: &Cluster, saved: &Saved, figures: &mut Figures) -> Result<()> {
    let [write, locate] = measure(cluster).await?;
    let dir = cluster.masters.dir.with_file_name("small");
    let options = cluster.options.with_few_servers();
    let saved = saved.on_other_servers(&options, &dir).await?;
    let small = Cluster::start(&options, &dir, saved.origin()).await?;
    warm_up(&small).await?;
    let [small_write, small_locate] = measure(&small).await?;
    small.stop().await?;
    figures.add("files of one chunk written a second", write.per_second);
    figures.add("leader's CPU for each write, µs", write.cpu_micros);
    figures
        .add(
            "CPU for each write, over that with 10 servers",
            write.cpu_micros / small_write.cpu_micros,
        )
        .at_most(1.25);
    figures.add("files located a second", locate.per_second);
    figures.add("leader's CPU for each locate, µs", locate.cpu_micros);
    figures
        .add(
            "CPU for each locate, over that with 10 servers",
            locate.cpu_micros / small_locate.cpu_micros,
        )
        .at_most(1.25);
    Ok(())
}

/// Writes files of one chunk, and then locates them. The CPU time that the leader needs without clients is subtracted.
async fn measure(cluster: &Cluster) -> Result<[Cost; 2]> {
    let (count, mut writers) = (cluster.options.operations, Vec::new());
    for _ in 0..WORKERS {
        let mut writer = cluster.writer();
        writer.caller.last_request().await?;
        writers.push(writer);
    }
    // The first period lets the leader finish the work that follows its start.
    tokio::time::sleep(BASELINE).await;
    let stopwatch = cluster.stopwatch()?;
    tokio::time::sleep(BASELINE).await;
    let (idle_seconds, idle_cpu) = cluster.elapsed(&stopwatch)?;
    let cost = |(seconds, cpu): (f64, f64)| Cost {
        per_second: count as f64 / seconds,
        cpu_micros: 1e6 * (cpu - seconds * idle_cpu / idle_seconds) / count as f64,
    };
    let stopwatch = cluster.stopwatch()?;
    let write = |mut writer: Writer, file| async move {
        writer.write(path("allocated", file)?, 1, Vec::new()).await?;
        Ok(writer)
    };
    let writers = share(writers, count, write).await?;
    let written = cost(cluster.elapsed(&stopwatch)?);
    let stopwatch = cluster.stopwatch()?;
    let locate = |mut writer: Writer, file| async move {
        writer.locate(path("allocated", file)?).await?;
        Ok(writer)
    };
    share(writers, count, locate).await?;
    Ok([written, cost(cluster.elapsed(&stopwatch)?)])
}
