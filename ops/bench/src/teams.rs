//! Measures what one team's heavy work does to another team, and whether overload makes the cluster slower or unstable.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use gabion_client::terminal::{Columns, or_dash};
use gabion_client::{Client, Config, CopyOptions, FsPath, Identity, KeyChange, Right, Role};
use gabion_protocol::keys::RootKey;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

use crate::files::{self, PER_DIRECTORY, in_directory};
use crate::rates::connect_many;
use crate::report::percentile;

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Teams {
    /// How long the busy team starts new operations in each step, in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// The numbers of operations that the busy team has in flight
    #[arg(long, value_delimiter = ',', default_value = "1,32,500")]
    clients: Vec<usize>,
    /// The directory of a cluster created by ops/cluster or gabion-local; its root key issues the teams' keys
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    cluster: PathBuf,
}

/// The most connections of the busy team.
const SESSIONS: usize = 32;
/// The most large files that are written at a time, which bounds the memory and disk space of a run.
const LARGE_WRITERS_MAX: usize = 32;
const LARGE_BYTES: usize = 16 << 20;
const SMALL_BYTES: usize = 4 << 10;
/// The pause between the quiet team's requests.
const PAUSE: Duration = Duration::from_millis(20);

/// What the busy team does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Listings,
    SmallWrites,
    LargeWrites,
    Copies,
}

/// The figures of one load.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Step {
    what: &'static str,
    clients: usize,
    /// The busy team's operations a second, if it has any.
    per_second: Option<f64>,
    /// The median and the 99th percentile of the quiet team's times, in milliseconds.
    stat_ms: [f64; 2],
    write_ms: [f64; 2],
    elections: u64,
}

/// A key that is confined to its directory.
#[derive(Debug, Clone)]
struct Team {
    name: String,
    config: Config,
    top: FsPath,
}

impl Team {
    async fn create(operator: &Client, root: &RootKey, above: &FsPath, name: &str) -> Result<Self> {
        let (top, name) = (above.join(name)?, format!("gabion-bench-{name}"));
        operator.create_dir(&top).await?;
        let mut config = Config::discover()?;
        config.key = root.issue(&Identity {
            role: Role::Client,
            id: name.clone(),
        });
        let grant = KeyChange::Grant {
            names: vec![name.clone()],
            path: top.clone(),
            right: Right::Write,
        };
        operator.operator().change_keys(grant, true).await?;
        Ok(Self { name, config, top })
    }

    async fn withdraw(self, operator: &Client) -> Result<()> {
        let (names, path) = (vec![self.name], self.top);
        operator
            .operator()
            .change_keys(KeyChange::Withdraw { names, path }, true)
            .await?;
        Ok(())
    }

    /// Runs `load` with so many `clients` for `time`, and returns the operations a second. One that fails ends the benchmark.
    async fn work(&self, load: Load, clients: usize, time: Duration) -> Result<f64> {
        let (source, target) = (
            files::directory(&self.top, 0),
            self.top.join(&format!("{load:?}-{clients}"))?,
        );
        let (clients, content) = (
            connect_many(&self.config, clients, SESSIONS).await?,
            vec![7; LARGE_BYTES],
        );
        clients[0].create_dir(&target).await?;
        let began = Instant::now();
        let repeat = async |(worker, client): (usize, &Client)| {
            let mut done = 0_u32;
            while began.elapsed() < time {
                let new = target.join(&format!("{worker}-{done}"))?;
                match load {
                    Load::Listings => drop(client.list(&source, None, PER_DIRECTORY as u32).await?),
                    Load::SmallWrites => files::put(client, &new, &content[..SMALL_BYTES]).await?,
                    Load::LargeWrites => files::put(client, &new, &content).await?,
                    Load::Copies => drop(client.copy_tree(&source, &new, CopyOptions::default()).await?),
                }
                done += 1;
            }
            anyhow::Ok(f64::from(done))
        };
        let done = try_join_all(clients.iter().enumerate().map(repeat)).await?;
        Ok(done.iter().sum::<f64>() / began.elapsed().as_secs_f64())
    }

