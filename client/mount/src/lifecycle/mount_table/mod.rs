//! The mounts of Gabion on this machine: claiming a mount point, remounting and unmounting.
//!
//! A mount whose process has ended is dead: every call in it fails with `ENOTCONN`. That protects programs, whose
//! writes would otherwise succeed in the local directory beneath it.
//!
//! Invariants:
//! * A dead mount stays until its successor is ready to serve. Root replaces it without a gap.
//! * When a mount ends, it removes only itself and the dead mount that it has covered.

mod abort;
mod entries;
mod nested;
mod outcome;
mod probe;
mod replace;

use std::fs::{File, ReadDir, TryLockError};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use gabion_protocol::mounts::Mount;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::{FsFlags, statvfs};

use crate::kernel::device;
use crate::options::{KernelFlag, MountOptions};
pub(crate) use abort::AbortSwitch;
pub(crate) use nested::NestedMounts;
pub(crate) use outcome::Announcer;
use outcome::Outcome;
pub(crate) use probe::{Condition, condition, leads_into};

/// Longest wait for the lock of a mount point. Gabion holds it only briefly, but any other program can take it too.
const LOCK_WAIT: Duration = Duration::from_secs(10);
const LOCK_PAUSE: Duration = Duration::from_millis(5);

/// Returns the absolute path of `mountpoint`, and changes nothing there. Fails if Gabion is being served there, or if it
/// is not a directory.
pub(crate) fn check(mountpoint: &Path) -> Result<PathBuf, Failure> {
    let cannot = |error: io::Error| Failure::local("mount at", mountpoint.display(), &error);
    let path = resolve(mountpoint).map_err(cannot)?;
    match require_unserved(&path)?.is_some() || path.metadata().map_err(cannot)?.is_dir() {
        true => Ok(path),
        false => Err(cannot(Errno::ENOTDIR.into())),
    }
}

/// Returns the device number of the mount at `mountpoint`, if that is one of Gabion. It sends no request to the mount.
pub(crate) fn device_number(mountpoint: &Path) -> Option<String> {
    Some(gabion_on_top(&resolve(mountpoint).ok()?)?.device)
}

/// The exclusive right to mount at a path.
#[derive(Debug)]
pub(crate) struct Claim {
    path: PathBuf,
    /// The dead mount that is still there.
    dead: Option<Mount>,
    /// The directory that the new mount is going to hide.
    beneath: Option<ReadDir>,
    _lock: Option<File>,
}

impl Claim {
    /// Claims `path`, which [`check`] has returned. Fails if another process has mounted Gabion there since.
    pub(crate) fn new(path: &Path) -> Result<Self, Failure> {
        let lock = lock(path);
        // Where new mounts cover dead ones, every crash would add a layer. One is enough to hide the local directory.
        while require_unserved(path)?.is_some() && entries::at(path).get(1).is_some_and(Mount::is_gabion) {
            remove_top(path, true)?;
        }
        Ok(Self {
            dead: require_unserved(path)?,
            path: path.to_owned(),
            beneath: None,
            _lock: lock,
        })
    }

    /// Replaces the dead mount, if there is one, and returns the FUSE device of the new mount. If it returns `None`, the
    /// mount point is free, and the caller must mount there immediately.
    pub(crate) fn replace_dead(&mut self, options: &MountOptions) -> Result<Option<OwnedFd>, Failure> {
        if self.dead.is_some() {
            let replaced = replace::mount(&self.path, options);
            let device = replaced.map_err(|error| Failure::local("mount at", self.path.display(), &error))?;
            // Unless the new mount has covered it, the dead one is still on top.
            if is_on_top(&self.path, self.dead.as_ref()) {
                remove_top(&self.path, true)?;
                self.dead = None;
            }
            if device.is_some() {
                return Ok(device);
            }
        }
        self.beneath = self.path.read_dir().ok();
        Ok(None)
    }

    /// Ends the claim after mounting. `device` is the FUSE device of the new mount.
    pub(crate) fn into_mount(self, device: OwnedFd) -> OwnMount {
        OwnMount {
            entry: gabion_on_top(&self.path),
            path: self.path,
            device,
            covered: self.dead,
            hides_files: self.beneath.is_some_and(|mut entries| entries.next().is_some()),
        }
    }
}

/// The mount that this process serves.
#[derive(Debug)]
pub(crate) struct OwnMount {
    path: PathBuf,
    /// `None` if it was unmounted or covered as soon as it was mounted.
    entry: Option<Mount>,
    device: OwnedFd,
    /// The dead mount beneath it.
    covered: Option<Mount>,
    /// Whether the local directory was found to have entries, which the mount hides.
    pub(crate) hides_files: bool,
}

