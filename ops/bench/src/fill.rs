//! Fills the namespace with many files, and measures what memory and disk space the masters need then, and how long
//! they take to serve again after all of them were killed.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use walkdir::os::unix::MetadataExt as _;

use anyhow::{Context, Result, ensure};
use gabion_client::terminal::Columns;
use gabion_client::{Client, Config, FsPath};
use gabion_protocol::config::Size;

use crate::files::{self, file};
use crate::machine;
use crate::nodes::Nodes;
use crate::rates::{self, Rates};
use crate::report;
use crate::wait::Poll;

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Fill {
    /// The directory of a cluster created by ops/cluster or gabion-local
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    cluster: PathBuf,
    /// Number of files to create
    #[arg(long, default_value_t = 100_000)]
    files: u64,
    /// Size of each file; every non-empty file has a chunk with three replicas
    #[arg(long, default_value = "0")]
    size: Size,
    /// Number of concurrent clients, each with one file in flight
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Number of sessions to spread the clients over; each session has its own connections
    #[arg(long, default_value_t = 4)]
    sessions: usize,
    /// Keep the files after the benchmark
    #[arg(long)]
    keep: bool,
}

/// The results of the measurement.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Filled {
    /// The figures of creating the files.
    filling: Rates,
    /// Number of files in the namespace.
    pub(crate) files: u64,
    /// Seconds that the leader took to make a snapshot of its state.
    snapshot_seconds: f64,
    /// Seconds from the start of all masters, which were killed before, until a path was looked up.
    pub(crate) restart_seconds: f64,
    /// What each master needs.
    masters: Vec<Master>,
}

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Master {
    node: String,
    /// Resident memory when the files had been created, bytes.
    resident_bytes: u64,
    /// Resident memory after the restart, bytes.
    restarted_bytes: u64,
    /// Disk space of its directory, including the reserve for a full disk, bytes.
    disk_bytes: u64,
    /// Disk space of its snapshot, which is the state alone, bytes; 0 while it has none.
    state_bytes: u64,
}

impl Filled {
    /// Returns the most memory that one master used, before or after the restart, and the most disk space that one uses.
    pub(crate) fn largest_master(&self) -> Option<(u64, u64)> {
        let resident = |master: &Master| master.resident_bytes.max(master.restarted_bytes);
        let most = self.masters.iter().map(resident).max()?;
        Some((most, self.masters.iter().map(|master| master.disk_bytes).max()?))
    }
}

/// Longest wait for the masters to serve again after their restart.
const RESTART: Duration = Duration::from_secs(60);
/// The wait for a snapshot.
const SNAPSHOT: Poll = Poll::new(Duration::from_millis(5), Duration::from_secs(60));

/// Creates the files, measures, restarts the masters, and removes the files unless they are to be kept.
pub(crate) async fn run(client: &Client, arguments: &Fill, script: &Path) -> Result<Filled> {
    ensure!(
        arguments.files > 0 && arguments.clients > 0,
        "--files and --clients must be at least 1"
    );
    let top = files::own_path("fill")?;
    let filled = fill(client, arguments, &top, script).await;
    if !arguments.keep {
        client.delete_all(&top).await?;
    }
    filled
}

async fn fill(client: &Client, arguments: &Fill, top: &FsPath, script: &Path) -> Result<Filled> {
    let clients = rates::connect_many(&Config::discover()?, arguments.clients, arguments.sessions).await?;
    let filling = files::put_many("create", &clients, top, arguments.files, arguments.size.0).await?;
    let before = masters(&arguments.cluster)?;
    let snapshot_seconds = snapshot(client).await?;
    let nodes = Nodes::new(&arguments.cluster, script);
    let restart_seconds = restart(client, &nodes, &file(top, 0), &before).await?;
    let after = masters(&arguments.cluster)?;
    let masters = before.into_iter().zip(after).map(|((node, before), (_, after))| {
        Ok(Master {
            disk_bytes: bytes_below(&arguments.cluster.join(&node))?,
            state_bytes: bytes_below(&arguments.cluster.join(&node).join("data/snapshots"))?,
            node,
            resident_bytes: before,
            restarted_bytes: after,
        })
    });
    Ok(Filled {
        filling,
        files: client.operator().status().await?.files,
        snapshot_seconds,
        restart_seconds,
        masters: masters.collect::<Result<_>>()?,
    })
}

