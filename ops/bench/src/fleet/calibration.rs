//! Checks that simulated chunkservers cost the masters as many requests as real ones. The simulator has its own copy of their
//! intervals, so this fails when the two drift apart.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::setup::ChunkserverFile;

use super::cluster::{Cluster, Origin};
use super::figures::Figures;
use super::masters::{MASTERS, Process};
use super::options::{Fleet, POLL};

/// Number of chunkservers in each of the two clusters.
const SERVERS: usize = 4;
/// How long the requests are counted: several periods of the rarest report.
const PERIOD: Duration = Duration::from_secs(20);
/// Number of times that the requests are counted before a difference counts. An election changes the counts of one period.
const PERIODS_MAX: usize = 3;
/// The largest difference between the two counts, as a share of the real one.
const TOLERANCE: f64 = 0.1;
/// The operations of chunkservers as the masters' metrics name them, each with the name of its figure.
const OPERATIONS: [(&str, &str); 2] = [
    ("heartbeat", "heartbeats, simulated over real"),
    ("other", "reports, simulated over real"),
];

/// Runs a real and a simulated cluster side by side, and compares the requests that their masters count.
pub(super) async fn run(options: &Fleet, work: &Path, figures: &mut Figures) -> Result<()> {
    let simulated = Cluster::start(options, &work.join("simulated"), Origin::Empty(SERVERS)).await?;
    let real = Cluster::start(options, &work.join("real"), Origin::Empty(0)).await?;
    let processes = (1..=SERVERS).map(|number| start_chunkserver(&real, number));
    let processes = processes.collect::<Result<Vec<_>>>()?;
    let have_reported = async || {
        let scrubs = real.operator.scrub_status().await?;
        Ok(scrubs.iter().filter_map(|scrub| scrub.age_ms).count() >= SERVERS)
    };
    POLL.until("the real chunkservers have started", have_reported).await?;
    for period in 1..=PERIODS_MAX {
        let (ours, theirs) = tokio::try_join!(requests_in_a_period(&simulated), requests_in_a_period(&real))?;
        let ratios = [0, 1].map(|operation| ours[operation] / theirs[operation]);
        if ratios.iter().all(|ratio| (ratio - 1.0).abs() <= TOLERANCE) {
            for ((_, what), ratio) in OPERATIONS.into_iter().zip(ratios) {
                figures.add(what, ratio);
            }
            break;
        }
        ensure!(
            period < PERIODS_MAX,
            "simulated chunkservers sent {ours:?} heartbeats and reports, but real ones sent {theirs:?}"
        );
    }
    drop(processes);
    simulated.stop().await?;
    real.stop().await
}

fn start_chunkserver(cluster: &Cluster, number: usize) -> Result<Process> {
    let (masters, name) = (&cluster.masters, format!("c{number}"));
    let (dir, address) = (
        masters.dir.join(&name),
        format!("{}:{}", masters.host.ip, 7200 + number),
    );
    let (key_file, role, id) = (dir.with_extension("key"), Role::Chunkserver, name.clone());
    masters.root.issue(&Identity { role, id }).create(&key_file)?;
    let file = ChunkserverFile {
        name: &name,
        dirs: std::slice::from_ref(&dir),
        key_file: &key_file,
        listen: &address,
        advertise: &address,
        masters: &masters.addresses(),
        rack: None,
    };
    let program = cluster.options.program("gabion-chunkserver")?;
    Process::start(&program, &dir, &format!("{file}http = \"\"\n"))
}

async fn requests_in_a_period(cluster: &Cluster) -> Result<[f64; 2]> {
    let before = requests(cluster).await?;
    tokio::time::sleep(PERIOD).await;
    let after = requests(cluster).await?;
    Ok([0, 1].map(|operation| after[operation] - before[operation]))
}

/// Returns how many requests of each operation all masters have counted.
async fn requests(cluster: &Cluster) -> Result<[f64; 2]> {
    let mut counts = [0.0; 2];
    for master in 0..MASTERS {
        for (count, (operation, _)) in counts.iter_mut().zip(OPERATIONS) {
            let name = format!("gabion_master_request_duration_seconds_count{{operation=\"{operation}\"}}");
            *count += cluster.masters.metric(master, &name).await?;
        }
    }
    Ok(counts)
}