impl OwnMount {
    /// Returns the mount at `path` that has the device number `number`, which this process takes over.
    pub(crate) fn inherit(path: &Path, number: &str, device: OwnedFd) -> Self {
        let mut stack = entries::at(path).into_iter().skip_while(|entry| entry.device != number);
        Self {
            path: path.to_owned(),
            entry: stack.next(),
            device,
            covered: stack.next().filter(Mount::is_gabion),
            hides_files: false,
        }
    }

    pub(crate) fn device_number(&self) -> Option<String> {
        Some(self.entry.as_ref()?.device.clone())
    }

    /// Lets the kernel read 1 MiB at a time from the mount, instead of 128 KiB. Only root may do that.
    pub(crate) fn widen_read_ahead(&self) {
        let Some(entry) = &self.entry else { return };
        if let Err(error) = std::fs::write(format!("/sys/class/bdi/{}/read_ahead_kb", entry.device), "1024") {
            tracing::debug!(%error, "failed to increase the kernel's read-ahead");
        }
    }

    /// Makes [`unmount`] wait until this process has stored its queue or has ended.
    pub(crate) fn announcer(&self) -> Option<Announcer> {
        self.entry.as_ref().map(Announcer::new)
    }

    /// Unmounts it, unless it has been unmounted or covered: the kernel would then unmount whatever has taken its place.
    pub(crate) fn unmount(&self) -> Result<(), Failure> {
        let _lock = lock(&self.path);
        // The kernel reuses the numbers of a mount once its connection has ended, so the connection is checked last.
        if is_on_top(&self.path, self.entry.as_ref()) && self.is_connected() {
            remove_top(&self.path, true)?;
        }
        if is_on_top(&self.path, self.covered.as_ref()) && is_dead(&self.path) {
            remove_top(&self.path, true)?;
        }
        Ok(())
    }

    pub(crate) fn is_connected(&self) -> bool {
        device::is_connected(&self.device)
    }
}

/// Changes the flags of the running mount at `mountpoint`. The kernel enforces them, so the mount's process takes no part.
///
/// # Errors
/// If Gabion is not mounted there, or if the mount is to become read-only while a file is open for writing.
pub fn remount(mountpoint: &Path, is_read_only: bool, flags: &[KernelFlag]) -> Result<(), Failure> {
    let shown = mountpoint.display();
    let cannot = |error: io::Error| Failure::local("remount", &shown, &error);
    let path = resolve(mountpoint).map_err(cannot)?;
    if gabion_on_top(&path).is_none() {
        return Err(Failure::code(
            ErrorCode::NotFound,
            format!("cannot remount {shown}: Gabion is not mounted there"),
            "leave out `remount` to mount it",
        ));
    }
    // The process needs to know of `sync` too, because the kernel does not sync appends.
    let current = statvfs(&path).map_err(|errno| cannot(errno.into()))?.flags();
    let is_sync = current.contains(FsFlags::ST_SYNCHRONOUS);
    if flags.contains(&KernelFlag::Sync) && !is_sync {
        let message = format!("cannot remount {shown}: a running mount cannot switch to `sync`");
        return Err(Failure::usage(message, "unmount it, and mount it again"));
    }
    let mut new = MsFlags::MS_REMOUNT | MsFlags::MS_NODEV | MsFlags::MS_NOATIME;
    new.set(MsFlags::MS_RDONLY, is_read_only);
    new.set(MsFlags::MS_NOEXEC, flags.contains(&KernelFlag::Noexec));
    new.set(MsFlags::MS_NOSUID, !flags.contains(&KernelFlag::Suid));
    new.set(MsFlags::MS_SYNCHRONOUS, is_sync);
    mount(None::<&str>, &path, None::<&str>, new, None::<&str>).map_err(|errno| cannot(errno.into()))
}

/// Unmounts Gabion from `mountpoint`, and any dead mounts beneath it. Unless `is_lazy`, this waits up to `wait` for the mount to
/// store its write-back queue.
///
/// # Errors
/// If Gabion is not mounted there. Unless `is_lazy`, also if the mount is in use, or its queue is lost or not stored in time.
pub fn unmount(mountpoint: &Path, is_lazy: bool, wait: Duration) -> Result<(), Failure> {
    let shown = mountpoint.display();
    let path = resolve(mountpoint).map_err(|error| Failure::local("unmount", &shown, &error))?;
    let lock = lock(&path);
    let Some(entry) = gabion_on_top(&path) else {
        return Err(Failure::code(
            ErrorCode::NotFound,
            format!("cannot unmount {shown}: Gabion is not mounted there"),
            "list the Gabion mounts with `findmnt -t fuse.gabion`",
        ));
    };
    abort::abort_if_killed(&entry);
    let outcome = (!is_lazy).then(|| Outcome::of(&entry)).flatten();
    remove_top(&path, is_lazy)?;
    while gabion_on_top(&path).is_some() && is_dead(&path) {
        remove_top(&path, true)?;
    }
    drop(lock);
    let stored = outcome.map_or(Ok(()), |outcome| outcome.wait(wait));
    stored.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Failure::code(
            ErrorCode::Timeout,
            format!("unmounted {shown}, but its last changes are not stored yet"),
            "the mount process keeps trying; do not stop it or this machine until it has ended",
        ),
        _ => Failure::code(
            ErrorCode::OutcomeUnknown,
            format!("unmounted {shown}, but its last changes may have been lost"),
            "if the mount had a log, that names the files",
        ),
    })
}

