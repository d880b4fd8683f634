//! The commands that only print: status, leader, logs, and the settings of a shell.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use gabion_client::terminal::Failure;
use gabion_protocol::output::note;
use gabion_protocol::setup::shell_word;
use gabion_protocol::{ErrorCode, output};

use crate::cluster::{Cluster, GATEWAY, Node, program};
use crate::control;

/// How long `leader` waits for an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes `failure` to standard error.
pub(crate) fn failure(failure: &Failure) {
    failure.report().into_iter().for_each(note);
}

fn print(line: &str) -> Result<(), Failure> {
    output::data(&format!("{line}\n")).map_err(Failure::stdout)
}

/// Becomes `command`, and returns only if that fails.
fn exec(command: &mut Command) -> Result<(), Failure> {
    let error = command.exec();
    Err(Failure::local("run", command.get_program().display(), &error))
}

/// Prints which nodes run, why the others do not, and then `gabion admin status`.
pub(crate) fn status(cluster: &Cluster) -> Result<(), Failure> {
    let events = std::fs::read_to_string(cluster.events()).unwrap_or_default();
    for node in cluster.nodes()? {
        match control::server_of(&node) {
            Some(pid) => print(&format!("{:4} runs, pid {pid}", node.name))?,
            None => {
                print(&format!("{:4} does not run", node.name))?;
                last_event(&events, &node.name)
                    .into_iter()
                    .for_each(|event| note(format!("     last event: {event}")));
            }
        }
    }
    exec(cluster.tool("gabion")?.args(["--wait", "3s", "admin", "status"]))
}

/// Returns the last of `events` that is about the node `name`, with the indented lines that belong to it.
fn last_event(events: &str, name: &str) -> Option<String> {
    let lines: Vec<_> = events.lines().collect();
    let first = lines.iter().rposition(|line| line.split(' ').next() == Some(name))?;
    let details = lines[first + 1..]
        .iter()
        .take_while(|line| line.starts_with(' '))
        .count();
    Some(lines[first..=first + details].join("\n   "))
}

/// Prints the name of the master that leads.
pub(crate) async fn leader(cluster: &Cluster) -> Result<(), Failure> {
    let status = cluster.connect(ELECTION_TIMEOUT).await?.operator().status().await?;
    let none = || {
        Failure::code(
            ErrorCode::NoLeader,
            "the cluster has no leader",
            format!("check which masters are running: {}", cluster.hint("status")),
        )
    };
    print(&format!("m{}", status.leader.ok_or_else(none)?))
}

/// Prints the log of `node`, and with `follow` what is added to it.
pub(crate) fn log(node: &Node<'_>, follow: bool) -> Result<(), Failure> {
    exec(
        Command::new("tail")
            .args(["-n", "+1"])
            .args(follow.then_some("-f"))
            .arg(node.log()),
    )
}

/// Prints the lines that point a shell's tools at the cluster. Those of S3 clients replace the user's own credentials, so they
/// come only `with_s3`.
pub(crate) fn environment(cluster: &Cluster, with_s3: bool) -> Result<(), Failure> {
    let mut programs = program("gabion")?;
    programs.pop();
    print(&format!(
        "export GABION_MASTERS={}\nexport GABION_KEY_FILE={}\nexport PATH={}:\"$PATH\"",
        shell_word(&cluster.masters()?.join(",")),
        shell_word(&cluster.key("operator").to_string_lossy()),
        shell_word(&programs.to_string_lossy()),
    ))?;
    if !with_s3 {
        return Ok(());
    }
    let none = |_| {
        Failure::code(
            ErrorCode::NotFound,
            format!("{cluster} has no S3 gateway"),
            format!("add one with: {}", cluster.hint("up --s3")),
        )
    };
    let endpoint = format!("http://{}", cluster.node(GATEWAY).map_err(none)?.setting("listen")?);
    exec(
        cluster
            .tool("gabion-s3")?
            .args(["keys", "show", "--env", "--endpoint", &endpoint]),
    )
}
