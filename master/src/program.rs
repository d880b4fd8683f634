//! `gabion-master`: one master of a Gabion cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use gabion_protocol::config::{Override, describe_checked};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::KeyFileError;
use gabion_protocol::{output, process, service};

use crate::cluster_command::{self, ClusterCommand};
use crate::config::{self, Config, SettingsError};
use crate::keys_command::{self, KeysCommand, KeysError};
use crate::raft::{REPLACED_HELP, says_replaced};
use crate::recovery::command::RestoreArguments;
use crate::state::rows::says_newer;
use crate::{check_directory, recovery, server};

/// Keeps the names of a Gabion cluster, together with the other masters.
#[derive(Debug, Parser)]
#[command(name = "gabion-master", version, args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: RunArguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a master (what happens without a subcommand too).
    Run(RunArguments),
    /// Make and issue keys.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Rebuild a cluster that has lost most of its masters, from a surviving master's directory or from a backup.
    Restore(RestoreArguments),
    /// Write the keys and settings for the machines of a cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
}

#[derive(Debug, clap::Args)]
struct RunArguments {
    /// The configuration file. Settings may also come from GABION_MASTER_KEY variables, and from --set.
    #[arg(long, env = config::FILE_VARIABLE)]
    config: Option<PathBuf>,
    /// Change a setting: KEY=VALUE, dots between tables, for example timing.lost=30s.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = Override::from_flag)]
    set: Vec<Override>,
    /// Check the configuration and the key, warn of settings that have no effect on the existing cluster, and end.
    #[arg(long)]
    check_config: bool,
    /// Print the effective configuration, and end.
    #[arg(long)]
    print_config: bool,
    /// Ask the running master with this configuration whether it is ready; exit 0 if so, else 1.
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
        Some(Command::Keys(command)) => keys(&command).map(|()| ExitCode::SUCCESS),
        Some(Command::Restore(restore)) => self::restore(&restore).map(|()| ExitCode::SUCCESS),
        Some(Command::Cluster(command)) => cluster(&command).map(|()| ExitCode::SUCCESS),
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

fn keys(command: &KeysCommand) -> anyhow::Result<()> {
    let done = keys_command::run(command).map_err(|error| {
        let code = match &error {
            KeysError::Id(_) => ErrorCode::InvalidArgument,
            KeysError::File(KeyFileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::AlreadyExists => {
                ErrorCode::Exists
            }
            KeysError::File(KeyFileError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                ErrorCode::NotFound
            }
            KeysError::File(_) => ErrorCode::WrongKey,
        };
        WireError::new(code, error.to_string())
    })?;
    output::note(done);
    Ok(())
}

fn cluster(command: &ClusterCommand) -> anyhow::Result<()> {
    output::note(cluster_command::run(command)?);
    Ok(())
}

fn restore(arguments: &RestoreArguments) -> anyhow::Result<()> {
    let config = load(arguments.config.as_deref(), &arguments.set)?;
    // RocksDB keeps every table file open.
    process::raise_file_limit();
    Ok(recovery::command::run(arguments, &config)?)
}

fn load(file: Option<&Path>, changes: &[Override]) -> Result<Config, WireError> {
    Config::load(file, changes).map_err(|error| {
        let code = match &error {
            SettingsError::Key(_) => ErrorCode::WrongKey,
            _ => ErrorCode::InvalidArgument,
        };
        WireError::new(code, error.to_string().trim_end())
            .help("see the example that gabion-local writes; --print-config shows all settings")
    })
}

fn run(arguments: &RunArguments) -> anyhow::Result<ExitCode> {
    let config = load(arguments.config.as_deref(), &arguments.set)?;
    if arguments.print_config {
        output::data(&toml::to_string(&config).context("cannot print the configuration")?)?;
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.probe {
        return Ok(gabion_status::probe(&config.http_settings()));
    }
    if arguments.check_config {
        config.http_settings().check()?;
        let key = config
            .root_key()
            .map_err(server::StartError::from)
            .map_err(|error| error.to_wire())?;
        for warning in check_directory::warnings(&config) {
            output::note(format_args!("warning: {warning}"));
        }
        let server = format!("master {}", config.id);
        output::note(describe_checked(&server, key.cluster, arguments.config.as_deref()));
        return Ok(ExitCode::SUCCESS);
    }
    process::init_logging();
    process::abort_on_panic();
    process::warn_of_slow_checksums();
    let files = process::raise_file_limit();
    tracing::info!(files, version = env!("CARGO_PKG_VERSION"), config = ?config, "starting");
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
    let running = server::start(config).await.map_err(|error| error.to_wire())?;
    tracing::info!(
        "master m{} ready, clients at {}, masters at {}",
        config.id,
        config.client_address(),
        config.raft_address()
    );
    service::notify_ready();
    tokio::select! {
        stopped = stop => {
            stopped.context("the watch for signals has ended")?.context("cannot watch for signals")?;
            tracing::info!("stopping");
            running.stop().await;
            tracing::info!("stopped");
            Ok(())
        }
        why = running.failed() => {
            let is_log_damaged = running.is_log_damaged();
            running.abort().await;
            let message = format!("master m{} cannot go on: {why}", config.id);
            let error = if process::is_disk_full_message(&why) {
                WireError::new(ErrorCode::NoSpace, message)
                    .help(format!("make room on the disk of {}, then start it again", config.dir.display()))
            } else if is_log_damaged {
                WireError::new(ErrorCode::Corrupt, message)
            } else if says_replaced(&why) {
                WireError::new(ErrorCode::StaleDirectory, message).help(REPLACED_HELP)
            } else if says_newer(&why) {
                WireError::new(ErrorCode::WrongVersion, message)
                    .help("start the release that the other masters run; its directory is as it was")
            } else {
                WireError::new(ErrorCode::Internal, message)
                    .help("if its disk is well, restart it; else replace it under a new id")
            };
            Err(error.into())
        }
    }
}
