//! The watcher, a small process that aborts a mount whose own process was killed but cannot exit.
//!
//! It runs only while no keeper has the mount. Its standard input is a pipe that closes together with the mount's FUSE device, and its
//! standard output is the [`AbortSwitch`].

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::kernel::device;
use crate::lifecycle::keeper::{Link, Standing};
use crate::lifecycle::mount_table::AbortSwitch;

/// In the watcher, this variable holds the mount's directory in `/proc`.
const WATCHED: &str = "GABION_MOUNT_WATCHED";
/// The time between two checks.
const TICK: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// Keeps a watcher running whenever the mount has no keeper.
pub(crate) async fn provide(switch: Option<Arc<AbortSwitch>>, link: Option<Arc<Link>>) {
    loop {
        if let Some(link) = &link {
            link.until(|standing| standing == Standing::Alone).await;
        }
        let Some(watcher) = Watcher::start("/proc/self/exe", switch.as_deref()) else {
            return;
        };
        let Some(link) = &link else { return };
        link.until(|standing| standing != Standing::Alone).await;
        tokio::task::spawn_blocking(|| watcher.stop());
    }
}

/// A running watcher. Unless it is stopped, it stays until this process has exited, because an ordinary exit can get stuck too.
pub(crate) struct Watcher(ManuallyDrop<Child>);

impl Watcher {
    /// Starts a watcher, or logs why that is impossible. `program` names `gabion-mount`.
    pub(crate) fn start(program: &str, switch: Option<&AbortSwitch>) -> Option<Self> {
        let switch = switch.ok_or_else(|| io::Error::other("/sys/fs/fuse/connections is not available"));
        match switch.and_then(|switch| spawn(program, switch)) {
            Ok(child) => Some(Self(ManuallyDrop::new(child))),
            Err(error) => {
                tracing::warn!(%error, program, "cannot start the watcher; after `kill -9`, the mount may need `umount -f`");
                None
            }
        }
    }

    /// Ends the watcher, and blocks until it has exited.
    pub(crate) fn stop(self) {
        let mut child = ManuallyDrop::into_inner(self.0);
        drop(child.kill().and_then(|()| child.wait()));
    }
}

fn spawn(program: &str, switch: &AbortSwitch) -> io::Result<Child> {
    // With its own name and process group, the watcher escapes most commands that kill the mount.
    Command::new(program)
        .arg0("gabion-watcher")
        .process_group(0)
        .env(WATCHED, Path::new("/proc/self").canonicalize()?)
        .stdin(Stdio::piped())
        .stdout(switch.0.try_clone()?)
        .stderr(Stdio::null())
        .spawn()
}

/// Returns the process to watch, if this process is a watcher.
pub(crate) fn watched() -> Option<PathBuf> {
    std::env::var_os(WATCHED).map(PathBuf::from)
}

/// Watches `process` until it closes the pipe, or is stuck.
pub(crate) fn run(process: &Path) -> io::Result<()> {
    let (process, pipe) = (File::open(process)?, io::stdin());
    while rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Some(&TICK)))? == 0 {
        if device::is_killed(&process) {
            return AbortSwitch(io::stdout().as_fd().try_clone_to_owned()?.into()).abort();
        }
    }
    Ok(())
}
