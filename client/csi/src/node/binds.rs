//! Reads and changes the mount table. Only [`bind`] touches a mount, because that blocks while no process serves it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use gabion_protocol::mounts::{gabion_mounts, resolve};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount_bind, mount_remount};

use super::records::{Published, Records, Staged};
use crate::status::{Code, Status, cannot, require};

const BUSY_WAIT: Duration = Duration::from_secs(5);
const BUSY_PAUSE: Duration = Duration::from_millis(20);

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

/// Shows a staged volume at `target` too. Repeating that with other arguments is an error.
pub(super) fn bind(records: &Records, staged: &Staged, target: &Path, published: &Published) -> Result<(), Status> {
    let conflict = |what: &str| Err(Code::AlreadyExists.because(format!("{what} is mounted at {}", target.display())));
    match mounted_at(target)? {
        None => {
            require_shareable(records, published)?;
            records.store_published(target, published)?;
            fs::create_dir_all(target).map_err(cannot("create", target))?;
            mount_bind(&staged.mount_point, target).map_err(cannot("mount", target))?;
        }
        Some(other) if Some(&other) != mounted_at(&staged.mount_point)?.as_ref() => return conflict(&other),
        Some(_) => match records.published(target)? {
            Some(old) if old != *published => return conflict("a volume with other options"),
            Some(_) => {}
            // Release 0.3.0 kept no such records.
            None => records.store_published(target, published)?,
        },
    }
    if published.read_only || published.access.has_read_only_option() {
        let mut flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
        flags.set(
            MountFlags::NOEXEC,
            staged.options.iter().any(|option| option == "--flags=noexec"),
        );
        mount_remount(target, flags, "").map_err(cannot("remount", target))?;
    }
    Ok(())
}

/// Refuses a second target for a volume whose access mode allows only one.
fn require_shareable(records: &Records, new: &Published) -> Result<(), Status> {
    for (point, _) in table()? {
        if let Ok(Some(old)) = records.published(&point)
            && old.staging == new.staging
            && (old.access.mode.is_single_target() || new.access.mode.is_single_target())
        {
            let message = format!("the volume allows only one pod, and is mounted at {}", point.display());
            return Err(Code::FailedPrecondition.because(message));
        }
    }
    Ok(())
}

/// Unmounts any volume at `path`. Every call in a mount keeps it busy for a moment, even one from a standby or a monitor, so this waits
/// briefly for such calls.
pub(super) fn unmount(path: &Path) -> Result<(), Status> {
    let deadline = Instant::now() + BUSY_WAIT;
    while mounted_at(path)?.is_some() {
        match rustix::mount::unmount(path, UnmountFlags::NOFOLLOW) {
            Err(Errno::BUSY) if Instant::now() < deadline => std::thread::sleep(BUSY_PAUSE),
            unmounted => unmounted.map_err(cannot("unmount", path))?,
        }
    }
    Ok(())
}
