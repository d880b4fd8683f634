//! `gabion-local`: a whole cluster on one machine, as real processes with one directory and a readable file of settings each.
//!
//! There is no central daemon. Each node has a small supervising process of its own, as in runit, and all state is in the
//! cluster's directory. So every command works from any terminal, whether the cluster runs in the foreground or not.
//!
//! | module | what it does |
//! |---|---|
//! | [`args`] | the command line |
//! | [`cluster`] | the directory of a cluster, and its nodes |
//! | [`create`] | writes keys and settings |
//! | [`control`] | finds, starts and stops the processes of a node |
//! | [`supervisor`] | runs one node, and starts it again when it dies |
//! | [`up`] | starts all nodes, and waits until they serve |
//! | [`show`] | status, leader, logs, and the settings of a shell |

mod args;
mod cluster;
mod control;
mod create;
mod show;
mod supervisor;
mod up;

use std::process::ExitCode;

use clap::Parser as _;
use gabion_client::terminal::Failure;
use gabion_protocol::output::note;

use args::{Arguments, Verb};
use cluster::Cluster;
use control::Stop;

/// Returns the definition of the command line, from which man pages and completions are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if matches!(arguments.verb, Some(Verb::Supervise(_))) {
        supervisor::close_inherited_descriptors();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = runtime
        .map_err(|error| Failure::local("start", "the async runtime", &error))
        .and_then(|runtime| runtime.block_on(Box::pin(run(arguments))));
    ExitCode::from(ended.err().map_or(0, Failure::print))
}

async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments {
        dir,
        no_restart,
        shape,
        verb,
    } = arguments;
    let cluster = Cluster::at(dir)?;
    let restarts = !no_restart;
    match verb {
        None => up::in_foreground(&cluster, &shape, restarts).await,
        Some(Verb::Up) => up::in_background(&cluster, &shape, restarts).await,
        Some(Verb::Down) => up::down(&cluster).await,
        Some(Verb::Create) => create::ensure(&cluster, &shape),
        Some(Verb::Remove { apply }) => remove(&cluster, apply).await,
        Some(Verb::Status) => show::status(&cluster),
        Some(Verb::Leader) => show::leader(&cluster).await,
        Some(Verb::Env) => show::environment(&cluster, shape.s3),
        Some(Verb::Logs { node, follow }) => show::log(&cluster.node(&node.name)?, follow),
        Some(Verb::Start(node)) => start(&cluster, &node.name, restarts).await,
        Some(Verb::Stop(node)) => stop(&cluster, &node.name, Stop::Gracefully).await,
        Some(Verb::Kill(node)) => stop(&cluster, &node.name, Stop::AtOnce).await,
        Some(Verb::Supervise(node)) => supervisor::run(&cluster.node(&node.name)?, restarts).await,
    }
}

async fn start(cluster: &Cluster, name: &str, restarts: bool) -> Result<(), Failure> {
    let node = cluster.node(name)?;
    if let Some(pid) = control::server_of(&node) {
        note(format!("{name} is already running (pid {pid})"));
    }
    control::start(&node, restarts).await.map(drop)
}

async fn stop(cluster: &Cluster, name: &str, how: Stop) -> Result<(), Failure> {
    let node = cluster.node(name)?;
    if control::server_of(&node).is_none() {
        note(format!("{name} is not running"));
    }
    control::stop(&node, how).await
}

async fn remove(cluster: &Cluster, apply: bool) -> Result<(), Failure> {
    let nodes = cluster.nodes()?;
    if apply {
        control::stop_all(&nodes, Stop::AtOnce).await?;
        cluster.remove()?;
        note(format!("removed {cluster}"));
    } else {
        note(format!(
            "this would stop {cluster} and permanently delete all its files; to do so, run: {}",
            cluster.hint("remove --apply")
        ));
    }
    Ok(())
}
