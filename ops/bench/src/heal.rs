//! Kills a chunkserver, and measures how fast its replicas are made again, compared with a plain copy of files between
//! two directories of the same disk, and what that costs clients that read and write meanwhile.
//!
//! It does so twice with the same configuration: once while no client uses the cluster, once while some do. The clients
//! are compared with the same load on the same cluster right before the repair: with the same server dead, but repair
//! held back by maintenance, because fewer servers are slower by themselves.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use gabion_client::terminal::Columns;
use gabion_client::{Client, CreateOptions, FsPath};
use gabion_protocol::config::Size;

use crate::beside::{self, Load, LoadArguments};
use crate::faults::{self, Victim};
use crate::files::in_directory;
use crate::nodes::Nodes;
use crate::report::mib;
use crate::{data, roofline};

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RepairArguments {
    /// The directory of a cluster created by ops/cluster or gabion-local, with at least four chunkservers
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    cluster: PathBuf,
    /// Size of the file to upload before the chunkserver is killed
    #[arg(long, default_value = "2GiB")]
    size: Size,
    /// Number of replicas for the file. With 2, killing a chunkserver leaves some chunks with a single replica, and
    /// such chunks are repaired sooner
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=3))]
    replicas: u8,
    #[command(flatten)]
    beside: LoadArguments,
}

/// The results of the measurement.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct RepairResult {
    /// MiB a second of a plain copy of files on the same disk, each synced, from a source that is not in the page cache.
    copy_mib_per_second: f64,
    /// The repair without clients, then the one beside clients.
    pub(crate) phases: [Phase; 2],
    /// What the clients measured.
    clients: Vec<beside::Clients>,
}

/// The figures of one repair.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Phase {
    what: String,
    /// Bytes of the replicas that the killed server had.
    bytes: u64,
    /// Seconds from SIGKILL until the first replica was ordered; beside clients, from the end of the maintenance.
    pub(crate) first_copy_seconds: f64,
    /// Seconds from then until no chunk had too few replicas.
    healing_seconds: f64,
    mib_per_second: f64,
    /// `mib_per_second` over that of the plain copy.
    pub(crate) ratio: f64,
}

/// The phase with which the others are compared.
const HELD_BACK: &str = "replicas are held back";

/// Stores a file, kills a server and measures the repair, twice, and removes the file.
pub(crate) async fn run(client: &Client, arguments: &RepairArguments, script: &Path) -> Result<RepairResult> {
    ensure!(
        arguments.size.0 >= 64 << 20 && arguments.size.0.is_multiple_of(1 << 20),
        "--size must be a multiple of 1 MiB, and at least 64 MiB"
    );
    let servers = client.operator().status().await?.servers.len();
    ensure!(
        servers > 3,
        "this benchmark needs at least four chunkservers, so that a spare one can receive the new replicas; try \
         --local 3x4"
    );
    let work = async |top: &FsPath| measure(client, arguments, top, script).await;
    in_directory(client, "heal", work).await
}

async fn measure(client: &Client, arguments: &RepairArguments, top: &FsPath, script: &Path) -> Result<RepairResult> {
    let scratch = data::Scratch::new(&arguments.cluster)?;
    let source = scratch.make_source(arguments.size.0)?;
    let path = top.join("stored")?;
    let options = CreateOptions {
        replicas: Some(arguments.replicas),
        ..CreateOptions::default().parents(true)
    };
    data::upload(client, &source, &path, options).await?;
    let nodes = Nodes::new(&arguments.cluster, script);
    let copied = plain_copy(&source, scratch.path(), arguments.size.0)?;
    let idle = heal(client, &nodes, &path, None, copied).await?;
    faults::without_surplus(client, &path, arguments.replicas.into()).await?;
    let mut load = Load::begin(client, &arguments.beside, top, &path, arguments.size.0).await?;
    load.wait().await;
    load.run_phase("all servers are there").await;
    let busy = heal(client, &nodes, &path, Some(&mut load), copied).await;
    let clients = load.end(HELD_BACK).await?;
    Ok(RepairResult {
        copy_mib_per_second: copied,
        phases: [idle, busy?],
        clients,
    })
}

/// Returns the MiB a second of copying `source` from the disk in pieces as large as a chunk, each synced.
fn plain_copy(source: &Path, to: &Path, bytes: u64) -> Result<f64> {
    const PIECE: u64 = 64 << 20;
    roofline::make_cold(source)?;
    let began = Instant::now();
    for number in 0..bytes.div_ceil(PIECE) {
        let mut from = std::fs::File::open(source)?;
        std::io::Seek::seek(&mut from, std::io::SeekFrom::Start(number * PIECE))?;
        let path = to.join(format!("copy-{number}"));
        let mut copy = std::fs::File::create(&path)?;
        std::io::copy(&mut std::io::Read::take(from, PIECE), &mut copy)?;
        copy.sync_all()?;
        std::fs::remove_file(path)?;
    }
    Ok(mib(bytes) / began.elapsed().as_secs_f64())
}

/// Kills the server with most of the file's bytes, waits until all its replicas were made again, and restarts it.
async fn heal(client: &Client, nodes: &Nodes, path: &FsPath, mut load: Option<&mut Load>, plain: f64) -> Result<Phase> {
    let what = load.as_ref().map_or("nobody else", |_| "beside clients");
    let victim = Victim::fullest(client, nodes, path, true).await?.remove(0);
    if let Some(load) = &mut load {
        victim.kill_in_maintenance().await?;
        victim.until_lost().await?;
        load.run_phase(HELD_BACK).await;
    }
    let (killed, bytes) = (Instant::now(), victim.bytes);
    match load {
        Some(_) => victim.end_maintenance().await?,
        None => nodes.kill(&victim.name)?,
    }
    let first = faults::repair_begun(client).await?;
    if let Some(load) = &mut load {
        load.enter("replicas are made");
    }
    faults::repair_ended(client).await?;
    let healing_seconds = first.elapsed().as_secs_f64();
    if let Some(load) = load {
        load.run_phase("no replicas are left to make").await;
    }
    nodes.start(&victim.name).await??;
    faults::healthy(client).await?;
    let mib_per_second = mib(bytes) / healing_seconds;
    Ok(Phase {
        what: what.to_owned(),
        bytes,
        first_copy_seconds: (first - killed).as_secs_f64(),
        healing_seconds,
        mib_per_second,
        ratio: mib_per_second / plain,
    })
}

/// Returns the results as a table.
pub(crate) fn table(healed: &RepairResult) -> String {
    let phases = Columns::of(&healed.phases)
        .words("healing", |phase| &phase.what)
        .rounded("MiB", 0, |phase| mib(phase.bytes))
        .rounded("start delay s", 1, |phase| phase.first_copy_seconds)
        .rounded("seconds", 1, |phase| phase.healing_seconds)
        .rounded("MiB/s", 0, |phase| phase.mib_per_second)
        .rounded("ratio to plain copy", 2, |phase| phase.ratio)
        .text();
    let plain = format!("plain copy, synced: {:.0} MiB/s\n", healed.copy_mib_per_second);
    format!("{phases}{plain}\n{}", beside::table(&healed.clients))
}