/// Returns the masters of the cluster and the resident memory of each, bytes.
fn masters(cluster: &Path) -> Result<Vec<(String, u64)>> {
    let processes = machine::cluster_processes(cluster)?.into_iter();
    let masters = processes.filter(|(node, _)| node.starts_with('m'));
    masters
        .map(|(node, pid)| Ok((node, machine::usage(pid)?.resident_bytes)))
        .collect()
}

/// Makes the leader build a snapshot, and returns how many seconds that takes.
async fn snapshot(client: &Client) -> Result<f64> {
    let wanted = client.operator().status().await?.applied;
    let began = Instant::now();
    // Each check is a request to the leader, which is short compared with the time that a snapshot takes.
    let is_built = async || {
        let is_built = client.operator().status().await?.snapshot >= Some(wanted);
        // The leader ignores the request while it builds an earlier snapshot, so it is repeated.
        if !is_built {
            client.operator().build_snapshot().await?;
        }
        Ok(is_built)
    };
    SNAPSHOT.until("the leader has a Raft snapshot", is_built).await?;
    Ok(began.elapsed().as_secs_f64())
}

/// Kills all masters, starts them again, and returns how many seconds pass until a path is looked up.
async fn restart(client: &Client, nodes: &Nodes, path: &FsPath, masters: &[(String, u64)]) -> Result<f64> {
    masters.iter().try_for_each(|(node, _)| nodes.kill(node))?;
    let began = Instant::now();
    let starting: Vec<_> = masters.iter().map(|(node, _)| nodes.start(node)).collect();
    let looked_up = tokio::time::timeout(RESTART, client.stat(path)).await;
    let seconds = began.elapsed().as_secs_f64();
    looked_up.context("timed out waiting for the masters to restart")??;
    for started in starting {
        started.await.context("cannot start a master")??;
    }
    Ok(seconds)
}

fn bytes_below(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    // A snapshot shares its files with the state that it was made of, so each inode counts once.
    let mut seen = HashSet::new();
    for entry in walkdir::WalkDir::new(dir) {
        let metadata = entry
            .and_then(|entry| entry.metadata())
            .context("cannot measure the size of a master's directory")?;
        if metadata.is_file() && seen.insert(metadata.ino()) {
            // Blocks, not lengths, so that allocated space counts before it is written.
            bytes += metadata.blocks() * 512;
        }
    }
    Ok(bytes)
}

/// Returns the results as a table.
pub(crate) fn table(filled: &Filled) -> String {
    let filling = rates::table(std::slice::from_ref(&filled.filling));
    let mib = |bytes| format!("{:.0} MiB", report::mib(bytes));
    let per_file = |bytes: u64| format!("{:.0}", bytes as f64 / filled.files.max(1) as f64);
    let masters = Columns::of(&filled.masters)
        .words("master", |master| &master.node)
        .numbers("resident", |master| mib(master.resident_bytes))
        .numbers("after restart", |master| mib(master.restarted_bytes))
        .numbers("disk", |master| mib(master.disk_bytes))
        .numbers("bytes per file", |master| per_file(master.disk_bytes))
        .numbers("of which metadata", |master| match master.state_bytes {
            0 => "-".to_owned(),
            bytes => per_file(bytes),
        })
        .text();
    format!(
        "{filling}{masters}{} files; a Raft snapshot took {:.2} s; after all masters were killed, they were serving \
         again in {:.2} s\n",
        filled.files, filled.snapshot_seconds, filled.restart_seconds
    )
}
