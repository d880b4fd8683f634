//! Kills a chunkserver, and measures how fast its replicas are made again, compared with a plain copy of files between
//! two directories of the same disk, and what that costs clients that read and write meanwhile.
//!
//! It does so twice with the same configuration: once while no client uses the cluster, once while some do. The clients
//! are compared with the same load on the same cluster right before the repair: with the same server dead, but repair
//! held back by maintenance, because fewer servers are slower by themselves.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use gabion_client::terminal::{Columns, Format};
use gabion_client::{Client, CreateOptions, FsPath};
use gabion_protocol::ServerId;
use gabion_protocol::config::Size;
use gabion_protocol::messages::master::{AdminStateChange, ChunkProblem, Health, ServerInfo};

use crate::beside::{self, Load, LoadArguments};
use crate::failover::healthy;
use crate::nodes::Nodes;
use crate::report::{self, mib};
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
    pub(crate) phases: Vec<Phase>,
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

/// Pause between two checks of the repair's progress.
const LOOK: Duration = Duration::from_millis(50);
/// The phase with which the others are compared.
const HELD_BACK: &str = "replicas are held back";
/// Duration of the maintenance: longer than the phase that it lasts for.
pub(crate) const MAINTENANCE: Duration = Duration::from_secs(3600);
/// Longest wait for any of the expected states.
const TIMEOUT: Duration = Duration::from_secs(1800);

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
         --local \
         3x4"
    );
    let top = FsPath::parse(&format!("/gabion-bench/heal-{}", std::process::id()))?;
    let healed = measure(client, arguments, &top, script).await;
    client.delete_all(&top).await?;
    healed
}

async fn measure(client: &Client, arguments: &RepairArguments, top: &FsPath, script: &Path) -> Result<RepairResult> {
    let scratch = data::Scratch::new(&arguments.cluster)?;
    let source = scratch.make_source(arguments.size.0)?;
    let path = top.join("stored")?;
    let options = CreateOptions {
        replicas: Some(arguments.replicas),
        ..data::with_parents()
    };
    data::upload(client, &source, &path, options).await?;
    let nodes = Nodes::new(&arguments.cluster, script);
    let copied = plain_copy(&source, scratch.path(), arguments.size.0)?;
    let mut phases = vec![heal(client, &nodes, &path, None, copied).await?];
    wait_for_surplus_removed(client, &path).await?;
    let mut load = Load::begin(client, &arguments.beside, top, &path, arguments.size.0).await?;
    load.wait().await;
    load.run_phase("all servers are there").await;
    let busy = heal(client, &nodes, &path, Some(&mut load), copied).await;
    let clients = load.end(HELD_BACK).await?;
    phases.push(busy?);
    Ok(RepairResult {
        copy_mib_per_second: copied,
        phases,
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
    let operator = client.operator();
    wait_for_surplus_removed(client, path).await?;
    let (victim, bytes) = fullest(client, path).await?;
    let status = operator.status().await?;
    let server = status.servers.iter().find(|server| server.server == victim);
    let node = server
        .context("the chunkserver to kill is not registered with the masters")?
        .name
        .clone();
    let killed;
    if let Some(load) = &mut load {
        let for_ms = MAINTENANCE.as_millis() as u64;
        let hold_back = AdminStateChange::Maintain { for_ms };
        // A server that does not run must not be left in maintenance.
        nodes.pid(&node)?;
        operator.set_admin_state(victim, hold_back).await?;
        nodes.kill(&node)?;
        wait(async || is_lost(client, victim).await).await?;
        load.run_phase(HELD_BACK).await;
        killed = Instant::now();
        operator.set_admin_state(victim, AdminStateChange::Serve).await?;
    } else {
        killed = Instant::now();
        nodes.kill(&node)?;
    }
    wait(async || Ok(operator.replicas_in_progress().await? > 0)).await?;
    let first = Instant::now();
    if let Some(load) = &mut load {
        load.enter("replicas are made");
    }
    wait(async || Ok(operator.replicas_in_progress().await? == 0 && all_there(client).await?)).await?;
    let healing_seconds = first.elapsed().as_secs_f64();
    if let Some(load) = load {
        load.run_phase("no replicas are left to make").await;
    }
    nodes.start(&node).await??;
    healthy(client).await?;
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

/// Returns whether the masters count `server` as lost.
pub(crate) async fn is_lost(client: &Client, server: ServerId) -> Result<bool> {
    let status = client.operator().status().await?;
    let is = |of: &ServerInfo| of.server == server && of.health == Health::Lost;
    Ok(status.servers.iter().any(is))
}

/// Returns whether no chunk has fewer replicas than wanted.
pub(crate) async fn all_there(client: &Client) -> Result<bool> {
    let mut after = None;
    loop {
        let (under, more) = client.operator().unhealthy_chunks(ChunkProblem::Under, after).await?;
        if !under.is_empty() || more.is_none() {
            return Ok(under.is_empty());
        }
        after = more;
    }
}

pub(crate) async fn wait(is_so: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_so().await? {
        ensure!(
            Instant::now() < deadline,
            "timed out after 30 minutes waiting for the cluster"
        );
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

/// Waits until no chunk of the file has more replicas than it needs, as it has after a server returned with its own.
async fn wait_for_surplus_removed(client: &Client, path: &FsPath) -> Result<()> {
    wait(async || {
        let (entry, extents) = client.locate(path).await?;
        let wanted = usize::from(entry.replicas);
        Ok(extents.iter().all(|extent| extent.replicas.len() == wanted))
    })
    .await
}

/// Returns the server that holds most of the file's bytes, and how many.
async fn fullest(client: &Client, path: &FsPath) -> Result<(ServerId, u64)> {
    let (_, extents) = client.locate(path).await?;
    let mut held = std::collections::BTreeMap::<ServerId, u64>::new();
    for extent in &extents {
        for replica in &extent.replicas {
            *held.entry(replica.server).or_default() += extent.chunk_length;
        }
    }
    let fullest = held.into_iter().max_by_key(|(_, bytes)| *bytes);
    fullest.context("the file has no chunks")
}

/// Returns the results as text in `format`.
pub(crate) fn show(format: Format, healed: &RepairResult) -> String {
    if format != Format::Table {
        return report::json(healed);
    }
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
