//! Ends the connection of a mount whose process was killed, but cannot exit.
//!
//! A thread that invalidates the kernel's cache waits for the requests that use it, and no signal ends that wait. The thread keeps the
//! FUSE device open, so the kernel never fails those requests.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use gabion_protocol::mounts::Mount;
use rustix::fs::{Mode, OFlags, openat};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};

use crate::kernel::device;

/// The control file that aborts one connection. It never affects a later mount with the same number.
#[derive(Debug)]
pub(crate) struct AbortSwitch(pub(crate) File);

impl AbortSwitch {
    /// Opens the switch of the mount that has the device number `number`.
    pub(crate) fn open(number: &str) -> io::Result<Self> {
        // Containers do not mount the control file system, but root can create an instance that is attached nowhere.
        let private = fsopen("fusectl", FsOpenFlags::FSOPEN_CLOEXEC).and_then(|context| {
            fsconfig_create(&context)?;
            fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
        });
        let connections = private.or_else(|_| File::open("/sys/fs/fuse/connections").map(Into::into))?;
        let file = openat(
            connections,
            switch_path(number),
            OFlags::WRONLY | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        Ok(Self(file.into()))
    }

    /// Fails all requests. The mount is dead afterwards.
    pub(crate) fn abort(&self) -> io::Result<()> {
        (&self.0).write_all(b"1")
    }
}

fn switch_path(number: &str) -> PathBuf {
    Path::new(number.trim_start_matches("0:")).join("abort")
}

/// Aborts the mount `entry` if a killed process of its owner has its switch open. Returns whether it has done so.
pub(super) fn abort_if_killed(entry: &Mount) -> bool {
    let Ok(switch) = AbortSwitch::open(&entry.device) else {
        return false;
    };
    let is_switch = |descriptor: PathBuf| {
        descriptor
            .read_link()
            .is_ok_and(|to| to.ends_with(switch_path(&entry.device)))
    };
    let is_killed = children(Path::new("/proc"))
        .filter(|process| {
            process
                .metadata()
                .is_ok_and(|found| found.is_dir() && Some(found.uid()) == entry.owner)
        })
        .filter(|process| File::open(process).is_ok_and(device::is_killed))
        .flat_map(|process| children(&process.join("task")))
        .flat_map(|thread| children(&thread.join("fd")))
        .any(is_switch);
    is_killed && switch.abort().is_ok()
}

/// Returns the paths of the entries of `directory`, as far as it can be read.
pub(super) fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    directory
        .read_dir()
        .into_iter()
        .flatten()
        .map_while(Result::ok)
        .map(|entry| entry.path())
}
