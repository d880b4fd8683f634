//! The simulated cluster. A process has only one apart from [`second`], so these are free functions, which any host can call.

mod configs;
mod machine;
mod nodes;
mod processes;
mod restore;
pub(crate) mod second;
mod shape;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use gabion_client::{Client, Config, Role};
use gabion_protocol::messages::master::Health;
use gabion_simulated_kernel::Host;

pub(crate) use configs::{address, client_config, raft_address, set};
pub(crate) use machine::Machine;
use nodes::Program;
pub(crate) use nodes::{chunkservers, clients, dir, disks, host, leader, masters, number, prepare, raft, shape, store};
use processes::install_disk;
pub(crate) use processes::{crash, cut_power, exit, finished, life, retire, runtime, start, stop, tolerate_exits};
pub(crate) use restore::{add_backup_disk, restore_masters};
pub(crate) use shape::Shape;

use crate::run::until;

const MASTER_DISK_BYTES: u64 = 8 << 30;
const FORMING: Duration = Duration::from_secs(30);
const RECONNECT: Duration = Duration::from_millis(200);

static ADMIN: OnceLock<Client> = OnceLock::new();

/// Starts the servers, and waits until all of them serve.
pub(crate) async fn form(shape: Shape) {
    tracing::info!(?shape, "forming a cluster");
    nodes::SHAPE.set(shape.clone()).expect("a process forms one cluster");
    // Each founder's configuration names the others.
    let founders: Vec<_> = (0..shape.masters).map(|_| install_master()).collect();
    founders.into_iter().for_each(start);
    for _ in 0..shape.chunkservers {
        add_chunkserver();
    }
    let mut config = client_config(Role::Operator, "director");
    // Scenarios replace files to produce garbage.
    config.bypasses_trash = true;
    ADMIN.set(connect(config).await).expect("a process forms one cluster");
    until("all servers serve", FORMING, async || {
        let Ok(status) = admin().operator().status().await else {
            return false;
        };
        let serving = status
            .server_infos()
            .filter(|server| server.health == Health::Alive && server.load.disks_ok > 0);
        let has_joined = |master| raft(master).is_some_and(|raft| raft.applied_index() > 0);
        serving.count() as u64 == shape.chunkservers && leader().is_some() && masters().into_iter().all(has_joined)
    })
    .await;
}

fn install_master() -> Host {
    let earlier = nodes::select(|node| matches!(node.program, Program::Master));
    let master = nodes::add(&format!("m{}", earlier.len() + 1), Program::Master);
    install_disk(&dir(master), MASTER_DISK_BYTES);
    master
}

/// Starts an empty master, which waits until an operator adds it.
pub(crate) fn add_master() -> Host {
    let master = install_master();
    start(master);
    master
}

pub(crate) fn add_chunkserver() -> Host {
    let earlier = nodes::select(|node| matches!(node.program, Program::Chunkserver));
    let server = nodes::add(&format!("c{}", earlier.len() + 1), Program::Chunkserver);
    for dir in disks(server) {
        install_disk(&dir, fastrand::u64(shape().disk_mib..=2 * shape().disk_mib) << 20);
    }
    start(server);
    server
}

/// Kills a chunkserver, and starts it with its disks or with the directories beneath their mount points.
pub(crate) fn restart_with_disks(server: Host, are_mounted: bool) {
    crash(server);
    nodes::with(server, |node| node.are_disks_mounted = are_mounted);
    for dir in disks(server).iter().filter(|dir| !dir.exists()) {
        install_disk(dir, shape().disk_mib << 20);
    }
    start(server);
}

/// Starts a host that runs `main`. After a crash, [`start`] runs it again, until it has returned once.
pub(crate) fn add_client<F: Future<Output = ()> + 'static>(
    name: &str,
    main: impl Fn() -> F + Send + Sync + 'static,
) -> Host {
    add_service(name, move || {
        let (host, main) = (Host::current(), Box::pin(main()));
        async move {
            if life(host).stop.run_until_cancelled(main).await.is_some() {
                nodes::with(host, |node| node.retired.clone()).cancel();
            }
        }
    })
}

/// Starts a client host that runs `main` after every [`start`]. It must return by itself when its [`life`] is asked to stop.
pub(crate) fn add_service<F: Future<Output = ()> + 'static>(
    name: &str,
    main: impl Fn() -> F + Send + Sync + 'static,
) -> Host {
    let client = nodes::add(name, Program::Client(Arc::new(move || Box::pin(main()))));
    start(client);
    client
}

/// Connects from the calling host, however long that takes.
pub(crate) async fn connect(config: Config) -> Client {
    loop {
        match Client::connect(config.clone()).await {
            Ok(client) => return client,
            Err(error) => tracing::info!(%error, "cannot connect yet"),
        }
        tokio::time::sleep(RECONNECT).await;
    }
}

/// Returns the director's client, which has an operator's key. Other hosts must not use it.
pub(crate) fn admin() -> Client {
    ADMIN.get().expect("the cluster is formed").clone()
}
