//! Mounts where a dead mount is, without uncovering the local directory.
//!
//! Neither `fuser` nor `fusermount3` can do that: both inspect the mount point first, which fails in a dead mount.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::CWD;
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string,
    fsmount, fsopen, move_mount,
};
use rustix::process::{getgid, getuid};

use crate::options::{KernelFlag, MountOptions};

/// The longest value that `fsconfig(2)` takes.
const VALUE_BYTES_MAX: usize = 255;

/// Mounts beneath the topmost mount at `path`, or on top of it before Linux 6.5. Returns the FUSE device, or `None` if
/// the kernel does not let this process mount in that way.
pub(super) fn mount(path: &Path, options: &MountOptions) -> io::Result<Option<OwnedFd>> {
    // An older kernel or a security policy can refuse any step, with various errors. If mounting is impossible altogether, the
    // ordinary way reports that. A lack of resources, however, must not cost the dead mount that hides the local directory.
    let refusals = [Errno::PERM, Errno::ACCESS, Errno::NOSYS, Errno::INVAL, Errno::OPNOTSUPP];
    match attach_new(path, options) {
        Err(error) if Errno::from_io_error(&error).is_some_and(|errno| refusals.contains(&errno)) => Ok(None),
        attached => attached.map(Some),
    }
}

/// The options have the same effect as in `Session::mount`.
fn attach_new(path: &Path, options: &MountOptions) -> io::Result<OwnedFd> {
    let context = fsopen("fuse", FsOpenFlags::FSOPEN_CLOEXEC)?;
    let device = File::options().read(true).write(true).open("/dev/fuse")?;
    let mut source = format!("gabion:{}", options.directory);
    source.truncate(source.floor_char_boundary(VALUE_BYTES_MAX));
    for (key, value) in [
        ("source", source),
        ("subtype", "gabion".to_owned()),
        ("fd", device.as_raw_fd().to_string()),
        // A directory, in octal. The kernel asks for the permission bits later.
        ("rootmode", "40000".to_owned()),
        ("user_id", getuid().as_raw().to_string()),
        ("group_id", getgid().as_raw().to_string()),
    ] {
        fsconfig_set_string(&context, key, value)?;
    }
    let has = |flag| options.flags.contains(&flag);
    for (key, is_set) in [
        ("default_permissions", true),
        ("allow_other", options.allow_other),
        ("ro", options.read_only),
        ("sync", has(KernelFlag::Sync)),
    ] {
        if is_set {
            fsconfig_set_flag(&context, key)?;
        }
    }
    fsconfig_create(&context)?;

    let mut attributes = MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOATIME;
    attributes.set(MountAttrFlags::MOUNT_ATTR_RDONLY, options.read_only);
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, has(KernelFlag::Noexec));
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOSUID, !has(KernelFlag::Suid));
    let mount = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?;
    let attach = |flags| move_mount(&mount, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | flags);
    match attach(MoveMountFlags::MOVE_MOUNT_BENEATH) {
        Err(Errno::INVAL) => attach(MoveMountFlags::empty())?,
        attached => attached?,
    }
    Ok(device.into())
}
