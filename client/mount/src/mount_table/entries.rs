//! Reads the kernel's table of mounts, as `proc_pid_mountinfo(5)` describes it.

use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags};

/// One mount. Its numbers are unique only while it exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) id: String,
    /// `major:minor`.
    pub(super) device: String,
    /// The type of its file system.
    kind: String,
    /// The user whose process serves it, if it is a FUSE mount.
    pub(super) owner: Option<u32>,
}

impl Entry {
    pub(super) fn is_gabion(&self) -> bool {
        self.kind == "fuse.gabion"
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

/// Returns the mount `top` and the mounts beneath it, as far as they are mounted at `path`.
fn stack(table: &[u8], path: &Path, top: &str) -> Vec<Entry> {
    let escape = |byte: &u8| match byte {
        b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
        _ => vec![*byte],
    };
    let wanted: Vec<u8> = path.as_os_str().as_bytes().iter().flat_map(escape).collect();
    let mut lines: Vec<Vec<&[u8]>> = table
        .split(|byte| *byte == b'\n')
        .map(|line| line.split(|byte| *byte == b' ').collect())
        .collect();
    lines.retain(|fields| fields.get(4) == Some(&wanted.as_slice()));
    let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
    let (mut entries, mut next) = (Vec::new(), top.as_bytes());
    while let Some(found) = lines.iter().position(|fields| fields[0] == next) {
        let fields = lines.swap_remove(found);
        let kind = fields.iter().skip_while(|field| **field != b"-").nth(1);
        let options = fields.last().map(|options| text(options)).unwrap_or_default();
        entries.push(Entry {
            owner: options
                .split(',')
                .find_map(|option| option.strip_prefix("user_id=")?.parse().ok()),
            id: text(fields[0]),
            device: text(fields[2]),
            kind: kind.map(|kind| text(kind)).unwrap_or_default(),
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
