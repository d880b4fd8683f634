//! Thousands of clients of the real library. Each has a connection to every master, and one process may not open that many
//! sockets, so they run in child processes.
//!
//! A child reads its [`Assignment`] from a line of its input, and prints how many clients have connected. After the next line,
//! each client sends one request, and the child prints how many were answered. It exits when its input ends.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use futures_util::future::{join_all, try_join_all};
use gabion_client::{Client, Config};
use gabion_protocol::FsPath;
use gabion_protocol::keys::{Identity, Role, RootKey};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::masters::{Masters, ROOT_KEY};
use super::options::DEADLINE;

/// The environment variable that makes the benchmark run as a child.
const CHILD_VARIABLE: &str = "GABION_BENCH_CROWD";
/// Most clients in one child.
const CLIENTS_PER_CHILD: usize = 5000;

/// The clients that a child is to run.
#[derive(Debug, Serialize, Deserialize)]
struct Assignment {
    masters: Vec<String>,
    root_key: PathBuf,
    clients: usize,
}

/// A child process, which is killed when this is dropped.
#[derive(Debug)]
struct Group {
    _child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Group {
    fn start() -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.env(CHILD_VARIABLE, "1").kill_on_drop(true);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.context("a process of clients has no pipes")?;
        Ok(Self {
            _child: child,
            input,
            output: BufReader::new(output).lines(),
        })
    }

    /// Sends `line`, and returns the number that the child prints.
    async fn ask(&mut self, line: &str) -> Result<usize> {
        self.input.write_all(format!("{line}\n").as_bytes()).await?;
        let answer = self.output.next_line().await?;
        Ok(answer.context("a process of clients has exited")?.parse()?)
    }
}

/// Connected clients.
#[derive(Debug)]
pub(super) struct Crowd {
    groups: Vec<Group>,
    /// The number of clients that the leader has accepted.
    pub(super) connected: usize,
}

impl Crowd {
    /// Connects so many `clients` to `masters`, one after another.
    pub(super) async fn connect(masters: &Masters, clients: usize) -> Result<Self> {
        let (mut groups, mut connected) = (Vec::new(), 0);
        for first in (0..clients).step_by(CLIENTS_PER_CHILD) {
            let assignment = Assignment {
                masters: masters.addresses(),
                root_key: masters.dir.join(ROOT_KEY),
                clients: CLIENTS_PER_CHILD.min(clients - first),
            };
            let mut group = Group::start()?;
            connected += group.ask(&serde_json::to_string(&assignment)?).await?;
            groups.push(group);
        }
        Ok(Self { groups, connected })
    }

    /// Has all clients send a request at once, and returns how many were answered.
    pub(super) async fn ask(&mut self) -> Result<usize> {
        let served = try_join_all(self.groups.iter_mut().map(|group| group.ask("")));
        Ok(served.await?.into_iter().sum())
    }
}

/// Runs clients if this process was started as a child, and returns `None` otherwise.
pub(crate) fn run_if_child() -> Option<Result<()>> {
    std::env::var_os(CHILD_VARIABLE).map(|_| run_child())
}

fn run_child() -> Result<()> {
    gabion_protocol::process::raise_file_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_clients())
}

async fn run_clients() -> Result<()> {
    let print = |count: usize| gabion_protocol::output::data(&format!("{count}\n")).ok();
    let mut input = BufReader::new(tokio::io::stdin()).lines();
    let line = input.next_line().await?.context("the assignment is missing")?;
    let assignment: Assignment = serde_json::from_str(&line)?;
    let (role, id) = (Role::Client, "bench".to_owned());
    let key = RootKey::load(&assignment.root_key)?.issue(&Identity { role, id });
    let mut config = Config::new(assignment.masters, key);
    config.wait = DEADLINE / 10;
    let mut clients = Vec::new();
    // If the leader refuses a client, it would refuse all later ones too.
    while clients.len() < assignment.clients
        && let Ok(client) = Client::connect(config.clone()).await
    {
        clients.push(client);
    }
    print(clients.len());
    while input.next_line().await?.is_some() {
        let ask = |client: Client| tokio::spawn(async move { client.stat(&FsPath::root()).await.is_ok() });
        let answers = join_all(clients.iter().cloned().map(ask)).await;
        print(answers.iter().filter(|answer| matches!(answer, Ok(true))).count());
    }
    Ok(())
}
