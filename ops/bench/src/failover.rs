//! Measures the longest stalls of a client that writes 4 KiB files in a loop, and of one that reads them, for each
//! process that is killed, stopped or cut off.
//!
//! The victim is the leading master, or each chunkserver in turn. *Killed*: it gets SIGKILL, and is started again
//! afterwards. *Stopped*: it gets SIGSTOP, so that its connections stay open but silent, and SIGCONT afterwards. *Cut
//! off*: it continues to run, but all packets from and to it are dropped without an error to either side.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use gabion_client::Client;
use gabion_client::terminal::Columns;
use gabion_protocol::output::note;
use rustix::process::{Pid, Signal, kill_process};

use crate::faults::healthy;
use crate::files::own_path;
use crate::nodes::Nodes;
use crate::s3::endpoint::Payload;
use crate::s3::target::{Operation, Target};
use crate::{machine, report, s3};

/// Which processes are hit, and how.
#[derive(Debug, Clone, Args)]
pub(crate) struct Failover {
    /// The directory of a cluster created by ops/cluster or gabion-local
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    pub(crate) cluster: PathBuf,
    /// Number of faults to inject
    #[arg(long, default_value_t = 20)]
    pub(crate) kills: usize,
    /// The kind of node to inject faults into
    #[arg(long, value_enum, default_value = "leader")]
    pub(crate) victim: Victim,
    /// The kind of fault to inject
    #[arg(long, value_enum, default_value = "kill")]
    pub(crate) fault: Fault,
    /// Write and read through an S3 gateway, without retrying failed requests
    #[arg(long)]
    s3: bool,
}

/// Time from a fault until the victim recovers: longer than any expected stall.
const WATCH: Duration = Duration::from_secs(3);
/// Number of files that the reader reads in turn.
const READ_FILES: u64 = 50;
const PUT: Operation = Operation::Put { is_signed: true };

/// The kind of node to inject faults into
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Victim {
    /// The current leader
    Leader,
    /// Each chunkserver in turn
    Chunkserver,
}

/// The kind of fault to inject
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Fault {
    /// Kill the process with SIGKILL
    Kill,
    /// Pause the process with SIGSTOP
    Stop,
    /// Drop all of the node's network packets. This requires root, and a cluster created with --local or `ops/cluster
    /// up --hosts`
    Cut,
}

/// A fault that was injected into a node. Dropping it lets the node recover, so that neither an error nor Ctrl-C leaves
/// it stopped or cut off.
#[derive(Debug)]
struct InjectedFault<'a> {
    node: &'a str,
    pid: Pid,
    fault: Fault,
    nodes: &'a Nodes,
    is_undone: bool,
}

impl<'a> InjectedFault<'a> {
    fn inject(fault: Fault, nodes: &'a Nodes, node: &'a str) -> Result<Self> {
        let injected = Self {
            node,
            pid: nodes.pid(node)?,
            fault,
            nodes,
            is_undone: false,
        };
        match fault {
            Fault::Kill => nodes.kill(node)?,
            Fault::Stop => kill_process(injected.pid, Signal::STOP).with_context(|| format!("cannot pause {node}"))?,
            Fault::Cut => nodes.run("cut", node)?,
        }
        Ok(injected)
    }

    fn recover(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.is_undone, true) {
            return Ok(());
        }
        match self.fault {
            Fault::Kill => self.nodes.run("start", self.node),
            Fault::Stop => kill_process(self.pid, Signal::CONT).with_context(|| format!("cannot resume {}", self.node)),
            Fault::Cut => self.nodes.run("join", self.node),
        }
    }
}

impl Drop for InjectedFault<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.recover() {
            note(format_args!(
                "warning: cannot undo the fault injected into {}: {error:#}",
                self.node
            ));
        }
    }
}

/// The stalls of both clients.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Stalls {
    /// The client that writes files, one after the other.
    pub(crate) writer: Loop,
    /// The client that reads files, one after the other.
    pub(crate) reader: Loop,
}

/// The stalls of one client.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Loop {
    /// For each fault, the longest time between two completed operations, seconds.
    pub(crate) seconds: Vec<f64>,
    /// Number of operations completed in the whole run.
    pub(crate) done: u64,
    /// Number of operations that failed; none is expected to.
    pub(crate) failed: u64,
}

/// The times at which operations were completed, and the number of those that failed.
type Finished = (Vec<Instant>, u64);

