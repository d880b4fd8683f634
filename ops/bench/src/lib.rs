//! `gabion-bench`: measures a running cluster, and compares it with the roofline of the machine it runs on.
//!
//! Every throughput figure is printed with its ratio to the roofline of the same run: the steps of both are interleaved
//! and compared within each round, so that a noisy machine disturbs both alike.
//!
//! | module | what it holds |
//! |---|---|
//! | [`roofline`] | the byte movement alone, without Gabion |
//! | [`data`] | write and read throughput of the cluster |
//! | [`small`] | small files, written and read |
//! | [`append`] | records at the end of one file |
//! | [`meta`] | names: create, stat, list, rename, delete |
//! | [`mount`] | a mounted directory, beside the client library |
//! | [`random`] | range reads at random places |
//! | [`s3`] | the S3 gateway beside the client library |
//! | [`tls`] | the same work with and without TLS |
//! | [`teams`] | what one team's heavy work does to another team |
//! | [`snapshots`] | what many snapshots cost other commands, and the time of a diff and a restore |
//! | [`fill`] | many files: memory, disk, restart of the masters |
//! | [`fleet`] | real masters with up to a thousand simulated chunkservers |
//! | [`heal`] | repair after the loss of a chunkserver, and what that costs clients |
//! | [`reclaim`] | reclaim of a removed tree of small files, and what that costs clients |
//! | [`beside`] | the load of these two, and what its clients measure |
//! | [`erasure`] | erasure-coded files, compared with replicated ones |
//! | [`local`] | a temporary cluster for one measurement |
//! | [`nodes`] | finding, killing and starting the processes of a cluster |
//! | [`faults`] | killing a chunkserver, and waiting for the cluster to recover |
//! | [`files`] | the directories and files that the benchmarks create in the cluster |
//! | [`wire`] | the connections of the roofline, with or without TLS |
//! | [`wait`] | polling with a time limit |
//! | [`rates`] | many clients at once, each operation timed |
//! | [`failover`] | stalls of a writer and a reader while processes are killed, stopped or cut off |
//! | [`goals`] | all measurements with an expected figure, in one table |
//! | [`machine`] | memory, page cache, `/proc` |
//! | [`report`] | medians, tables, JSON |

mod append;
mod beside;
mod data;
mod erasure;
mod failover;
mod faults;
mod files;
mod fill;
mod fleet;
mod goals;
mod heal;
mod local;
mod machine;
mod meta;
mod mount;
mod nodes;
mod random;
mod rates;
mod reclaim;
mod report;
mod roofline;
mod s3;
mod small;
mod snapshots;
mod teams;
mod tls;
mod wait;
mod wire;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use gabion_client::terminal::Format;
use gabion_client::{Client, Config};
use gabion_protocol::output::note;

use crate::failover::Fault;
use crate::report::{Output, throughput};

const AFTER_HELP: &str = "\
Examples:
  # Measure upload throughput with four concurrent streams
  gabion-bench write --size 1GiB --streams 4
  # Measure small files, and print the results as JSON
  gabion-bench small --count 20000 -o json
  # Kill the leader of a temporary cluster ten times
  gabion-bench --local 3x3 failover --kills 10
  # Check upload and download performance against the targets
  gabion-bench all --only write,read";

/// Benchmark a running Gabion cluster
///
/// Throughput is compared with a baseline, the roofline: the same data moved over this machine's disk and loopback
/// network without Gabion.
///
/// gabion-bench finds the cluster in the same way as gabion. Set GABION_MASTERS and GABION_KEY_FILE, or run eval
/// "$(gabion-local env)". Alternatively, use --local to benchmark a temporary cluster.
#[derive(Debug, Parser)]
#[command(name = "gabion-bench", version, after_help = AFTER_HELP)]
struct Arguments {
    #[command(subcommand)]
    what: Benchmark,
    /// Output format: table or json
    #[arg(
        short = 'o',
        long = "output",
        value_name = "FORMAT",
        default_value = "table",
        global = true
    )]
    format: Format,
    /// Use a temporary cluster in the current directory; 3x4 means three masters and four chunkservers
    #[arg(long, value_name = "3x3", global = true)]
    local: Option<local::Shape>,
    /// Turn TLS on in the temporary cluster of --local; write, read and random then compare with a baseline that uses TLS too
    #[arg(long, requires = "local", global = true)]
    tls: bool,
    /// The script that creates clusters and starts their nodes; outside a source checkout, gabion-local is used instead
    #[arg(long, default_value = nodes::DEFAULT_SCRIPT, global = true)]
    script: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Run the standard benchmarks, each on its own temporary cluster, and compare the results with their targets
    All(goals::All),
    /// Measure this machine's baseline throughput without Gabion. Writes pass through a chain of three TCP relays that
    /// use O_DIRECT and fdatasync; reads use sendfile
    Roofline(data::Sizes),
    /// Measure upload throughput (three replicas, synced) against the baseline
    #[command(after_help = "\
