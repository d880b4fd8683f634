//! Measures erasure coding against replicas on the same cluster: disk space, downloads with all servers and with some down, the
//! speed of encoding and rebuilding, what encoding costs clients, and the chunkservers' memory.
//!
//! The servers for the degraded downloads are in maintenance while they are down, so that repair does not heal the file meanwhile.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use walkdir::os::unix::MetadataExt as _;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use gabion_client::{Client, Config, CreateOptions, FsPath};
use gabion_protocol::config::Size;
use gabion_protocol::erasure::Scheme;
use walkdir::WalkDir;

use crate::beside::{self, Load, LoadArguments};
use crate::faults::{self, Victim, WORK, healthy};
use crate::nodes::Nodes;
use crate::report::{self, Row, mib};
use crate::{data, machine};

/// The phase with which the clients' latency during encoding is compared.
const IDLE: &str = "nothing is encoded";
/// The most that is encoded beside clients, because it is slow then. Its chunks occupy all servers.
const BESIDE_BYTES: u64 = 256 << 20;
/// The clients that read at the same time while two servers are down, and the ranges that each of them has in flight.
const READERS: u64 = 32;
const READS: u64 = 16;
/// Time between two looks at the chunkservers' memory.
const SAMPLE: Duration = Duration::from_millis(50);

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ErasureArguments {
    /// The directory of a cluster created by ops/cluster or gabion-local, with one chunkserver more than the scheme has shards
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    cluster: PathBuf,
    /// Size of each file
    #[arg(long, default_value = "1GiB")]
    size: Size,
    /// Numbers of data shards and parity shards
    #[arg(long, value_name = "K+M", default_value = "4+2")]
    scheme: Scheme,
    /// Number of rounds for each kind of download; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Number of times that a file is repaired, encoded and rebuilt, and that another is encoded beside clients; each takes about five minutes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    cycles: u8,
    #[command(flatten)]
    beside: LoadArguments,
}

/// The results of the measurement.
#[derive(Debug, serde::Serialize)]
pub(crate) struct ErasureResult {
    /// The disk space that an encoded file takes on the chunkservers, over its length.
    space_ratio: f64,
    /// The most by which a chunkserver's resident memory exceeded what it was after the first upload.
    extra_memory_bytes: u64,
    /// Downloads, then the speeds of repair, encoding and rebuilding.
    rows: Vec<Row>,
    clients: Vec<beside::Clients>,
}

/// One run of the measurement.
struct Run<'a> {
    client: &'a Client,
    arguments: &'a ErasureArguments,
    nodes: Nodes,
    scratch: data::Scratch,
    source: PathBuf,
    top: FsPath,
}

/// Stores files, measures, and removes them.
pub(crate) async fn run(client: &Client, arguments: &ErasureArguments, script: &Path) -> Result<ErasureResult> {
    let (size, scheme) = (arguments.size.0, arguments.scheme);
    ensure!(
        size >= 16 << 20 && size.is_multiple_of(1 << 20),
        "--size must be a multiple of 1 MiB, and at least 16 MiB"
    );
    let needed = scheme.shards() + 1;
    ensure!(
        client.operator().status().await?.servers.len() >= needed,
        "with the scheme {scheme}, this benchmark needs at least {needed} chunkservers; try --local 3x{needed}"
    );
    let scratch = data::Scratch::new(&arguments.cluster)?;
    let run = Run {
        client,
        arguments,
        nodes: Nodes::new(&arguments.cluster, script),
        source: scratch.make_source(size)?,
        scratch,
        top: crate::files::own_path("erasure")?,
    };
    let measured = Box::pin(run.measure()).await;
    client.delete_all(&run.top).await?;
    measured
}

