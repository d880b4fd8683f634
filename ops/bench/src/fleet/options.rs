//! The command line of the benchmark.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use gabion_protocol::config::Size;
use gabion_protocol::limits::{BATCH_ROWS_MAX, CHUNK_BYTES_MAX, CHUNK_BYTES_MIN};
use serde::{Deserialize, Serialize};

use crate::wait::Poll;

/// Longest wait for anything that must happen. It only ends a run that hangs.
pub(super) const DEADLINE: Duration = Duration::from_secs(600);
/// The wait for a state of the cluster.
pub(super) const POLL: Poll = Poll::new(Duration::from_millis(200), DEADLINE);
/// The smallest number of servers.
const FEW_SERVERS: usize = 10;

/// The scenario `files` compares with a cluster that is so many times smaller.
const SMALLER: u64 = 30;

/// What is measured, and on how large a cluster.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Fleet {
    #[command(flatten)]
    pub(super) shape: Shape,
    /// Run only these scenarios
    #[arg(long, value_enum, value_delimiter = ',', ignore_case = true)]
    only: Vec<Scenario>,
    /// Number of clients that are connected when the leader is killed
    #[arg(long, default_value_t = 10_000)]
    pub(super) clients: usize,
    /// Number of files that are written, and then located, to measure the cost of each operation
    #[arg(long, default_value_t = 50_000)]
    pub(super) operations: u64,
    /// How long the idle cluster is measured, in seconds, after a third as long for settling; rebalancing is measured for a fifth of this time
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// The longest time for which a repair is measured, in seconds
    #[arg(long, default_value_t = 300)]
    repair_seconds: u64,
    /// How fast the simulated chunkservers copy replicas
    #[arg(long, value_enum, default_value = "idle", ignore_case = true)]
    pub(super) profile: Profile,
    /// Save the loaded cluster in this directory, or reuse the one that is saved there
    #[arg(long, value_name = "DIR")]
    pub(super) saved: Option<PathBuf>,
    /// The directory that contains gabion-master and gabion-chunkserver [default: this program's directory, then PATH]
    #[arg(long, value_name = "DIR", env = "GABION_BIN")]
    programs: Option<PathBuf>,
}

/// What a loaded cluster consists of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args, Serialize, Deserialize)]
pub(super) struct Shape {
    /// Number of simulated chunkservers
    #[arg(long, default_value_t = 1000)]
    pub(super) servers: usize,
    /// Number of racks
    #[arg(long, default_value_t = 25)]
    pub(super) racks: usize,
    /// Number of chunks, each with three replicas. One large server holds a replica of three in ten of them
    #[arg(long, default_value_t = 10_000_000)]
    pub(super) chunks: u64,
    /// Number of additional small files, for the scenario `files`. A tenth of them have a chunk of their own, and the others are copies
    #[arg(long, default_value_t = 0)]
    #[serde(default)]
    pub(super) files: u64,
    /// One in this many chunks is erasure-coded with the scheme 4+2; 0 means none
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub(super) encode_one_in: u64,
    /// The size of each chunk
    #[arg(long, default_value = "64MiB")]
    pub(super) chunk_size: Size,
    /// Encrypt all connections with TLS
    #[arg(long)]
    pub(super) tls: bool,
}

/// A measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Scenario {
    /// Compare the requests of four simulated chunkservers with those of four real ones
    Calibration,
    /// The cluster idles while files are compacted and metrics are scraped
    Idle,
    /// Clients allocate chunks and locate files
    Allocate,
    /// The large chunkserver dies
    Server,
    /// A rack dies while clients write
    Rack,
    /// The leader is killed with many clients connected, and again during a repair
    Failover,
    /// An operator lists all disks, drains the large chunkserver, and adds empty ones
    Operator,
    /// Clients work among many files, a chunkserver dies, a master joins, and all masters restart (needs --files)
    Files,
}

impl std::fmt::Display for Scenario {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.pad(value.get_name()))
    }
}

/// How fast a simulated chunkserver copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Profile {
    /// No clients use the disks, and each disk copies 100 MB/s
    Idle,
    /// Clients use the disks, and each server copies at the throttle's lowest rate, 4 MiB/s
    Busy,
}

impl Fleet {
    /// Refuses a cluster on which the scenarios cannot run.
    pub(super) fn check(&self) -> Result<()> {
        let Shape { servers, racks, .. } = self.shape;
        // The large server is filled by avoiding nearly all others, and a request may avoid only so many.
        ensure!(
            (FEW_SERVERS..=BATCH_ROWS_MAX).contains(&servers),
            "--servers must be between {FEW_SERVERS} and {BATCH_ROWS_MAX}"
        );
        ensure!(
            (3..=servers).contains(&racks),
            "--racks must be between 3 and the number of servers"
        );
        ensure!(self.shape.chunks >= 1000, "--chunks must be at least 1000");
        ensure!(
            self.shape.files >= 3000 || (self.shape.files == 0 && !self.only.contains(&Scenario::Files)),
            "--files must be at least 3000"
        );
        let sizes = CHUNK_BYTES_MIN..=CHUNK_BYTES_MAX;
        ensure!(
            sizes.contains(&self.shape.chunk_size.0),
            "--chunk-size must be between 1MiB and 256MiB"
        );
        ensure!(
            self.shape.encode_one_in == 0 || self.shape.chunk_size.0.is_multiple_of(4 << 20),
            "--chunk-size must be a multiple of 4MiB, unless --encode-one-in is 0"
        );
        ensure!(
            self.operations > 0 && self.clients > 0,
            "--operations and --clients must be at least 1"
        );
        ensure!(
            self.seconds > 0 && self.repair_seconds > 0,
            "--seconds and --repair-seconds must be at least 1"
        );
        self.program("gabion-master").map(drop)
    }

    /// Returns the options of the cluster that `allocate` compares with. It has as many chunks on few servers. None of them
    /// are encoded, because that would take so few disks an hour.
    pub(super) fn with_few_servers(&self) -> Self {
        let mut few = self.clone();
        (few.shape.servers, few.shape.racks) = (FEW_SERVERS, self.shape.racks.min(FEW_SERVERS));
        few.shape.encode_one_in = 0;
        few
    }

    /// Returns the options of the cluster that `files` compares with.
    pub(super) fn with_few_files(&self) -> Self {
        let mut few = self.clone();
        few.shape.files /= SMALLER;
        few.shape.chunks = (few.shape.chunks / SMALLER).max(1000);
        few
    }

    pub(super) fn scenarios(&self) -> impl Iterator<Item = Scenario> {
        let all = Scenario::value_variants().iter().copied();
        all.filter(|scenario| self.only.is_empty() || self.only.contains(scenario))
            .filter(|scenario| *scenario != Scenario::Files || self.shape.files > 0)
    }

    pub(super) fn idle_time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    pub(super) fn repair_time(&self) -> Duration {
        Duration::from_secs(self.repair_seconds)
    }

    /// Returns the path of the server program `name`.
    pub(super) fn program(&self, name: &str) -> Result<PathBuf> {
        if let Some(dir) = &self.programs {
            let program = std::path::absolute(dir.join(name))?;
            ensure!(program.is_file(), "{} does not contain {name}", dir.display());
            return Ok(program);
        }
        let (own, path) = (std::env::current_exe()?, std::env::var_os("PATH").unwrap_or_default());
        let on_path = std::env::split_paths(&path).map(|dir| dir.join(name));
        let mut programs = std::iter::once(own.with_file_name(name)).chain(on_path);
        let found = programs.find(|program| program.is_file());
        found.with_context(|| format!("cannot find {name}; use --programs to name its directory"))
    }
}
