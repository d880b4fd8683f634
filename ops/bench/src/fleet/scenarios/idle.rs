//! What a cluster without clients costs its leader, while files are compacted and metrics are scraped.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::fleet::cluster::Cluster;
use crate::fleet::figures::Figures;
use crate::fleet::masters::MASTERS;
use crate::fleet::options::DEADLINE;
use crate::fleet::writer::path;
use crate::report::mib;

/// Seconds between two scrapes of each master.
const SCRAPE_SECONDS: u64 = 15;
/// The default of `timing.suspect`.
const SUSPECT_SECONDS: f64 = 2.0;

pub(super) async fn run(cluster: &Cluster, figures: &mut Figures) -> Result<()> {
    let (mut writer, mut suspects, mut resident) = (cluster.writer(), BTreeSet::new(), 0);
    // A leader that has just started reads all replicas for their digests, and counts all chunks.
    cluster.masters.page(cluster.leader(), "/metrics").await?;
    tokio::time::sleep(cluster.options.idle_time() / 3).await;
    cluster.simulator.progress.lock().longest_silence = Duration::ZERO;
    let (stopwatch, began) = (cluster.stopwatch()?, Instant::now());
    let (mut seconds, mut compacted) = (tokio::time::interval(Duration::from_secs(1)), 0);
    for second in 0.. {
        seconds.tick().await;
        let limit = if compacted == 0 {
            DEADLINE
        } else {
            cluster.options.idle_time()
        };
        if began.elapsed() >= limit {
            break;
        }
        let file = writer.write(path("fragmented", second)?, 1, Vec::new()).await?;
        writer.fragment(path("fragmented", second)?, file).await?;
        if second % SCRAPE_SECONDS == 0 {
            for master in 0..MASTERS {
                cluster.masters.page(master, "/metrics").await?;
            }
            // Listing all servers more often would be a load of its own. The longest silence covers the time in between.
            suspects.extend(cluster.suspects().await?);
        }
        if compacted == 0 {
            compacted = crate::faults::work(&cluster.operator).await?.compaction.done;
        }
        resident = resident.max(cluster.masters.usage(cluster.leader())?.resident_bytes);
    }
    let (seconds, cpu_seconds) = cluster.elapsed(&stopwatch)?;
    figures.add_at_most("leader's CPU, % of a core", 100.0 * cpu_seconds / seconds, 30.0);
    figures.add_at_most("leader's memory, MiB", mib(resident), 1024.0);
    figures.add_at_most("servers wrongly suspected", suspects.len() as f64, 0.0);
    let silence = cluster.simulator.progress.lock().longest_silence;
    figures.add_at_most("longest silence of a server, s", silence.as_secs_f64(), SUSPECT_SECONDS);
    figures.add(
        "compactions",
        crate::faults::work(&cluster.operator).await?.compaction.done as f64,
    );
    Ok(())
}
