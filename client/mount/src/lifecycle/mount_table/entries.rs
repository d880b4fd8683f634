//! Searches the kernel's table of mounts.

use std::collections::HashSet;
use std::ffi::OsString;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use gabion_protocol::mounts::Mount;
use rustix::fs::{Mode, OFlags};

/// Returns the mounts at `path`, the topmost first. It sends no request to any of them.
pub(super) fn at(path: &Path) -> Vec<Mount> {
    let read = || {
        // The order of the table does not say which mount a path leads to, so the kernel is asked.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let top = rustix::fs::open(path, flags, Mode::empty()).ok()?;
        let about = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", top.as_raw_fd())).ok()?;
        let id = about.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;
        Some(stack(&std::fs::read("/proc/self/mountinfo").ok()?, path, id.trim()))
    };
    read().unwrap_or_default()
}

/// Returns the names in the file system `device` that lead to a mount point.
pub(super) fn names_above_mounts(table: &[u8], device: &str) -> HashSet<OsString> {
    let (mounts, mut names) = (Vec::from_iter(Mount::parse_all(table)), HashSet::new());
    for parent in mounts.iter().filter(|mount| mount.device == device) {
        for nested in mounts.iter().filter(|mount| mount.parent == parent.id) {
            let below = nested.point.strip_prefix(&parent.point).into_iter().flatten();
            names.extend(
                parent
                    .root
                    .iter()
                    .chain(below)
                    .filter(|name| *name != "/")
                    .map(OsString::from),
            );
        }
    }
    names
}

/// Returns the mount `top` and the mounts beneath it, as far as they are mounted at `path`.
fn stack(table: &[u8], path: &Path, top: &str) -> Vec<Mount> {
    let mut mounts = Vec::from_iter(Mount::parse_all(table).filter(|mount| mount.point == path));
    let (mut stack, mut next) = (Vec::new(), top.to_owned());
    while let Some(found) = mounts.iter().position(|mount| mount.id == next) {
        // The parent of a mount is the mount that it covers.
        next.clone_from(&mounts[found].parent);
        stack.push(mounts.swap_remove(found));
    }
    stack
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_nested_mounts_through_bind_mounts_too() {
        let table = b"2 1 0:5 / /mnt rw - fuse.gabion gabion:/ rw\n\
            3 2 0:6 / /mnt/a\\040b/c rw - tmpfs secrets rw\n\
            4 1 0:5 /d /volume rw - fuse.gabion gabion:/ rw\n\
            5 4 0:7 / /volume/e rw - tmpfs secrets rw\n\
            6 5 0:8 / /volume/e/deeper rw - tmpfs secrets rw\n\
            7 1 0:5 /plain /other rw - fuse.gabion gabion:/ rw\n";
        let expected = ["a b", "c", "d", "e"].map(OsString::from);
        assert_eq!(names_above_mounts(table, "0:5"), expected.into());
    }

    #[test]
    fn mounts_are_stacked_by_their_parents() {
        let table = b"1 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            2 1 0:5 / /a\\040b rw shared:1 - fuse.gabion gabion:/ rw\n\
            3 4 0:7 / /c rw - tmpfs fuse.gabion rw\n\
            4 1 0:6 / /c rw - fuse.gabion gabion:/ rw\n";
        let found = |path: &str, top: &str| -> Vec<_> {
            let entries = stack(table, Path::new(path), top).into_iter();
            entries.map(|entry| (entry.is_gabion(), entry.device)).collect()
        };
        assert_eq!(found("/a b", "2"), [(true, "0:5".to_owned())]);
        assert_eq!(found("/c", "3"), [(false, "0:7".to_owned()), (true, "0:6".to_owned())]);
        assert_eq!(found("/", "1"), [(false, "8:1".to_owned())]);
        // An ordinary directory, and a mount point that another mount hides.
        assert_eq!(found("/a", "1"), []);
        assert_eq!(found("/a b", "1"), []);
    }
}