Examples:
  # Upload four files of 256 MiB concurrently
  gabion-bench write --size 256MiB --streams 4")]
    Write(data::Sizes),
    /// Measure download throughput (checksums verified) against the baseline
    #[command(after_help = "\
Examples:
  # Read from disk, on a temporary cluster
  gabion-bench --local 3x3 read --size 1GiB --cold")]
    Read(data::Sizes),
    /// Measure how many small files per second can be written (three replicas, synced) and read back
    #[command(after_help = "\
Examples:
  # Write and read 20,000 files of 16 KiB
  gabion-bench small --size 16KiB --count 20000")]
    Small(small::Small),
    /// Measure how many records per second concurrent writers can append to one file (three replicas, synced)
    Append(append::Append),
    /// Measure random reads from one file against a baseline of sendfile and loopback TCP
    Random(random::Random),
    /// Measure metadata operations per second: create, stat, list, rename and delete
    #[command(after_help = "\
Examples:
  # Run once with one client and once with 256
  gabion-bench meta --clients 1,256")]
    Meta(meta::Meta),
    /// Compare the speed of a FUSE mount and the client library on large files, small files and metadata operations
    Mount(mount::Mount),
    /// Compare the speed of the S3 gateway and the client library on large objects, small objects and listings
    S3(s3::S3),
    /// Measure how long reads and writes of 4 KiB files stall when the leader or a chunkserver is killed, paused
    /// or cut off from the network
    #[command(after_help = "\
Examples:
  # Pause a chunkserver nine times
  gabion-bench --local 3x3 failover --victim chunkserver --fault stop --kills 9")]
    Failover(failover::Failover),
    /// Create many files, then measure the masters' memory usage, disk usage and restart time
    Fill(fill::Fill),
    /// Kill a chunkserver, and measure the speed of the repair and its effect on clients (needs at least four
    /// chunkservers)
    #[command(after_help = "\
Examples:
  # Use a temporary cluster with four chunkservers
  gabion-bench --local 3x4 heal --size 1GiB")]
    Heal(heal::RepairArguments),
    /// Compare erasure-coded files with replicated ones: space, downloads with servers down, encoding and rebuilding
    #[command(after_help = "\
Examples:
  # Use a temporary cluster with seven chunkservers
  gabion-bench --local 3x7 erasure --size 1GiB")]
    Erasure(erasure::ErasureArguments),
    /// Delete a tree of small files, and measure how fast the space is reclaimed and how clients are affected
    Reclaim(reclaim::Reclaim),
    /// Compare uploads, downloads and small files with and without TLS. This switches the cluster's TLS mode back and
    /// forth, so it needs an operator key and a cluster whose mode is off
    #[command(after_help = "\
Examples:
  # Measure the cost of TLS on a temporary cluster
  gabion-bench --local 3x3 tls")]
    Tls(tls::Tls),
    /// Measure how long one team waits while another one loads or overloads the cluster. This issues two keys, so it needs a
    /// local cluster
    #[command(after_help = "\
Examples:
  # Measure fairness on a temporary cluster
  gabion-bench --local 3x3 teams")]
    Teams(teams::Teams),
    /// Measure metadata operations with and without 6,600 snapshots, and then a diff and a restore of a large tree
    #[command(after_help = "\
Examples:
  # Measure on a temporary cluster, with a million files in one directory
  gabion-bench --local 3x3 snapshots --per-directory 1000000")]
    Snapshots(snapshots::Snapshots),
    /// Measure three masters with up to 1,000 simulated chunkservers, on a temporary cluster in the current directory
    #[command(after_help = "\
Examples:
  # Run all scenarios with 1,000 chunkservers, and keep the loaded cluster for the next run
  gabion-bench fleet --saved fleet-cluster
  # Measure the loss of a rack in a smaller cluster
  gabion-bench fleet --servers 100 --chunks 100000 --only rack")]
    Fleet(fleet::Fleet),
}

/// Exit code of a measurement that a signal ended.
const INTERRUPTED: u8 = 130;

