//! `gabion-chunkserver`: reads its settings, runs until it is told to stop.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use futures_util::FutureExt as _;
use gabion_protocol::config::{ConfigError, Override, describe_checked};
use gabion_protocol::{WireError, output, process, service};
use tokio_util::sync::CancellationToken;

use crate::config::{Config, SettingsError};
use crate::server::Server;
use crate::storage;

const AFTER_HELP: &str = "\
Examples:
  # Run the chunkserver in the foreground
  gabion-chunkserver --config /etc/gabion/chunkserver.toml
  # Check the configuration without starting the chunkserver
  gabion-chunkserver --config /etc/gabion/chunkserver.toml --check-config
  # Override one setting for this run
  gabion-chunkserver --config /etc/gabion/chunkserver.toml --set scrub_rate=16MiB
  # With the chunkserver stopped, replace a lost disk with an empty directory that is listed in `dirs`
  gabion-chunkserver --config /etc/gabion/chunkserver.toml --adopt-disk /disk2/gabion";

/// Run a Gabion chunkserver, which stores file data on this machine's disks
#[derive(Debug, Parser)]
#[command(name = "gabion-chunkserver", version, after_help = AFTER_HELP)]
struct Arguments {
    /// Configuration file (TOML). GABION_CHUNKSERVER_* environment variables override the file, and --set overrides
    /// both
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override one setting (can be repeated)
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = Override::from_flag)]
    set: Vec<Override>,
    /// Check the configuration and exit
    #[arg(long)]
    check_config: bool,
    /// Print the effective configuration and exit
    #[arg(long)]
    print_config: bool,
    /// Check whether the chunkserver that uses this configuration is ready (exit status 0 if it is, 1 if not)
    #[arg(long)]
    probe: bool,
    /// Initialise the empty directory DIR as a new disk and exit, even if one of this chunkserver's disks is missing.
    /// DIR must be listed in the `dirs` setting, and the chunkserver must be stopped. Use this only if the
    /// missing disk is permanently lost; if it is just not mounted, mount it instead
    #[arg(long, value_name = "DIR")]
    adopt_disk: Option<PathBuf>,
}

/// Returns the definition of the command line, from which man pages and completions are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let (Ok(code) | Err(code)) = run(&Arguments::parse());
    code
}

/// Does what `arguments` ask for. An error has been reported already, so it is just the exit code.
fn run(arguments: &Arguments) -> Result<ExitCode, ExitCode> {
    let config = Config::load(arguments.config.as_deref(), &arguments.set).map_err(settings_failed)?;
    if arguments.print_config {
        return Ok(print(&config));
    }
    if arguments.probe {
        return Ok(gabion_status::probe(&config.http_settings()));
    }
    let key = config.key().map_err(settings_failed)?;
    if arguments.check_config {
        config.http_settings().check().map_err(failed)?;
        let warnings = storage::inspect(&config.dirs, config.allow_shared_disks).map_err(failed)?;
        let warnings = warnings.into_iter().chain(config.loopback_warning());
        let mut lines: Vec<_> = warnings.map(|warning| format!("warning: {warning}")).collect();
        let server = format!("chunkserver {}", config.name);
        lines.push(describe_checked(&server, key.cluster, arguments.config.as_deref()));
        return Ok(end(&lines.join("\n"), 0));
    }
    process::init_logging();
    process::abort_on_panic();
    if let Some(dir) = &arguments.adopt_disk {
        storage::adopt(&config.dirs, key.cluster, dir).map_err(failed)?;
        return Ok(ExitCode::SUCCESS);
    }
    process::warn_of_slow_checksums();
    if let Some(warning) = config.loopback_warning() {
        tracing::warn!("{warning}");
    }
    let files = process::raise_file_limit();
    if let Ok(text) = toml::to_string(&config) {
        tracing::info!(files, config = %text.replace('\n', " "), "starting");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(process::byte_threads())
        .enable_all()
        .build()
        .inspect_err(|error| tracing::error!(%error, "cannot start the async runtime"))
        .or(Err(ExitCode::FAILURE))?;
    let result = runtime.block_on(Box::pin(async {
        let server = Server::open(&config, key).await?;
        let mut requested = Box::pin(process::stop_requested());
        // Signals are watched from here on: a supervisor that reads the next line may send one at once.
        let early = (&mut requested).now_or_never();
        tracing::info!(listen = %config.listen, "listening");
        service::notify_ready();
        let stop = CancellationToken::new();
        let asked = stop.clone();
        tokio::spawn(async move {
            let requested = match early {
                Some(requested) => requested,
                None => requested.await,
            };
            match requested {
                Ok(()) => tracing::info!("stopping"),
                Err(error) => tracing::error!(%error, "cannot install signal handlers; stopping"),
            }
            asked.cancel();
        });
        server.run(stop).await
    }));
    result.map_err(failed)?;
    tracing::info!("stopped");
    Ok(ExitCode::SUCCESS)
}

fn print(config: &Config) -> ExitCode {
    let printed = toml::to_string(config)
        .map_err(std::io::Error::other)
        .and_then(|text| output::data(&text));
    match printed {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => end(&format!("error[INTERNAL]: cannot print the configuration: {error}"), 1),
    }
}

/// Reports a configuration that cannot be used. The exit code is 6 for the key, 3 for a missing file, and 2 for wrong settings.
fn settings_failed(error: impl Into<SettingsError>) -> ExitCode {
    let error = error.into();
    let (name, code) = match error {
        SettingsError::Key(_) => ("WRONG_KEY", 6),
        SettingsError::Load(ConfigError::Read { .. }) => ("NOT_FOUND", 3),
        _ => ("INVALID_ARGUMENT", 2),
    };
    end(&format!("error[{name}]: {error}"), code)
}

fn failed(error: impl Into<WireError>) -> ExitCode {
    let error = error.into();
    end(&error.report(), process::exit_code(error.code))
}

/// Writes `text` to standard error and returns the exit code `code`.
fn end(text: &str, code: u8) -> ExitCode {
    output::note(text);
    ExitCode::from(code)
}
