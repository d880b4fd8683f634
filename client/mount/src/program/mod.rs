//! The program `gabion-mount`. It parses its arguments, handles signals, and leaves the rest to the library.

mod args;
mod background;
mod helper;
mod log;
mod own_files;

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use futures_util::{Stream, StreamExt as _, stream};
use gabion_client::ErrorCode;
use gabion_client::terminal::{Failure, text};
use gabion_protocol::output::note;
use gabion_protocol::{process, service};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use crate::lifecycle::keeper::{self, Keeper};
use crate::lifecycle::mount_table::{check, device_number, remount, unmount};
use crate::lifecycle::serve::{Connected, Stop};
use crate::lifecycle::watcher;
use args::Arguments;
use log::Log;
use own_files::OwnFiles;

/// The systemd unit sets this variable to say that `SIGINT` announces a restart.
const RESTART_ON_SIGINT: &str = "GABION_MOUNT_RESTART_ON_SIGINT";

/// Does what the arguments of this process ask for, and returns the exit code of the process.
pub fn main() -> ExitCode {
    if let Some(process) = watcher::watched() {
        return watcher::run(&process).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let words: Vec<OsString> = std::env::args_os().collect();
    let is_helper = helper::is_called(&words);
    let ended = match is_helper {
        true => helper::translate(&words).and_then(|words| words.map_or(Ok(0), |words| run(&words))),
        false => run(&words),
    };
    let code = ended.unwrap_or_else(Failure::print);
    ExitCode::from(if is_helper && code != 0 { helper::FAILED } else { code })
}

/// Returns the description of the command line, from which its manual page is generated.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

fn run(words: &[OsString]) -> Result<u8, Failure> {
    let arguments = Arguments::parse_from(words);
    if arguments.unmount {
        unmount(arguments.mountpoint(), arguments.lazy, arguments.local_wait()).map(|()| 0)
    } else if arguments.remount {
        remount(arguments.mountpoint(), arguments.read_only, &arguments.flags).map(|()| 0)
    } else if let Some(socket) = &arguments.stand_by {
        stand_by(socket, &arguments).map(|()| 0)
    } else if arguments.foreground || background::is_child() {
        process::abort_on_panic();
        process::raise_file_limit();
        match &arguments.keep {
            Some(socket) => keep(socket, &arguments).map(|()| 0),
            None => serve(&arguments).map(|()| 0),
        }
    } else {
        background::start(&words[1..])
    }
}

/// Mounts, and returns when the mount has ended.
fn serve(arguments: &Arguments) -> Result<(), Failure> {
    // A wrong mount point is reported even if no cluster is configured. A mount that waits for its successor would not answer.
    if arguments.keeper.is_none() {
        check(arguments.mountpoint())?;
    }
    for file in arguments.keeper.iter().chain(&arguments.log) {
        OwnFiles::new(arguments.mountpoint()).check_outside(file)?;
    }
    let options = arguments.options()?;
    let (log, directory) = (log::open(arguments, arguments.mountpoint())?, options.directory.clone());
    // A signal kills the process while it waits for the cluster. Once it mounts, that would leave a dead mount behind.
    let connected = Connected::new(options, arguments.keeper.as_deref())?;
    let stops = signals(&connected.runtime).map_err(|error| Failure::local("listen for", "signals", &error))?;
    let verb = if connected.is_successor() { "resumed" } else { "mounted" };
    let runtime = connected.runtime.handle().clone();
    let mount = connected.mount()?;
    if !arguments.quiet {
        let (directory, shown) = (text::printable(directory.as_str()), mount.path().display());
        let how = if mount.is_read_only() { ", read-only" } else { "" };
        let logging = log.as_ref().map(|log| format!("; the log is {}", log.path.display()));
        note(format_args!(
            "{verb} {directory} at {shown}{how}{}",
            logging.unwrap_or_default()
        ));
        if mount.hides_files() {
            note(format_args!(
                "warning: the local directory {shown} is not empty; its files are hidden until you unmount"
            ));
        }
    }
    announce_start(log, &runtime)?;
    runtime.spawn(watcher::provide(mount.switch.clone(), mount.keeper_link()));
    mount.serve(stops)
}

/// Runs a keeper until a signal ends it.
fn keep(socket: &Path, arguments: &Arguments) -> Result<(), Failure> {
    let (log, shown) = (log::open(arguments, socket)?, socket.display());
    let cannot = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => Failure::code(
            ErrorCode::Exists,
            format!("cannot run a keeper at {shown}: another keeper or a file is there"),
            "one keeper is enough for all mounts of a user; pass its socket to them with --keeper",
        ),
        _ => Failure::local("run a keeper at", &shown, &error),
    };
    let runtime = Builder::new_current_thread().enable_all().build().map_err(cannot)?;
    let mut stops = signals(&runtime).map_err(cannot)?;
    let keeper = Keeper::listen(socket, arguments.local_wait()).map_err(cannot)?;
    if !arguments.quiet {
        note(format_args!("keeping mounts at {shown}"));
    }
    announce_start(log, runtime.handle())?;
    let running = runtime.spawn_blocking(move || keeper.run());
    let ended = runtime.block_on(async {
        tokio::select! {
            Ok(Err(error)) = running => Err(cannot(error)),
            // A signal that is meant to restart all mounts must not end their keeper.
            _ = stops.by_ref().any(|stop| std::future::ready(stop == Stop::Unmount)) => Ok(()),
        }
    });
    runtime.shutdown_background();
    ended
}

/// Holds a mount without serving it. The CSI driver runs this for a volume that it cannot resume yet.
fn stand_by(socket: &Path, arguments: &Arguments) -> Result<(), Failure> {
    let Some(mount) = device_number(arguments.mountpoint()) else {
        return Ok(());
    };
    let shown = arguments.mountpoint().display();
    let announce = || note(format_args!("holding {shown} until a process resumes it"));
    keeper::stand_by(socket, mount, arguments.local_wait(), announce)
        .map_err(|error| Failure::local("hold the mount at", &shown, &error))
}

/// Begins to log, and tells the parent or the service manager that this process is ready.
fn announce_start(log: Option<Log>, runtime: &Handle) -> Result<(), Failure> {
    background::detach(log.map(|log| log.file)).map_err(|error| Failure::local("leave", "the terminal", &error))?;
    process::init_logging();
    // A task feeds the watchdog.
    let _entered = runtime.enter();
    service::notify_ready();
    Ok(())
}

/// Catches `SIGTERM`, `SIGINT` and `SIGUSR1` from now on, and returns them as requests to stop.
fn signals(runtime: &Runtime) -> io::Result<impl Stream<Item = Stop> + Unpin + use<>> {
    let _entered = runtime.enter();
    let on = |kind, stop| {
        let mut signal = signal(kind)?;
        io::Result::Ok(stream::poll_fn(move |context| {
            signal.poll_recv(context).map(|received| received.map(|()| stop))
        }))
    };
    let on_interrupt = std::env::var_os(RESTART_ON_SIGINT).map_or(Stop::Unmount, |_| Stop::Restart);
    Ok(stream::select_all([
        on(SignalKind::terminate(), Stop::Unmount)?,
        on(SignalKind::interrupt(), on_interrupt)?,
        on(SignalKind::user_defined1(), Stop::Restart)?,
    ]))
}