/// Returns the definition of the command line, from which man pages and completions are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    if let Some(ended) = fleet::crowd::run_if_child() {
        return ended.map_or_else(|error| failed(&error), |()| ExitCode::SUCCESS);
    }
    let mut arguments = Arguments::parse();
    arguments.script = nodes::find_script(arguments.script, &std::env::current_exe().unwrap_or_default());
    let threads = gabion_protocol::process::byte_threads();
    // With one thread, the simulated chunkservers would get too little CPU time beside busy masters.
    let least = 1 + usize::from(matches!(arguments.what, Benchmark::Fleet(_)));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads.max(least))
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => runtime.block_on(run(&arguments)),
        Err(error) => Err(error.into()),
    };
    ended.unwrap_or_else(|error| failed(&error))
}

/// Runs the measurement, here or on a cluster made for it, until it is done or a signal ends it. The values that are
/// dropped then undo the injected faults, and remove their files and clusters.
async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let work = async {
        match arguments.local {
            // With `all` and `fleet`, each measurement makes a cluster for itself.
            Some(shape) if !matches!(arguments.what, Benchmark::All(_) | Benchmark::Fleet(_)) => {
                let cuts = matches!(&arguments.what, Benchmark::Failover(faults) if faults.fault == Fault::Cut);
                let flags = [cuts.then_some("--hosts"), (!arguments.tls).then_some("--no-tls")];
                local::run(shape, &Vec::from_iter(flags.into_iter().flatten()), &arguments.script).await
            }
            Some(_) if arguments.tls => anyhow::bail!("--tls does not work with `all` or `fleet`"),
            _ => measure(arguments).await.map(|()| ExitCode::SUCCESS),
        }
    };
    tokio::select! {
        // Signals are watched before anything is created.
        biased;
        _ = gabion_protocol::process::stop_requested() => Ok(ExitCode::from(INTERRUPTED)),
        ended = work => ended,
    }
}

fn failed(error: &anyhow::Error) -> ExitCode {
    let known = error.downcast_ref::<gabion_client::Error>();
    match known {
        Some(known) => note(known.report()),
        None => note(format_args!("error: {error:#}")),
    }
    ExitCode::from(known.map_or(1, gabion_client::Error::exit_code))
}

async fn measure(arguments: &Arguments) -> Result<()> {
    let (output, script) = (Output(arguments.format), &arguments.script);
    let shape = arguments.local.unwrap_or_default();
    // Only the benchmarks that need a cluster await this.
    let client = connect();
    let text = match &arguments.what {
        Benchmark::All(all) => output.show(goals::table, &goals::run(all, shape, script).await),
        Benchmark::Roofline(sizes) => output.show(throughput, &data::roofline(sizes).await?),
        Benchmark::Write(sizes) => output.show(throughput, &data::write(&client.await?, sizes).await?),
        Benchmark::Read(sizes) => output.show(throughput, &data::read(&client.await?, sizes).await?),
        Benchmark::Small(small) => output.show(rates::table, &small::run(&client.await?, small).await?),
        Benchmark::Append(append) => output.show(rates::table, &append::run(&client.await?, append).await?),
        Benchmark::Meta(meta) => output.show(rates::table, &meta::run(&client.await?, meta).await?),
        Benchmark::Mount(sizes) => output.show(mount::table, &mount::run(&client.await?, sizes).await?),
        Benchmark::S3(objects) => output.show(s3::table, &s3::run(&client.await?, objects).await?),
        Benchmark::Random(random) => output.show(throughput, &random::run(&client.await?, random).await?),
        Benchmark::Failover(faults) => {
            output.show(failover::table, &failover::run(&client.await?, faults, script).await?)
        }
        Benchmark::Fill(files) => output.show(fill::table, &fill::run(&client.await?, files, script).await?),
        Benchmark::Heal(sizes) => output.show(heal::table, &heal::run(&client.await?, sizes, script).await?),
        Benchmark::Erasure(files) => output.show(erasure::table, &erasure::run(&client.await?, files, script).await?),
        Benchmark::Reclaim(tree) => output.show(reclaim::table, &reclaim::run(&client.await?, tree).await?),
        Benchmark::Tls(work) => output.show(throughput, &tls::run(&client.await?, work).await?),
        Benchmark::Teams(work) => output.show(teams::table, &teams::run(&client.await?, work).await?),
        Benchmark::Snapshots(work) => output.show(snapshots::table, &snapshots::run(&client.await?, work).await?),
        Benchmark::Fleet(options) => output.show(fleet::table, &Box::pin(fleet::run(options)).await?),
    };
    gabion_protocol::output::data(&text).map_err(|_| anyhow::anyhow!("cannot write the report"))
}

async fn connect() -> Result<Client> {
    Ok(Client::connect(Config::discover()?).await?)
}
