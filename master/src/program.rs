//! `gabion-master`: one master of a Gabion cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use gabion_protocol::config::{Override, describe_checked};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::{output, process, service};

use crate::cluster_command::{self, ClusterCommand};
use crate::config::{self, Config};
use crate::keys_command::{self, KeysCommand};
use crate::recovery::command::RestoreArguments;
use crate::{check_directory, recovery, server};

const EXAMPLES: &str = "\
Without a subcommand, this runs a master. Use `gabion-master COMMAND --help` for more examples.

Examples:
  gabion-master --config /etc/gabion/master.toml
  gabion-master --config /etc/gabion/master.toml --check-config
  gabion-master keys new --out root.key";

const RUN_EXAMPLES: &str = "\
Settings are read from the configuration file, then from environment variables such as GABION_MASTER_TIMING__LOST,
then from --set. If a setting appears more than once, the last value is used.

Examples:
  gabion-master run --config /etc/gabion/master.toml
  gabion-master run --config /etc/gabion/master.toml --set timing.lost=30s
  gabion-master run --config /etc/gabion/master.toml --print-config";

const KEYS_EXAMPLES: &str = "\
These commands work on local files, so no master needs to be running.

Examples:
  gabion-master keys new --out root.key
  gabion-master keys issue --root root.key --role client --id ann --out ann.key";

const CLUSTER_EXAMPLES: &str = "\
These commands only write local files. To install those files on the machines, run the generated deploy.sh.

Examples:
  gabion-master cluster new --out cluster --masters node1,node2,node3 --chunkservers node1,node2,node3
  gabion-master cluster add --dir cluster --chunkservers node4";

/// Run a Gabion master. The masters store the cluster's metadata and replicate it with Raft.
#[derive(Debug, Parser)]
#[command(name = "gabion-master", version, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: RunArguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a master (the default if you give no subcommand).
    #[command(after_help = RUN_EXAMPLES)]
    Run(RunArguments),
    /// Create or replace a cluster's root key, or issue keys for clients, operators and chunkservers.
    #[command(subcommand, after_help = KEYS_EXAMPLES)]
    Keys(KeysCommand),
    /// Restore a cluster that has lost a majority of its masters, from a surviving master or from a backup.
    Restore(RestoreArguments),
    /// Generate the keys and configuration files for the machines of a cluster.
    #[command(subcommand, after_help = CLUSTER_EXAMPLES)]
    Cluster(ClusterCommand),
}

#[derive(Debug, clap::Args)]
struct RunArguments {
    /// The configuration file. Environment variables that start with GABION_MASTER_ override the file, and --set
    /// overrides both.
    #[arg(long, env = config::FILE_VARIABLE)]
    config: Option<PathBuf>,
    /// Override a setting, for example timing.lost=30s. You can repeat this option.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = Override::from_flag)]
    set: Vec<Override>,
    /// Check the configuration and the key file, then exit. If the cluster already exists, also warn about any setting
    /// in the configuration that has no effect on it.
    #[arg(long)]
    check_config: bool,
    /// Print the effective configuration, then exit.
    #[arg(long)]
    print_config: bool,
    /// Check whether the master that runs with this configuration is ready. Exits with 0 if it is, and 1 if not.
    #[arg(long)]
    probe: bool,
}

/// Returns the definition of the command line, from which man pages and completions are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let done = match arguments.command {
        Some(Command::Keys(command)) => report(keys_command::run(&command)),
        Some(Command::Restore(restore)) => self::restore(&restore).map(|()| ExitCode::SUCCESS),
        Some(Command::Cluster(command)) => report(cluster_command::run(&command)),
        Some(Command::Run(run)) => self::run(&run),
        None => run(&arguments.run),
    };
    match done {
        Ok(code) => code,
        Err(error) => {
            let told = error.downcast_ref::<WireError>().cloned();
            let told = told.unwrap_or_else(|| WireError::new(ErrorCode::Internal, format!("{error:#}")));
            output::note(told.report());
            ExitCode::from(process::exit_code(told.code))
        }
    }
}

/// Prints what a subcommand has done.
fn report(done: Result<String, WireError>) -> anyhow::Result<ExitCode> {
    output::note(done?);
    Ok(ExitCode::SUCCESS)
}

fn restore(arguments: &RestoreArguments) -> anyhow::Result<()> {
    let config = Config::load(arguments.config.as_deref(), &arguments.set)?;
    // RocksDB keeps every table file open.
    process::raise_file_limit();
    Ok(recovery::command::run(arguments, &config)?)
}

fn run(arguments: &RunArguments) -> anyhow::Result<ExitCode> {
    let config = Config::load(arguments.config.as_deref(), &arguments.set)?;
    if arguments.print_config {
        output::data(&toml::to_string(&config).context("cannot print the configuration")?)?;
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.probe {
        return Ok(gabion_status::probe(&config.http_settings()));
    }
    if arguments.check_config {
        config.http_settings().check()?;
        let keyring = server::open_keyring(&config)?;
        for warning in check_directory::warnings(&config, &keyring) {
            output::note(format_args!("warning: {warning}"));
        }
        let server = format!("master {}", config.id);
        output::note(describe_checked(
            &server,
            keyring.cluster(),
            arguments.config.as_deref(),
        ));
        return Ok(ExitCode::SUCCESS);
    }
    process::init_logging();
    process::abort_on_panic();
    process::warn_of_slow_checksums();
    let files = process::raise_file_limit();
    let text = toml::to_string(&config).unwrap_or_default().replace('\n', " ");
    tracing::info!(files, version = env!("CARGO_PKG_VERSION"), config = %text, "starting");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("clients")
        .enable_all()
        .build()
        .context("cannot start threads")?;
    let served = runtime.block_on(serve(&config));
    // Tasks that still run have had their time to end.
    runtime.shutdown_background();
    served.map(|()| ExitCode::SUCCESS)
}

async fn serve(config: &Config) -> anyhow::Result<()> {
    // Signals are watched before the start, so that one that comes while the master starts stops it in order, too.
    let stop = tokio::spawn(process::stop_requested());
    let running = server::start(config).await?;
    tracing::info!(
        "master m{} ready, client address {}, raft address {}",
        config.id,
        config.client_address(),
        config.raft_address()
    );
    service::notify_ready();
    tokio::select! {
        stopped = stop => {
            stopped.context("the signal handler has stopped")?.context("cannot install the signal handlers")?;
            tracing::info!("stopping");
            running.stop().await;
            tracing::info!("stopped");
            Ok(())
        }
        error = running.failed() => {
            running.abort().await;
            Err(error.into())
        }
    }
}
