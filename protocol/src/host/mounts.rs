//! Reads the mount tables, mainly to detect a directory whose file system is listed in `/etc/fstab` but is not mounted.
//!
//! A server must not start empty in such a directory: whatever it stores there disappears beneath the mount point when the
//! disk is mounted.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// The environment variable that names another file than `/etc/fstab`, as it does for `mount`.
pub const FSTAB_VARIABLE: &str = "LIBMOUNT_FSTAB";

/// The source of a Gabion mount in the mount table is this prefix and the mounted directory.
pub const SOURCE_PREFIX: &str = "gabion:";

/// What an operator should do about a [`MissingMount`].
pub const MISSING_MOUNT_HELP: &str = "mount the disk and start the server again; if the directory is meant to be on the \
                                      parent file system, remove the entry from /etc/fstab";

/// A directory that belongs on a file system which is not mounted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {dir}: {mount_point} is listed in /etc/fstab but is not mounted")]
pub struct MissingMount {
    /// The directory.
    pub dir: PathBuf,
    /// The mount point: the directory itself, or one above it.
    pub mount_point: PathBuf,
}

/// A line of `/proc/PID/mountinfo`. The numbers are unique only while the mount exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The id of the mount.
    pub id: String,
    /// The id of the mount that contains the mount point.
    pub parent: String,
    /// The device number, as `major:minor`.
    pub device: String,
    /// The directory of the file system that is mounted. It is `/`, except in a bind mount.
    pub root: PathBuf,
    /// The mount point.
    pub point: PathBuf,
    /// The type of the file system.
    pub kind: String,
    /// The device, or whatever else the file system names as its source.
    pub source: String,
    /// The user whose process serves the mount, if it is a FUSE mount.
    pub owner: Option<u32>,
}

impl Mount {
    /// Parses a table of mounts. `procfs` cannot do this, because it fails on any mount point that is not UTF-8.
    pub fn parse_all(mountinfo: &[u8]) -> impl Iterator<Item = Self> {
        mountinfo.split(|byte| *byte == b'\n').filter_map(|line| {
            let fields = Vec::from_iter(line.split(|byte| *byte == b' '));
            // Optional fields end with a dash. Some file systems leave spaces in their options unescaped.
            let dash = fields.iter().position(|field| *field == b"-")?;
            let (&[id, parent, device, root, point, ..], &[_, kind, source, options, ..]) = fields.split_at(dash)
            else {
                return None;
            };
            let text = |field: &[u8]| unescape(field).to_string_lossy().into_owned();
            let owner = |option: &str| option.strip_prefix("user_id=")?.parse().ok();
            Some(Self {
                id: text(id),
                parent: text(parent),
                device: text(device),
                root: unescape(root),
                point: unescape(point),
                kind: text(kind),
                source: text(source),
                owner: text(options).split(',').find_map(owner),
            })
        })
    }

    /// Returns whether this is a Gabion mount.
    #[must_use]
    pub fn is_gabion(&self) -> bool {
        // Before Linux 5.4, the mounts that root has made with an earlier release have no subtype.
        self.kind == "fuse.gabion" || (self.kind == "fuse" && self.cluster_directory().is_some())
    }

    fn cluster_directory(&self) -> Option<&str> {
        self.source.strip_prefix(SOURCE_PREFIX)
    }
}

/// Checks that every file system that `/etc/fstab` lists at or above `dir` is mounted. `dir` need not exist. The check
/// passes on a machine without these tables, such as a container.
///
/// # Errors
/// [`MissingMount`] names the first file system that is not mounted.
pub fn require_mounted(dir: &Path) -> Result<(), MissingMount> {
    let fstab = std::env::var_os(FSTAB_VARIABLE).unwrap_or_else(|| "/etc/fstab".into());
    match (std::fs::read(fstab), std::fs::read("/proc/self/mountinfo")) {
        (Ok(fstab), Ok(mountinfo)) => check(dir, &fstab, &mountinfo),
        _ => Ok(()),
    }
}

fn check(dir: &Path, fstab: &[u8], mountinfo: &[u8]) -> Result<(), MissingMount> {
    let resolved = resolve(dir);
    let contains_dir = |(source, listed): &(PathBuf, PathBuf)| {
        // The mount point may be a symlink. Only those of local disks are resolved, because a network mount can hang.
        let is_disk = source.starts_with("/dev") || source.as_os_str().as_encoded_bytes().contains(&b'=');
        dir.starts_with(listed) || resolved.starts_with(listed) || is_disk && resolved.starts_with(resolve(listed))
    };
    let mut listed = fstab_entries(fstab)
        // A chroot does not list its own root as mounted.
        .filter(|(_, listed)| listed.is_absolute() && listed.parent().is_some())
        .filter(contains_dir)
        .map(|(_, listed)| listed);
    let is_mounted = |listed: &Path| {
        let listed = resolve(listed);
        Mount::parse_all(mountinfo).any(|mount| mount.point == listed)
    };
    match listed.find(|listed| !is_mounted(listed)) {
        None => Ok(()),
        Some(mount_point) => Err(MissingMount {
            dir: dir.to_owned(),
            mount_point,
        }),
    }
}

/// Returns `path` as an absolute path, with the symlinks resolved in the part of it that exists.
#[must_use]
pub fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|existing| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest).components().collect())
    });
    resolved.unwrap_or(path)
}

/// Returns the mount point and the cluster directory of every Gabion mount. It touches no mount, so it cannot hang.
///
/// # Errors
/// If the mount table cannot be read.
pub fn gabion_mounts() -> std::io::Result<Vec<(PathBuf, String)>> {
    let mountinfo = std::fs::read("/proc/self/mountinfo")?;
    let entry = |mount: Mount| Some((mount.point.clone(), mount.cluster_directory()?.to_owned()));
    Ok(Mount::parse_all(&mountinfo).filter_map(entry).collect())
}

