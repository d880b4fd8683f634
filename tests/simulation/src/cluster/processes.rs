//! Starts and ends the processes of the hosts.

use std::path::Path;
use std::time::Duration;

use gabion_chunkserver::server::Server;
use gabion_protocol::WireError;
use gabion_protocol::keys::RootKey;
use gabion_simulated_kernel::{self as kernel, Host, disk};
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use super::configs::{chunkserver_config, master_config};
use super::nodes::{self, Program, dir, root_key, site};
use super::second;

/// The time after which a server that has ended itself is started again, as by systemd.
const RESTART: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Process,
    Power,
}

/// The current process of a host, or the next one if the host is down.
pub(crate) struct Life {
    /// The number of earlier processes.
    pub(crate) number: u32,
    /// Cancelled when the process is asked to stop.
    pub(crate) stop: CancellationToken,
    pub(crate) ended: CancellationToken,
}

pub(crate) fn life(host: Host) -> Life {
    nodes::with(host, |node| Life {
        number: node.generation,
        stop: node.process.stop.clone(),
        ended: node.process.ended.clone(),
    })
}

pub(super) fn install_disk(dir: &Path, capacity: u64) {
    std::fs::create_dir_all(dir).expect("a directory can be created");
    disk::mount(dir, capacity);
}

pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime can be built")
}

/// Starts the host's program, unless it is running or retired.
pub(crate) fn start(host: Host) {
    if host.is_up() || nodes::with(host, |node| node.retired.is_cancelled()) {
        return;
    }
    tracing::info!(%host, "starting a process");
    let (program, stop) = nodes::with(host, |node| (node.program.clone(), node.process.stop.clone()));
    let seed = fastrand::u64(..);
    host.spawn(move || {
        fastrand::seed(seed);
        let runtime = runtime();
        let result = match program {
            Program::Master => runtime.block_on(run_master(host, master_config(host), stop)),
            Program::SecondMaster => runtime.block_on(run_master(host, second::master_config(host), stop)),
            Program::Chunkserver => {
                runtime.block_on(run_chunkserver(host, chunkserver_config(host), &root_key(), stop))
            }
            Program::SecondChunkserver => runtime.block_on(run_chunkserver(
                host,
                second::chunkserver_config(host),
                &second::KEY,
                stop,
            )),
            Program::Client(main) => {
                runtime.block_on(main());
                Ok(())
            }
        };
        match result {
            Ok(()) => end_own_process(),
            Err(error) => exit(&error.report()),
        }
    });
}

async fn run_master(
    host: Host,
    config: gabion_master::config::Config,
    stop: CancellationToken,
) -> Result<(), WireError> {
    let running = gabion_master::server::start(&config).await?;
    kernel::obey_signals();
    nodes::with(host, |node| node.process.raft = Some(running.raft().clone()));
    let failure = stop.run_until_cancelled(running.failed()).await;
    nodes::with(host, |node| node.process.raft.take());
    match failure {
        Some(_) => running.abort().await,
        None => running.stop().await,
    }
    failure.map_or(Ok(()), Err)
}

async fn run_chunkserver(
    host: Host,
    config: gabion_chunkserver::config::Config,
    key: &RootKey,
    stop: CancellationToken,
) -> Result<(), WireError> {
    let server = Server::open(&config, key.issue(&config.identity())).await?;
    kernel::obey_signals();
    nodes::with(host, |node| node.process.store = Some(server.store()));
    server.run(stop).await
}

/// Sets whether a server may end itself, as it does after a disk error. Otherwise that fails the run.
pub(crate) fn tolerate_exits(server: Host, may_exit: bool) {
    nodes::with(server, |node| node.may_exit = may_exit);
}

/// Ends the calling thread's process because of a failure.
pub(crate) fn exit(reason: &str) -> ! {
    kernel::obey_signals();
    let host = Host::current();
    assert!(
        nodes::with(host, |node| node.may_exit),
        "{host} has ended itself: {reason}"
    );
    tracing::info!(reason, "a server ends itself");
    site().director.spawn(async move {
        tokio::time::sleep(RESTART).await;
        start(host);
    });
    end_own_process()
}

fn end_own_process() -> ! {
    kernel::obey_signals();
    tracing::info!("the process ends");
    end(Host::current(), Ending::Process);
    kernel::obey_signals();
    unreachable!("the thread of a killed process has continued")
}

fn end(host: Host, ending: Ending) {
    let old = dir(host);
    let (process, has_files) = nodes::with(host, |node| {
        node.generation += 1;
        (
            std::mem::take(&mut node.process),
            !matches!(node.program, Program::Client(_)),
        )
    });
    match ending {
        Ending::Process => host.kill(),
        Ending::Power => host.switch_off(),
    }
    // The old databases stay open and locked, so the next process needs a copy.
    if has_files {
        disk::move_to_copy(&old, &dir(host), ending == Ending::Power);
    }
    process.ended.cancel();
    // A destructor could wait for a thread that never runs again.
    std::mem::forget(process);
}

/// Kills the host's process, if it has one.
pub(crate) fn crash(host: Host) {
    if host.is_up() {
        tracing::info!(%host, "killing a process");
        end(host, Ending::Process);
    }
}

/// As [`crash`], but the peers are not told, and data that was not synced may be lost.
pub(crate) fn cut_power(host: Host) {
    if host.is_up() {
        tracing::info!(%host, "cutting the power");
        end(host, Ending::Power);
    }
}

/// Asks the host's process to stop, and waits until it has ended.
pub(crate) async fn stop(host: Host) {
    if host.is_up() {
        tracing::info!(%host, "stopping a process");
        let (stop, ended) = nodes::with(host, |node| (node.process.stop.clone(), node.process.ended.clone()));
        stop.cancel();
        ended.cancelled().await;
    }
}

/// Kills the host's process, and never starts it again.
pub(crate) fn retire(host: Host) {
    nodes::with(host, |node| node.retired.clone()).cancel();
    crash(host);
}

/// Waits until a client's program has returned.
pub(crate) async fn finished(client: Host) {
    nodes::with(client, |node| node.retired.clone()).cancelled().await;
}