/// Writes and reads in loops, injects a fault `kills` times, and returns the stalls.
pub(crate) async fn run(client: &Client, arguments: &Failover, script: &Path) -> Result<Stalls> {
    machine::cluster_nodes(&arguments.cluster)?;
    let stop = Arc::new(AtomicBool::new(false));
    let top = own_path("failover")?;
    client.create_dir_all(&top).await?;
    let (_gateway, target) = if arguments.s3 {
        let (gateway, bucket) = s3::start_gateway(&top, "objects").await?;
        (Some(gateway), Target::S3(bucket))
    } else {
        (None, Target::Native(client.clone(), top.clone()))
    };
    let payload = Payload::new(vec![7; 4096].into(), true);
    for number in 0..READ_FILES {
        target.run(PUT, &format!("read-{number}"), payload.clone()).await?;
    }
    let start = |operation| tokio::spawn(repeat(target.clone(), operation, payload.clone(), Arc::clone(&stop)));
    let (writer, reader) = (start(PUT), start(Operation::Get));
    let nodes = Nodes::new(&arguments.cluster, script);
    let mut faults = Vec::new();
    for round in 0..arguments.kills {
        let node = victim(client, arguments, round).await?;
        let at = Instant::now();
        let mut injected = InjectedFault::inject(arguments.fault, &nodes, &node)?;
        tokio::time::sleep(WATCH).await;
        faults.push((at, Instant::now()));
        injected.recover()?;
        healthy(client).await?;
    }
    stop.store(true, Ordering::Relaxed);
    let stalls = |(finished, failed): Finished| {
        ensure!(!finished.is_empty(), "no operation succeeded, so nothing was measured");
        Ok(Loop {
            seconds: faults.iter().map(|fault| longest_gap(&finished, *fault)).collect(),
            done: finished.len() as u64,
            failed,
        })
    };
    let stalls = Stalls {
        writer: stalls(writer.await?)?,
        reader: stalls(reader.await?)?,
    };
    client.delete_all(&top).await?;
    Ok(stalls)
}

async fn victim(client: &Client, arguments: &Failover, round: usize) -> Result<String> {
    let status = client.operator().status().await?;
    match arguments.victim {
        Victim::Leader => Ok(format!("m{}", status.leader.context("the cluster has no leader")?)),
        Victim::Chunkserver => {
            let servers = &status.servers;
            ensure!(!servers.is_empty(), "no chunkserver is registered");
            Ok(servers[round % servers.len()].info.name.clone())
        }
    }
}

/// Writes or reads one file after the other until `stop` is set, and returns when each was done.
async fn repeat(target: Target, operation: Operation, payload: Payload, stop: Arc<AtomicBool>) -> Finished {
    let (mut finished, mut failed) = (Vec::new(), 0);
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let key = match operation {
            Operation::Get => format!("read-{}", number % READ_FILES),
            _ => format!("written-{number}"),
        };
        match target.run(operation, &key, payload.clone()).await {
            Ok(()) => finished.push(Instant::now()),
            Err(error) => {
                note(format_args!("{error:#}"));
                failed += 1;
            }
        }
    }
    (finished, failed)
}

/// Returns the longest time between two completed operations from the fault to the end of its watch, seconds.
fn longest_gap(finished: &[Instant], (from, to): (Instant, Instant)) -> f64 {
    let before = finished.iter().rev().find(|at| **at <= from).copied().unwrap_or(from);
    let within = finished.iter().copied().filter(|at| *at > from && *at <= to);
    let mut last = before;
    let mut longest = Duration::ZERO;
    for at in within.chain([to]) {
        longest = longest.max(at - last);
        last = at;
    }
    longest.as_secs_f64()
}

/// Returns the stalls as a table.
pub(crate) fn table(stalls: &Stalls) -> String {
    let column = |one: &Loop| {
        let seconds = [0.5, 0.9, 1.0].map(|share| format!("{:.3}", report::percentile(&one.seconds, share)));
        let counts = [one.seconds.len() as u64, one.done, one.failed].map(|count| count.to_string());
        [seconds, counts].concat()
    };
    let names = ["p50", "p90", "max", "faults", "files done", "files failed"];
    let (writer, reader) = (column(&stalls.writer), column(&stalls.reader));
    Columns::of(&Vec::from_iter(0..names.len()))
        .words("stall, seconds", |row| names[*row])
        .numbers("writer", |row| &writer[*row])
        .numbers("reader", |row| &reader[*row])
        .text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_the_longest_gap_around_its_kill() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let finished = [at(0), at(90), at(1000), at(1100), at(3000)];
        assert_eq!(longest_gap(&finished, (at(100), at(1200))), 0.91);
        assert_eq!(
            longest_gap(&finished, (at(1150), at(2000))),
            0.9,
            "a stall that goes on counts"
        );
    }
}
