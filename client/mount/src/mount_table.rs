//! The mounts of Gabion on this machine: finding one, making room for one, and unmounting.

use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use gabion_client::ErrorCode;
use gabion_client::terminal::Failure;
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};

/// Returns the absolute path of `mountpoint`, at which nothing of Gabion is mounted afterwards: a mount whose process
/// has died is removed. Fails if a living one is there, or no directory.
pub(crate) fn prepare(mountpoint: &Path) -> Result<PathBuf, Failure> {
    let cannot = |error: io::Error| Failure::local("mount at", mountpoint.display(), &error);
    let path = resolve(mountpoint).map_err(cannot)?;
    if device(&path).is_some() {
        // The kernel never answers `statfs` from its cache.
        if !matches!(
            nix::sys::statfs::statfs(&path),
            Err(Errno::ENOTCONN | Errno::ECONNABORTED)
        ) {
            return Err(Failure::code(
                ErrorCode::Exists,
                format!("cannot mount at {}: Gabion is mounted there already", path.display()),
                format!("unmount it first: gabion umount {}", path.display()),
            ));
        }
        unmount(&path, true)?;
    }
    match path.metadata().map_err(cannot)?.is_dir() {
        true => Ok(path),
        false => Err(cannot(Errno::ENOTDIR.into())),
    }
}

/// Unmounts Gabion from `mountpoint`. Fails if it is not mounted there, or is in use and `is_lazy` is false.
pub(crate) fn unmount(mountpoint: &Path, is_lazy: bool) -> Result<(), Failure> {
    let shown = mountpoint.display();
    let cannot = |error: io::Error| Failure::local("unmount", &shown, &error);
    let path = resolve(mountpoint).map_err(cannot)?;
    if device(&path).is_none() {
        return Err(Failure::code(
            ErrorCode::NotFound,
            format!("cannot unmount {shown}: Gabion is not mounted there"),
            "see where it is: findmnt -t fuse.gabion",
        ));
    }
    let flags = if is_lazy {
        MntFlags::MNT_DETACH
    } else {
        MntFlags::empty()
    };
    let why = match umount2(&path, flags) {
        Ok(()) => return Ok(()),
        Err(Errno::EBUSY) => "it is in use".to_owned(),
        Err(Errno::EPERM) => {
            let mut helper = Command::new("fusermount3");
            let ran = helper.arg(if is_lazy { "-uz" } else { "-u" }).arg(&path).output();
            let ran = ran.map_err(|error| Failure::local("start", "fusermount3", &error))?;
            if ran.status.success() {
                return Ok(());
            }
            String::from_utf8_lossy(&ran.stderr).trim().to_owned()
        }
        Err(errno) => return Err(cannot(errno.into())),
    };
    Err(Failure::code(
        ErrorCode::Conflict,
        format!("cannot unmount {shown}: {why}"),
        format!("end the programs that use it (fuser -vm {shown}), or let them finish with --lazy"),
    ))
}

/// Lets the kernel read 1 MiB at a time from the mount at `path`, instead of 128 KiB. Only root may do that.
pub(crate) fn widen_read_ahead(path: &Path) {
    let written = device(path).map(|device| std::fs::write(format!("/sys/class/bdi/{device}/read_ahead_kb"), "1024"));
    if let Some(Err(error)) = written {
        tracing::debug!(%error, "the kernel's read-ahead stays as it is");
    }
}

/// Returns `path` without symlinks. A mount there is not touched, because it may not answer.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    if let (Some(parent), Some(name)) = (path.parent(), path.file_name()) {
        let resolved = parent.canonicalize()?.join(name);
        if device(&resolved).is_some() {
            return Ok(resolved);
        }
    }
    path.canonicalize()
}

/// Returns the device, `major:minor`, of the topmost mount at `path`, if that is one of Gabion.
fn device(path: &Path) -> Option<String> {
    device_in(&std::fs::read("/proc/self/mountinfo").ok()?, path)
}

fn device_in(table: &[u8], path: &Path) -> Option<String> {
    let escape = |byte: &u8| match byte {
        b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
        _ => vec![*byte],
    };
    let wanted: Vec<u8> = path.as_os_str().as_bytes().iter().flat_map(escape).collect();
    let lines = table.rsplit(|byte| *byte == b'\n');
    let mut mounts = lines.map(|line| line.split(|byte| *byte == b' ').collect::<Vec<_>>());
    let fields = mounts.find(|fields| fields.get(4) == Some(&wanted.as_slice()))?;
    let kind = fields.iter().skip_while(|field| **field != b"-").nth(1)?;
    (*kind == b"fuse.gabion").then(|| String::from_utf8_lossy(fields[2]).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topmost_mount_counts() {
        let table = b"1 0 0:5 / /a\\040b rw shared:1 - fuse.gabion gabion:/ rw\n\
            2 0 0:6 / /c rw - fuse.gabion gabion:/ rw\n\
            3 2 0:7 / /c rw - tmpfs fuse.gabion rw\n";
        assert_eq!(device_in(table, Path::new("/a b")).unwrap(), "0:5");
        assert_eq!(device_in(table, Path::new("/c")), None);
        assert_eq!(device_in(table, Path::new("/a")), None);
    }
}
