//! `--local MxC`: a temporary cluster for one measurement, made by `ops/cluster` or `gabion-local` and removed afterwards.
//!
//! The measurement itself runs in a child process, which gets the address of the new cluster by its environment, like
//! any other client.

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus};

use anyhow::{Context, Result, bail, ensure};
use gabion_protocol::output::note;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::ChildStdout;

use crate::nodes::Nodes;

/// The numbers of masters and chunkservers in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{masters}x{chunkservers}")]
pub(crate) struct Shape {
    masters: u8,
    chunkservers: u8,
}

impl Shape {
    /// Returns this shape, with more chunkservers if it has fewer than `count`.
    pub(crate) fn with_chunkservers_at_least(mut self, count: u8) -> Self {
        self.chunkservers = self.chunkservers.max(count);
        self
    }
}

impl Default for Shape {
    /// Returns the smallest cluster that survives the loss of any one process.
    fn default() -> Self {
        Self {
            masters: 3,
            chunkservers: 3,
        }
    }
}

impl std::str::FromStr for Shape {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let numbers = text
            .split_once('x')
            .and_then(|(masters, chunkservers)| Some((masters.parse().ok()?, chunkservers.parse().ok()?)));
        let Some((masters, chunkservers)) = numbers else {
            bail!("expected the number of masters and chunkservers, such as `3x3`, but got \"{text}\"");
        };
        Ok(Self { masters, chunkservers })
    }
}

/// Makes a cluster, runs the rest of the command line against it in a child process, and returns the child's exit code.
/// The `flags` are those of `ops/cluster up`. With `--hosts`, each node has an address of its own, so that its packets can be dropped.
pub(crate) async fn run(shape: Shape, flags: &[&str], script: &Path) -> Result<ExitCode> {
    let dir = std::env::current_dir()?.join(format!("gabion-bench-cluster-{}", std::process::id()));
    let nodes = Nodes::new(&dir, script);
    if flags.contains(&"--hosts") && nodes.is_gabion_local() {
        bail!(
            "gabion-local cannot cut nodes off from the network; run this benchmark in a source checkout, or pass the \
             path of ops/cluster with --script"
        );
    }
    let cluster = Local(nodes);
    cluster.up(shape, flags)?;
    // The output of `ops/cluster env` is quoted for a shell, so a shell must evaluate it.
    let mut command = Command::new("bash");
    command
        .args(["-c", "eval \"$1\"; shift; exec \"$@\"", "gabion-bench"])
        .arg(cluster.script(&["env"])?)
        .arg(std::env::current_exe()?)
        .args(without_local(std::env::args_os().skip(1)))
        .env("GABION_BENCH_CLUSTER", &dir);
    let ended = Measurement::start(command)?.end().await?;
    Ok(ExitCode::from(u8::try_from(ended.code().unwrap_or(1)).unwrap_or(1)))
}

/// A measurement in a process of its own. Dropping it asks the process to end, and waits until it has undone its changes.
#[derive(Debug)]
pub(crate) struct Measurement(tokio::process::Child);

impl Measurement {
    /// Starts `command` as a measurement.
    pub(crate) fn start(command: Command) -> Result<Self> {
        let started = tokio::process::Command::from(command).spawn();
        Ok(Self(started.context("cannot start the benchmark process")?))
    }

    fn output(&mut self) -> Result<&mut ChildStdout> {
        let output = self.0.stdout.as_mut();
        output.context("the output of the benchmark process was not captured")
    }

    /// Returns all that the process writes to its piped standard output.
    pub(crate) async fn said(&mut self) -> Result<String> {
        let mut said = String::new();
        self.output()?.read_to_string(&mut said).await?;
        Ok(said)
    }

    /// Returns the first line of its piped standard output, which stays open. What came together with the line is lost.
    pub(crate) async fn first_line(&mut self) -> Result<String> {
        let mut line = String::new();
        BufReader::new(self.output()?).read_line(&mut line).await?;
        Ok(line)
    }

    /// Waits until the process has ended, and returns its exit status.
    pub(crate) async fn end(mut self) -> Result<ExitStatus> {
        self.0.wait().await.context("cannot wait for the benchmark process")
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        let running = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some(pid) = running {
            // It may have received the same signal as this process, and have ended.
            let _ = kill_process(pid, Signal::TERM);
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
    }
}

/// A temporary cluster, which is stopped and removed when it is dropped.
struct Local(Nodes);

impl Local {
    fn script(&self, words: &[&str]) -> Result<String> {
        let (output, script) = (self.0.command(words).output(), self.0.script.display());
        let output = output.with_context(|| format!("cannot run {script} (use --script to specify its path)"))?;
        ensure!(
            output.status.success(),
            "{script} {} failed:\n{}",
            words.join(" "),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn up(&self, shape: Shape, flags: &[&str]) -> Result<()> {
        let (masters, chunkservers) = (shape.masters.to_string(), shape.chunkservers.to_string());
        let port = free_base_port()?.to_string();
        let mut words = vec!["up", "--masters", &masters, "--chunkservers", &chunkservers];
        words.extend(["--base-port", &port]);
        words.extend(flags);
        self.script(&words)?;
        Ok(())
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if let Err(error) = self.script(&["down"]) {
            note(format_args!(
                "warning: {error:#}; the temporary cluster was left in {}",
                self.0.dir.display()
            ));
            return;
        }
        // If the directory cannot be removed, there is nothing to do but leave it.
        let _ = std::fs::remove_dir_all(&self.0.dir);
    }
}

/// Returns a base port from which on all ports of a cluster are free at this time.
fn free_base_port() -> Result<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (20_000..60_000)
        .step_by(1000)
        .find(|base| (1..10).all(|n| is_free(base + n) && is_free(base + 100 + n) && is_free(base + 200 + n)))
        .context("cannot find free ports for the temporary cluster")
}

/// Returns the command line for the child: all of it except the options for the temporary cluster.
fn without_local(mut words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        match word.to_str() {
            Some("--local") => drop(words.next()),
            Some(text) if text.starts_with("--local=") || text == "--tls" => {}
            _ => kept.push(word),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_child_gets_all_but_local() {
        let words = ["--local", "3x3", "write", "--local=1x2", "--tls", "--size", "1MiB"];
        let kept = without_local(words.into_iter().map(OsString::from));
        assert_eq!(kept, ["write", "--size", "1MiB"]);
        let shape: Shape = "3x4".parse().unwrap();
        assert_eq!((shape.masters, shape.chunkservers), (3, 4));
        assert_eq!(shape.to_string(), "3x4");
        assert!("3".parse::<Shape>().is_err() && "3x".parse::<Shape>().is_err());
    }
}
