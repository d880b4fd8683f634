//! Reads and changes the mount table. Only [`bind`] touches a mount, because that blocks while no process serves it.

use std::fs;
use std::path::{Path, PathBuf};

use gabion_protocol::mounts::{gabion_mounts, resolve};
use rustix::mount::{MountFlags, UnmountFlags, mount_bind, mount_remount};

use super::records::Staged;
use crate::status::{Code, Status, cannot, require};

/// Returns the path in the request's `field` as the mount table spells it.
pub(super) fn mount_point(field: &str, text: &str) -> Result<PathBuf, Status> {
    require(field, text)?;
    let path = Path::new(text);
    let resolved = path
        .parent()
        .zip(path.file_name())
        .map(|(parent, name)| resolve(parent).join(name));
    resolved.ok_or_else(|| Code::InvalidArgument.because(format!("the {field} {text:?} cannot be a mount point")))
}

pub(super) fn table() -> Result<Vec<(PathBuf, String)>, Status> {
    gabion_mounts().map_err(|error| Code::Internal.because(format!("cannot read the mount table: {error}")))
}

/// Returns the cluster's directory that is mounted at `path`.
pub(super) fn mounted_at(path: &Path) -> Result<Option<String>, Status> {
    Ok(table()?
        .into_iter()
        .rfind(|(point, _)| point == path)
        .map(|(_, directory)| directory))
}

/// Shows a staged volume at `target` too.
pub(super) fn bind(staged: &Staged, target: &Path, read_only: bool) -> Result<(), Status> {
    match mounted_at(target)? {
        None => {
            fs::create_dir_all(target).map_err(cannot("create", target))?;
            mount_bind(&staged.mount_point, target).map_err(cannot("mount", target))?;
        }
        found if found == mounted_at(&staged.mount_point)? => {}
        Some(other) => return Err(Code::AlreadyExists.because(format!("{other} is mounted at {}", target.display()))),
    }
    if read_only {
        let mut flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
        flags.set(
            MountFlags::NOEXEC,
            staged.options.iter().any(|option| option == "--flags=noexec"),
        );
        mount_remount(target, flags, "").map_err(cannot("remount", target))?;
    }
    Ok(())
}

/// Unmounts any volume at `path`.
pub(super) fn unmount(path: &Path) -> Result<(), Status> {
    while mounted_at(path)?.is_some() {
        rustix::mount::unmount(path, UnmountFlags::NOFOLLOW).map_err(cannot("unmount", path))?;
    }
    Ok(())
}