    /// Times a `stat` and a small write in turns until `stop`, and returns the milliseconds of both.
    async fn probe(&self, step: usize, stop: &CancellationToken) -> Result<[Vec<f64>; 2]> {
        let (client, mut times) = (Client::connect(self.config.clone()).await?, [Vec::new(), Vec::new()]);
        loop {
            let (new, began) = (self.top.join(&format!("{step}-{}", times[0].len()))?, Instant::now());
            client.stat(&self.top).await?;
            let stat = began.elapsed();
            files::put(&client, &new, &[7; SMALL_BYTES]).await?;
            times[0].push(stat.as_secs_f64() * 1000.0);
            times[1].push((began.elapsed() - stat).as_secs_f64() * 1000.0);
            if stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_none() {
                return Ok(times);
            }
        }
    }
}

/// Measures all loads. `client` must be an operator.
pub(crate) async fn run(client: &Client, arguments: &Teams) -> Result<Vec<Step>> {
    ensure!(
        arguments.seconds > 0 && !arguments.clients.contains(&0),
        "--seconds and --clients must be at least 1"
    );
    let root = RootKey::load(&arguments.cluster.join("keys/root.key")).context("cannot issue the teams' keys")?;
    in_directory(client, "teams", async |top| {
        let busy = Team::create(client, &root, top, "busy").await?;
        let quiet = Team::create(client, &root, top, "quiet").await?;
        // The quiet team has a thread of its own, so that it waits only for the cluster.
        let thread = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let steps = measure(client, arguments, (&busy, &quiet), thread.handle()).await;
        thread.shutdown_background();
        busy.withdraw(client).await?;
        quiet.withdraw(client).await?;
        steps
    })
    .await
}

async fn measure(
    client: &Client,
    arguments: &Teams,
    (busy, quiet): (&Team, &Team),
    thread: &Handle,
) -> Result<Vec<Step>> {
    files::put_many(
        "",
        &vec![client.clone(); SESSIONS],
        &busy.top,
        PER_DIRECTORY,
        SMALL_BYTES as u64,
    )
    .await?;
    let mut plan = vec![("nothing", None, 0)];
    for (what, load) in [
        ("list 1,000 files", Load::Listings),
        ("write 4 KiB", Load::SmallWrites),
        ("write 16 MiB", Load::LargeWrites),
        ("copy 1,000 files", Load::Copies),
    ] {
        let fits = |clients: &&usize| load != Load::LargeWrites || **clients <= LARGE_WRITERS_MAX;
        plan.extend(
            arguments
                .clients
                .iter()
                .filter(fits)
                .map(|clients| (what, Some(load), *clients)),
        );
    }
    plan.dedup();
    let (time, mut steps) = (Duration::from_secs(arguments.seconds), Vec::new());
    let term = async || anyhow::Ok(client.operator().status().await?.term);
    for (what, load, clients) in plan {
        let (before, stop, quiet, step) = (term().await?, CancellationToken::new(), quiet.clone(), steps.len());
        let working = stop.clone().drop_guard();
        let probing = thread.spawn(async move { quiet.probe(step, &stop).await });
        let per_second = match load {
            Some(load) => Some(Box::pin(busy.work(load, clients, time)).await?),
            None => tokio::time::timeout(time, std::future::pending()).await.ok(),
        };
        drop(working);
        let [stat_ms, write_ms] = probing
            .await??
            .map(|times| [0.5, 0.99].map(|part| percentile(&times, part)));
        steps.push(Step {
            what,
            clients,
            per_second,
            stat_ms,
            write_ms,
            elections: term().await? - before,
        });
    }
    Ok(steps)
}

/// Returns the steps as a table.
pub(crate) fn table(steps: &[Step]) -> String {
    Columns::of(steps)
        .words("busy team", |step| step.what)
        .numbers("clients", |step| step.clients)
        .numbers("per second", |step| {
            or_dash(step.per_second.map(|rate| format!("{rate:.0}")))
        })
        .rounded("other's stat, p50 ms", 1, |step| step.stat_ms[0])
        .rounded("p99", 1, |step| step.stat_ms[1])
        .rounded("other's write, p50 ms", 1, |step| step.write_ms[0])
        .rounded("p99", 1, |step| step.write_ms[1])
        .numbers("elections", |step| step.elections)
        .text()
}