/// Unmounts the topmost file system at `path`, whatever it is.
fn remove_top(path: &Path, is_lazy: bool) -> Result<(), Failure> {
    let shown = path.display();
    let mut flags = MntFlags::UMOUNT_NOFOLLOW;
    flags.set(MntFlags::MNT_DETACH, is_lazy);
    let why = match umount2(path, flags) {
        Ok(()) => return Ok(()),
        Err(Errno::EBUSY) => "it is in use".to_owned(),
        Err(Errno::EPERM) => {
            let mut helper = Command::new("fusermount3");
            if let Some(directories) = std::env::var_os("PATH") {
                // The search would end at a directory in a dead mount, such as `~/bin`.
                let outside = std::env::split_paths(&directories).filter(|directory| !leads_into(directory, path));
                helper.env("PATH", std::env::join_paths(outside).unwrap_or_default());
            }
            let ran = helper.arg(if is_lazy { "-uz" } else { "-u" }).arg(path).output();
            let ran = ran.map_err(|error| Failure::local("start", "fusermount3", &error))?;
            if ran.status.success() {
                return Ok(());
            }
            String::from_utf8_lossy(&ran.stderr).trim().to_owned()
        }
        Err(errno) => return Err(Failure::local("unmount", &shown, &errno.into())),
    };
    Err(Failure::code(
        ErrorCode::Conflict,
        format!("cannot unmount {shown}: {why}"),
        format!(
            "stop the programs that are using it (`fuser -vm {shown}` lists them), or use --lazy to let them finish"
        ),
    ))
}

/// Keeps other Gabion processes from mounting or unmounting at `path`. The kernel does both by path, so the mount that
/// was inspected must not change before the call. The lock is on the parent directory, which a mount does not cover.
/// Returns `None` if that directory cannot be locked; the caller continues without the lock.
fn lock(path: &Path) -> Option<File> {
    let parent = File::open(path.parent()?).ok()?;
    let deadline = Instant::now() + LOCK_WAIT;
    loop {
        match parent.try_lock() {
            Ok(()) => return Some(parent),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(LOCK_PAUSE),
            Err(_) => return None,
        }
    }
}

/// Returns the dead mount at `path`, if there is one. Fails if Gabion is being served there.
fn require_unserved(path: &Path) -> Result<Option<Mount>, Failure> {
    let (Some(entry), shown) = (gabion_on_top(path), path.display()) else {
        return Ok(None);
    };
    let message = format!("cannot mount at {shown}: Gabion is already mounted there");
    let (message, help) = match probe::condition_after_cleanup(path) {
        Condition::Dead => return Ok(Some(entry)),
        Condition::Served => (message, format!("unmount it first with `gabion umount {shown}`")),
        Condition::Silent => (
            format!("{message}, but does not answer"),
            format!(
                "if it has a keeper, pass that keeper's socket with --keeper; if it hangs although the cluster is healthy, run \
                 `umount -cfl {shown}` as root, which discards its buffered writes"
            ),
        ),
    };
    Err(Failure::code(ErrorCode::Exists, message, help))
}

fn is_dead(path: &Path) -> bool {
    condition(path) == Condition::Dead
}

/// Returns the topmost mount at `path`, if it is a mount of Gabion.
fn gabion_on_top(path: &Path) -> Option<Mount> {
    entries::at(path).into_iter().next().filter(Mount::is_gabion)
}

/// Whether there is a `wanted` mount, and it is the topmost one at `path`.
fn is_on_top(path: &Path, wanted: Option<&Mount>) -> bool {
    // The parent is left out, because it changes when another mount is put beneath.
    wanted.zip(gabion_on_top(path)).is_some_and(|(own, top)| {
        (&own.id, &own.device, &own.source, own.owner) == (&top.id, &top.device, &top.source, top.owner)
    })
}

/// Returns `path` without symlinks. A mount there is not touched, because it may not answer.
pub(crate) fn resolve(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    if let (Some(parent), Some(name)) = (path.parent(), path.file_name()) {
        let resolved = parent.canonicalize()?.join(name);
        if gabion_on_top(&resolved).is_some() {
            return Ok(resolved);
        }
    }
    path.canonicalize()
}