/// If `dir` is in a Gabion mount, returns the path that it has in the mounted cluster. `dir` need not exist.
#[must_use]
pub fn path_in_gabion_mount(dir: &Path) -> Option<PathBuf> {
    path_in_cluster(&resolve(dir), &std::fs::read("/proc/self/mountinfo").ok()?)
}

fn path_in_cluster(dir: &Path, mountinfo: &[u8]) -> Option<PathBuf> {
    // Mounts are listed in the order in which they were made, and a later one hides all that is at or below its mount point.
    // The root can be listed late, because it is moved into place at boot, but it hides nothing.
    let is_above = |mount: &Mount| dir.starts_with(&mount.point) && mount.point.parent().is_some();
    let mount = Mount::parse_all(mountinfo).filter(is_above).last()?;
    let path = Path::new(mount.cluster_directory()?)
        .join(mount.root.strip_prefix("/").ok()?)
        .join(dir.strip_prefix(&mount.point).ok()?);
    Some(path.components().collect())
}

/// Returns the source and the mount point in each line of `fstab` that is not a comment.
fn fstab_entries(fstab: &[u8]) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    let lines = fstab.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.filter(|line| !line.starts_with(b"#")).filter_map(|line| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        Some((unescape(fields.next()?), unescape(fields.next()?)))
    })
}

/// Decodes the octal escapes of a mount table, such as `\040` for a space.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        let (byte, rest) = match field {
            [
                b'\\',
                high @ b'0'..=b'3',
                middle @ b'0'..=b'7',
                low @ b'0'..=b'7',
                rest @ ..,
            ] => ((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'), rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(bytes).into(),
        };
        bytes.push(byte);
        field = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_file_system_that_is_not_mounted_is_missing() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path().canonicalize().unwrap();
        std::fs::create_dir(base.join("disk 1")).unwrap();
        std::os::unix::fs::symlink("disk 1", base.join("link")).unwrap();
        let at = base.display();
        let fstab = format!(
            "/dev/a / ext4 defaults\r\n/dev/b none swap sw\n  # {at}/old ext4\n#/dev/c {at}/old ext4\n\n\
             UUID=1\t{at}/disk\\0401/  xfs nofail 0 2\r\n/dev/e {at}/disk2 xfs defaults\n"
        );
        let mountinfo = format!("36 35 98:0 / {at}/disk2 rw - xfs /dev/e rw\n");
        let missing = |dir: &str, mountinfo: &str| {
            let checked = check(&base.join(dir), fstab.as_bytes(), mountinfo.as_bytes());
            checked.err().map(|missing| missing.mount_point)
        };
        let all_mounted = format!("{mountinfo}37 35 98:1 / {at}/disk\\0401 rw - xfs /dev/d rw\n");
        for dir in ["disk 1", "disk 1/new/gabion/", "link/gabion"] {
            assert_eq!(missing(dir, &mountinfo), Some(base.join("disk 1")), "{dir}");
            assert_eq!(missing(dir, &all_mounted), None, "{dir}");
        }
        for dir in ["disk2/gabion", "disk 10", "old/gabion", ""] {
            assert_eq!(missing(dir, &mountinfo), None, "{dir}");
        }
    }

    #[test]
    fn a_mount_point_that_is_listed_through_a_symlink_is_checked() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path().canonicalize().unwrap();
        std::fs::create_dir(base.join("disk")).unwrap();
        std::os::unix::fs::symlink("disk", base.join("link")).unwrap();
        let fstab = format!("LABEL=a {}/link xfs defaults\n", base.display());
        let mounted = format!("36 35 98:0 / {}/disk rw - xfs /dev/e rw\n", base.display());
        let dir = base.join("disk/gabion");
        assert!(check(&dir, fstab.as_bytes(), b"").is_err());
        assert_eq!(check(&dir, fstab.as_bytes(), mounted.as_bytes()), Ok(()));
    }

    #[test]
    fn a_mount_point_may_have_any_bytes_and_a_source_none() {
        let mountinfo = b"2 1 0:5 / /caf\xe9\r\\134 rw shared:1 - fuse.gabion  rw,user_id=7\n";
        let [mount] = <[Mount; 1]>::try_from(Vec::from_iter(Mount::parse_all(mountinfo))).unwrap();
        assert_eq!(mount.point.as_os_str().as_encoded_bytes(), b"/caf\xe9\r\\");
        assert_eq!((mount.is_gabion(), &*mount.source, mount.owner), (true, "", Some(7)));
    }

    #[test]
    fn a_local_path_is_translated_through_the_mount_that_shows_it() {
        let mountinfo = b"1 0 8:1 / / rw - ext4 /dev/a rw\n\
            2 1 0:9 / /mnt rw shared:1 - fuse.gabion gabion:/my\\040team rw\n\
            3 2 8:2 / /mnt/disk rw - xfs /dev/b rw\n\
            5 1 8:3 / /bound/hidden rw - xfs /dev/c rw\n\
            4 1 0:9 /sub /bound rw - fuse.gabion gabion:/ rw\n";
        let cases = [
            ("/mnt/a/b", Some("/my team/a/b")),
            ("/mnt", Some("/my team")),
            ("/bound/a", Some("/sub/a")),
            ("/bound/hidden", Some("/sub/hidden")),
            ("/mnt/disk/a", None),
            ("/mnt2", None),
        ];
        for (dir, expected) in cases {
            assert_eq!(
                path_in_cluster(Path::new(dir), mountinfo),
                expected.map(PathBuf::from),
                "{dir}"
            );
        }
    }
}
