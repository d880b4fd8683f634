//! Reads the kernel's table of mounts, as `proc_pid_mountinfo(5)` describes it.

use std::collections::HashSet;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use gabion_protocol::mounts::SOURCE_PREFIX;
use rustix::fs::{Mode, OFlags};

/// One mount. Its numbers are unique only while it exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) id: String,
    /// `major:minor`.
    pub(super) device: String,
    /// The type of its file system.
    kind: String,
    source: String,
    /// The user whose process serves it, if it is a FUSE mount.
    pub(super) owner: Option<u32>,
}

impl Entry {
    pub(super) fn is_gabion(&self) -> bool {
        // Before Linux 5.4, the mounts of root have no subtype.
        self.kind == "fuse.gabion" || (self.kind == "fuse" && self.source.starts_with(SOURCE_PREFIX))
    }
}

/// Returns the mounts at `path`, the topmost first. It sends no request to any of them.
pub(super) fn at(path: &Path) -> Vec<Entry> {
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

/// Returns a path or a name as the table spells it.
pub(super) fn escaped(bytes: &[u8]) -> Vec<u8> {
    let escape = |byte: &u8| match byte {
        b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
        _ => vec![*byte],
    };
    bytes.iter().flat_map(escape).collect()
}

/// Returns the fields of each mount. They begin with its id, its parent's id, its device, its root and its mount point.
fn lines(table: &[u8]) -> Vec<Vec<&[u8]>> {
    let lines = table.split(|byte| *byte == b'\n');
    let lines = lines.map(|line| Vec::from_iter(line.split(|byte| *byte == b' ')));
    lines.filter(|fields| fields.len() > 4).collect()
}

/// Returns the [`escaped`] names in the file system `device` that lead to a mount point.
pub(super) fn names_above_mounts(table: &[u8], device: &str) -> HashSet<Vec<u8>> {
    let (lines, mut names) = (lines(table), HashSet::new());
    for parent in lines.iter().filter(|fields| fields[2] == device.as_bytes()) {
        for nested in lines.iter().filter(|fields| fields[1] == parent[0]) {
            for path in [parent[3], nested[4].strip_prefix(parent[4]).unwrap_or_default()] {
                names.extend(
                    path.split(|byte| *byte == b'/')
                        .filter(|name| !name.is_empty())
                        .map(<[u8]>::to_vec),
                );
            }
        }
    }
    names
}

/// Returns the mount `top` and the mounts beneath it, as far as they are mounted at `path`.
fn stack(table: &[u8], path: &Path, top: &str) -> Vec<Entry> {
    let (wanted, mut lines) = (escaped(path.as_os_str().as_bytes()), lines(table));
    lines.retain(|fields| fields.get(4) == Some(&wanted.as_slice()));
    let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
    let (mut entries, mut next) = (Vec::new(), top.as_bytes());
    while let Some(found) = lines.iter().position(|fields| fields[0] == next) {
        let fields = lines.swap_remove(found);
        let after_dash = |position| fields.iter().copied().skip_while(|field| *field != b"-").nth(position);
        let options = fields.last().map(|options| text(options)).unwrap_or_default();
        entries.push(Entry {
            owner: options
                .split(',')
                .find_map(|option| option.strip_prefix("user_id=")?.parse().ok()),
            id: text(fields[0]),
            device: text(fields[2]),
            kind: after_dash(1).map(text).unwrap_or_default(),
            source: after_dash(2).map(text).unwrap_or_default(),
        });
        // The parent of a mount is the mount that it covers.
        next = fields[1];
    }
    entries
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
        let expected = ["a b", "c", "d", "e"].map(|name| escaped(name.as_bytes()));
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
