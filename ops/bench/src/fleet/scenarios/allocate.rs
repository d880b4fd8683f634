//! What it costs the leader to allocate a chunk and to locate a file, compared with a cluster that has as many chunks on ten
//! servers.

use anyhow::Result;

use crate::fleet::audit::warm_up;
use crate::fleet::cluster::Cluster;
use crate::fleet::figures::Figures;
use crate::fleet::saved::Saved;
use crate::fleet::writer::{Writer, path};
use crate::rates::share;
use crate::report::median;

/// Number of clients of each cluster.
const WORKERS: u64 = 256;
/// The machine's speed drifts, so the clusters take so many turns, and the median counts.
const ROUNDS: u64 = 5;

/// The rate of one kind of operation, and the leader's CPU time for each in microseconds.
#[derive(Debug, Clone, Copy)]
struct Cost {
    per_second: f64,
    cpu_micros: f64,
}

#[derive(Debug, Clone, Copy)]
enum Operation {
    Write,
    Locate,
}

/// The clients of one cluster.
struct Load<'a> {
    cluster: &'a Cluster,
    writers: Vec<Writer>,
    /// The share of a core that the leader uses without clients.
    baseline: f64,
}

pub(super) async fn run(cluster: &Cluster, saved: &Saved, figures: &mut Figures) -> Result<()> {
    let dir = cluster.masters.dir.with_file_name("small");
    let options = cluster.options.with_few_servers();
    let saved = saved.on_other_servers(&options, &dir).await?;
    let small = Cluster::start(&options, &dir, saved.origin()).await?;
    warm_up(&small).await?;
    // Work that ends during the measurement would be subtracted as if it went on.
    small.masters.wait_until_idle().await?;
    let (mut on_many, mut on_few) = tokio::try_join!(Load::connect(cluster), Load::connect(&small))?;
    for (operation, name, rate) in [
        (Operation::Write, "write", "files of one chunk written a second"),
        (Operation::Locate, "locate", "files located a second"),
    ] {
        let (mut rates, mut costs, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..ROUNDS {
            let many = on_many.measure(operation, round).await?;
            let few = on_few.measure(operation, round).await?;
            rates.push(many.per_second);
            costs.push(many.cpu_micros);
            ratios.push(many.cpu_micros / few.cpu_micros);
        }
        figures.add(rate, median(&rates));
        figures.add(&format!("leader's CPU for each {name}, µs"), median(&costs));
        // A cost that is not positive means that the baseline was wrong.
        let is_valid = ratios.iter().chain(&costs).all(|value| *value > 0.0);
        let what = format!("CPU for each {name}, over that with 10 servers");
        figures.add_at_most(&what, is_valid.then(|| median(&ratios)), 1.25);
    }
    drop(on_few);
    small.stop().await
}

impl<'a> Load<'a> {
    /// Connects the clients, and measures the leader while they do nothing.
    async fn connect(cluster: &'a Cluster) -> Result<Self> {
        let mut writers = Vec::new();
        for _ in 0..WORKERS {
            let mut writer = cluster.writer();
            writer.caller.last_request().await?;
            writers.push(writer);
        }
        let stopwatch = cluster.stopwatch()?;
        tokio::time::sleep(cluster.options.idle_time() / 30).await;
        let (seconds, cpu_seconds) = cluster.elapsed(&stopwatch)?;
        Ok(Self {
            cluster,
            writers,
            baseline: cpu_seconds / seconds,
        })
    }

    /// Writes or locates the files of one round, which have one chunk each. The leader's baseline is subtracted from its CPU time.
    async fn measure(&mut self, operation: Operation, round: u64) -> Result<Cost> {
        let count = self.cluster.options.operations.div_ceil(ROUNDS);
        let run = move |mut writer: Writer, file| async move {
            let path = path("allocated", round * count + file)?;
            match operation {
                Operation::Write => drop(writer.write(path, 1, Vec::new()).await?),
                Operation::Locate => writer.locate(path).await?,
            }
            Ok(writer)
        };
        let stopwatch = self.cluster.stopwatch()?;
        self.writers = share(std::mem::take(&mut self.writers), count, run).await?;
        let (seconds, cpu_seconds) = self.cluster.elapsed(&stopwatch)?;
        Ok(Cost {
            per_second: count as f64 / seconds,
            cpu_micros: 1e6 * (cpu_seconds - seconds * self.baseline) / count as f64,
        })
    }
}
