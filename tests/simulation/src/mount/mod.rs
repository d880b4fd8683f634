//! Runs the real mount on a host of its own. The submodules play the part of Linux between a program and `/dev/fuse`.
//!
//! | module | task |
//! |---|---|
//! | [`process`], [`mod@file`] | the system calls on paths and on descriptors |
//! | [`walk`], [`names`] | resolving paths; changing and listing directories |
//! | [`inode`] | cached attributes and names, and permissions |
//! | [`connection`], [`channel`], [`wire`] | the device, its queue of requests, and their format |
//!
//! Make the calls from the director. They hold the kernel's locks, which a caller that crashed would never release.

mod channel;
mod connection;
mod file;
mod inode;
mod names;
mod process;
mod walk;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use gabion_client::Role;
use gabion_mount::MountOptions;
use gabion_simulated_kernel::{Host, open_device};
pub(crate) use rustix::fs::{FlockOperation, OFlags, RenameFlags};
pub(crate) use rustix::io::{Errno, Result};
use tokio::sync::watch;

use crate::cluster;
use crate::workload::{next_number, path};
use channel::Caller;
use connection::Connection;
pub(crate) use file::File;
pub(crate) use process::Process;
pub(crate) use wire::Stat;

/// Linux has no higher process ids, so the mount never finds a real process in `/proc`.
const PID_MAX: u32 = 1 << 22;
/// The pause after a mount has failed to start.
const RETRY: Duration = Duration::from_millis(200);

/// A client host that mounts a directory whenever its process is started.
#[derive(Clone)]
pub(crate) struct Mount {
    pub(crate) host: Host,
    /// The connection of the last process that has mounted.
    connection: watch::Receiver<Option<Arc<Connection>>>,
}

impl Mount {
    /// Mounts `directory` for all users, with a key that is named after the host.
    pub(crate) async fn start(
        name: &str,
        directory: &str,
        configure: impl Fn(&mut MountOptions) + Send + Sync + 'static,
    ) -> Self {
        let (key, directory, (mounted, connection)) = (name.to_owned(), path(directory), watch::channel(None));
        let host = cluster::add_service(name, move || {
            let mut options = MountOptions::new(cluster::client_config(Role::Client, &key), directory.clone(), "/mnt");
            (options.allow_other, options.numeric_ids) = (true, true);
            configure(&mut options);
            serve(options, mounted.clone())
        });
        let mount = Self { host, connection };
        mount.ready().await;
        mount
    }

    /// Waits until the directory is mounted.
    pub(crate) async fn ready(&self) {
        let mut connection = self.connection.clone();
        let mounted = connection.wait_for(|last| last.as_ref().is_some_and(|last| !last.channel.ended.is_cancelled()));
        mounted.await.map(drop).expect("the host keeps the sender");
    }

    /// Returns a number that changes when the mount is told to stop, and when its process ends.
    pub(crate) fn incarnation(&self) -> u64 {
        let life = cluster::life(self.host);
        2 * u64::from(life.number) + u64::from(life.stop.is_cancelled())
    }

    /// Returns a new process of a user. Its calls fail with `ENOTCONN` while the directory is not mounted.
    pub(crate) fn process(&self, uid: u32, gid: u32) -> Process {
        let pid = PID_MAX + next_number() as u32;
        Process {
            connection: self.connection.clone(),
            caller: Caller { uid, gid, pid },
            directory: None,
        }
    }
}

async fn serve(options: MountOptions, mounted: watch::Sender<Option<Arc<Connection>>>) {
    // Files without an owner belong to the mount's user.
    Host::current().run_as_root();
    let life = cluster::life(Host::current());
    let connection = Connection::new(life.ended);
    let device = Arc::clone(&connection);
    tokio::spawn(async move {
        connection.initialize().await;
        tracing::info!("mounted");
        mounted.send_replace(Some(connection));
    });
    let serving = tokio::task::spawn_blocking(move || {
        while let Err(failure) = gabion_mount::serve_device(
            options.clone(),
            open_device(Arc::<Connection>::clone(&device)),
            &life.stop,
        ) {
            tracing::info!(?failure, "the mount has failed");
            if life.stop.is_cancelled() {
                break;
            }
            std::thread::sleep(RETRY);
        }
    });
    serving.await.expect("a panic ends the process");
}