impl Run<'_> {
    async fn measure(&self) -> Result<ErasureResult> {
        let empty = self.disk_bytes().await?;
        let (encoded, mut peak) = (self.upload("encoded").await?, 0);
        let measuring = async {
            let (speeds, stored) = self.cycles(&encoded).await?;
            let replicated = self.upload("replicated").await?;
            let mut rows = self.downloads(&replicated, &encoded).await?;
            rows.extend(speeds);
            anyhow::Ok((rows, stored, self.encode_beside_clients(&replicated).await?))
        };
        let (rows, stored, clients) = tokio::select! {
            measured = Box::pin(measuring) => measured?,
            error = self.watch_memory(&mut peak) => return Err(error),
        };
        Ok(ErasureResult {
            space_ratio: stored.saturating_sub(empty) as f64 / self.arguments.size.0 as f64,
            extra_memory_bytes: peak,
            rows,
            clients,
        })
    }

    /// Has the only file of the cluster repaired, encoded and rebuilt, and decodes it for each further cycle. Returns the three speeds,
    /// and the bytes on the chunkservers' disks while it was encoded for the first time.
    async fn cycles(&self, path: &FsPath) -> Result<([Row; 3], u64)> {
        let (operator, size) = (self.client.operator(), self.arguments.size.0);
        let (mut seconds, mut stored) = ([Vec::new(), Vec::new(), Vec::new()], 0);
        for cycle in 0..self.arguments.cycles {
            if cycle > 0 {
                operator.clear_erasure_policy(&directory_of(path)?).await?;
                operator.decode(path).await?;
                let is_decoded = async || Ok(operator.erasure_usage(path).await?.1.no_policy == size);
                WORK.until("the file is decoded", is_decoded).await?;
            }
            seconds[0].push(size as f64 / self.heal(path).await?);
            seconds[1].push(self.encode(path).await?);
            if cycle == 0 {
                stored = self.disk_bytes().await?;
            }
            seconds[2].push(size as f64 / self.heal(path).await?);
        }
        let [copying, encoding, rebuilding] = seconds;
        let base = Row::new("repair copies replicas", size, copying, None);
        let encoding = Row::new("encoding", size, encoding, Some(&base));
        let rebuilding = Row::new("rebuilding", size, rebuilding, Some(&base));
        Ok(([base, encoding, rebuilding], stored))
    }

    /// Returns the space that the directories of all chunkservers take.
    async fn disk_bytes(&self) -> Result<u64> {
        let servers = self.client.operator().status().await?.servers;
        let files = servers
            .iter()
            .flat_map(|server| WalkDir::new(self.nodes.dir.join(&server.info.name)));
        // A file may be deleted at any moment.
        Ok(files
            .filter_map(|file| Some(512 * file.ok()?.metadata().ok()?.blocks()))
            .sum())
    }

    /// Uploads the source into a directory of its own.
    async fn upload(&self, directory: &str) -> Result<FsPath> {
        let path = self.top.join(directory)?.join("file")?;
        data::upload(self.client, &self.source, &path, CreateOptions::default().parents(true)).await?;
        Ok(path)
    }

    /// Has the file `path` encoded, and returns how many seconds that took. It also waits until the replicas have been deleted.
    async fn encode(&self, path: &FsPath) -> Result<f64> {
        let (_, extents) = self.client.locate(path).await?;
        let (operator, began) = (self.client.operator(), Instant::now());
        operator
            .set_erasure_policy(&directory_of(path)?, Some(self.arguments.scheme), Duration::ZERO, false)
            .await?;
        WORK.until("the file is encoded", async || {
            let (_, usage) = operator.erasure_usage(path).await?;
            Ok(usage.queued + usage.recent + usage.too_few_servers == 0)
        })
        .await?;
        let seconds = began.elapsed().as_secs_f64();
        ensure!(
            operator.erasure_usage(path).await?.1.encoded > 0,
            "{path} was not encoded; see `gabion ec status`"
        );
        for extent in &extents {
            let is_dropped = async || Ok(operator.chunk(extent.chunk).await?.replicas.is_empty());
            WORK.until("the replicas are dropped", is_dropped).await?;
        }
        Ok(seconds)
    }

    /// Encodes further files while clients read `replicated` and write small files. This shortens the source.
    async fn encode_beside_clients(&self, replicated: &FsPath) -> Result<Vec<beside::Clients>> {
        let (arguments, top, mut paths) = (self.arguments, self.top.join("load")?, Vec::new());
        let source = std::fs::File::options().write(true).open(&self.source)?;
        source.set_len(BESIDE_BYTES.min(arguments.size.0))?;
        for cycle in 0..arguments.cycles {
            paths.push(self.upload(&format!("beside-{cycle}")).await?);
        }
        let mut load = Load::begin(self.client, &arguments.beside, &top, replicated, arguments.size.0).await?;
        load.wait().await;
        // The machine's speed drifts, so the two phases alternate.
        let alternating = async {
            for path in &paths {
                load.run_phase(IDLE).await;
                load.enter("a file is encoded");
                self.encode(path).await?;
            }
            anyhow::Ok(())
        };
        let alternated = alternating.await;
        let clients = load.end(IDLE).await?;
        alternated.map(|()| clients)
    }

    /// Downloads both files in turns, and then the encoded one with one and with two servers down.
    async fn downloads(&self, replicated: &FsPath, encoded: &FsPath) -> Result<Vec<Row>> {
        let (bytes, rounds) = (self.arguments.size.0, self.arguments.rounds);
        // The machine's speed drifts, so every download of the encoded file follows one of the replicated file.
        let in_turns = async |what: &str| {
            let (mut of_replicas, mut of_shards) = (Vec::new(), Vec::new());
            for _ in 0..rounds {
                of_replicas.push(self.download(replicated).await?);
                of_shards.push(self.download(encoded).await?);
            }
            let base = Row::new("download, replicated", bytes, of_replicas, None);
            anyhow::Ok((Row::new(what, bytes, of_shards, Some(&base)), base))
        };
        let (whole, base) = in_turns("download, encoded").await?;
        let mut rows = vec![base, whole.clone()];
        let victims = &Victim::fullest(self.client, &self.nodes, encoded, false).await?[..2];
        let names = ["download, one server down", "download, two servers down"];
        for (victim, what) in victims.iter().zip(names) {
            // This download meets the failure before the masters know of it, and must succeed anyway.
            let (reader, to) = (self.client.open(encoded).await?, self.scratch.path().join("copy"));
            victim.kill_in_maintenance().await?;
            data::download(&reader, &to).await?;
            std::fs::remove_file(to)?;
            victim.until_lost().await?;
            let (row, _) = in_turns(what).await?;
            let ratio = row.ratio.zip(whole.ratio).map(|(degraded, healthy)| degraded / healthy);
            rows.push(Row {
                ratio,
                spread: None,
                ..row
            });
        }
        self.read_from_many_clients(encoded).await?;
        for victim in victims {
            self.nodes.start(&victim.name).await??;
        }
        healthy(self.client).await?;
        try_join_all(victims.iter().map(Victim::end_maintenance)).await?;
        Ok(rows)
    }

    /// Reads ranges of the file from many clients at the same time, to drive the chunkservers' memory to its limit.
    async fn read_from_many_clients(&self, path: &FsPath) -> Result<()> {
        let (config, size) = (Config::discover()?, self.arguments.size.0);
        let read = async |number: u64| {
            let reader = Client::connect(config.clone()).await?.open(path).await?;
            let ranges = (0..READS).map(|read| {
                let offset = ((number * READS + read) * 7_654_321) % size;
                reader.read_at(offset, if read % 2 == 0 { 2 << 20 } else { 130 << 10 })
            });
            anyhow::Ok(try_join_all(ranges).await?.len())
        };
        try_join_all((0..READERS).map(read)).await.map(drop)
    }

    /// Returns how many seconds a download takes.
    async fn download(&self, path: &FsPath) -> Result<f64> {
        let (to, began) = (self.scratch.path().join("copy"), Instant::now());
        data::download(&self.client.open(path).await?, &to).await?;
        let seconds = began.elapsed().as_secs_f64();
        std::fs::remove_file(to)?;
        Ok(seconds)
    }

    /// Kills the server with most of the file, and returns how many of its bytes are replaced each second. The server is started
    /// afterwards.
    async fn heal(&self, path: &FsPath) -> Result<f64> {
        let Victim { name, bytes, .. } = Victim::fullest(self.client, &self.nodes, path, true).await?.remove(0);
        let (_, stored) = self.client.locate_stored(path).await?;
        let replicas = stored.iter().map(|stored| stored.extent.replicas.len()).max();
        self.nodes.kill(&name)?;
        let began = faults::repair_begun(self.client).await?;
        faults::repair_ended(self.client).await?;
        let rate = bytes as f64 / began.elapsed().as_secs_f64();
        self.nodes.start(&name).await??;
        healthy(self.client).await?;
        faults::without_surplus(self.client, path, replicas.unwrap_or(0)).await?;
        Ok(rate)
    }

    /// Keeps `peak` at the most by which a chunkserver's resident memory has grown. Returns only if it cannot begin.
    async fn watch_memory(&self, peak: &mut u64) -> anyhow::Error {
        let names: Vec<String> = match self.client.operator().status().await {
            Ok(status) => status.servers.into_iter().map(|server| server.info.name).collect(),
            Err(error) => return error.into(),
        };
        // A server that has been killed has no memory to count.
        let resident = |name: &String| {
            let pid = machine::node_pid(&self.nodes.dir, name).ok()?;
            Some(machine::usage(pid).ok()?.resident_bytes)
        };
        let before: Vec<_> = names.iter().map(resident).collect();
        loop {
            for (name, before) in names.iter().zip(&before) {
                *peak = resident(name)
                    .zip(*before)
                    .map_or(0, |(now, before)| now.saturating_sub(before))
                    .max(*peak);
            }
            tokio::time::sleep(SAMPLE).await;
        }
    }
}

fn directory_of(file: &FsPath) -> Result<FsPath> {
    Ok(file.parent_and_name().context("the file has no directory")?.0)
}

/// Returns the results as a table.
pub(crate) fn table(result: &ErasureResult) -> String {
    format!(
        "{}\ndisk space: {:.3} times the data\nextra memory of a chunkserver: at most {:.0} MiB\n\n{}",
        report::throughput(&result.rows),
        result.space_ratio,
        mib(result.extra_memory_bytes),
        beside::table(&result.clients)
    )
}
