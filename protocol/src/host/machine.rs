//! The machine that this process runs on: what identifies it and its disks, and how much of its memory the process may use.

use std::fs;
use std::path::Path;

use rustix::fs::{major, makedev, minor};
use serde::{Deserialize, Serialize};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Tells machines apart, however many addresses each one has **[format]**. A container with its own network counts as a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MachineTag(pub [u8; 4]);

impl MachineTag {
    /// Returns the tag of this machine, which is derived from its boot id and network namespace, or else from its name.
    #[must_use]
    pub fn own() -> Self {
        let of_kernel = fs::read_to_string(BOOT_ID).and_then(|boot| {
            let namespace = fs::read_link("/proc/self/ns/net")?;
            Ok(format!("{boot}{}", namespace.display()).into_bytes())
        });
        let identity = of_kernel.unwrap_or_else(|_| rustix::system::uname().nodename().to_bytes().to_vec());
        Self(crc32fast::hash(&identity).to_be_bytes())
    }
}

/// Returns an id that all processes on this kernel share, even those in containers. It is the boot id, or else the machine's name.
#[must_use]
pub fn kernel_id() -> String {
    fs::read_to_string(BOOT_ID).map_or_else(
        |_| rustix::system::uname().nodename().to_string_lossy().into_owned(),
        |boot| boot.trim().to_owned(),
    )
}

/// Returns the numbers of the whole disks below the file system on `device`. A device that sysfs does not know counts as a disk.
#[must_use]
pub fn disks_below(device: u64) -> Vec<u64> {
    let disks = whole_disks(format!("/sys/dev/block/{}:{}", major(device), minor(device)).as_ref());
    if disks.is_empty() { vec![device] } else { disks }
}

/// Follows partitions, volumes and arrays down from the device that has the directory `device` in sysfs.
fn whole_disks(device: &Path) -> Vec<u64> {
    if device.join("partition").exists() {
        return whole_disks(&device.join(".."));
    }
    let lower = fs::read_dir(device.join("slaves")).into_iter().flatten().flatten();
    let lower = Vec::from_iter(lower.flat_map(|entry| whole_disks(&entry.path())));
    let own = || {
        let number = fs::read_to_string(device.join("dev")).ok()?;
        let (major, minor) = number.trim().split_once(':')?;
        Some(makedev(major.parse().ok()?, minor.parse().ok()?))
    };
    if lower.is_empty() { Vec::from_iter(own()) } else { lower }
}

/// Returns the machine's memory in bytes, or the limit of this process's control group if that is lower.
#[must_use]
pub fn memory_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    #[allow(clippy::useless_conversion, reason = "the type is narrower on 32-bit machines")]
    let installed = u64::from(machine.totalram).saturating_mul(machine.mem_unit.into());
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = group_limit(&groups, |file| fs::read_to_string(file).ok());
    limit.map_or(installed, |limit| limit.min(installed))
}

/// Returns the lowest memory limit of the control groups in `groups`, the text of `/proc/self/cgroup`, and of their parents.
fn group_limit(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        // A group without a limit says "max".
        let limits = groups.filter_map(|group| read(&Path::new(root).join(group).join(file))?.trim().parse().ok());
        limits.min()
    };
    groups.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_and_volumes_lead_to_their_disks() {
        let (sysfs, [a, b]) = (tempfile::tempdir().unwrap(), [makedev(8, 0), makedev(8, 16)]);
        for (name, number, lower, expected) in [
            ("sda", "8:0\n", "", vec![a]),
            ("sda/sda1", "8:1\n", "", vec![a]),
            ("sdb", "8:16\n", "", vec![b]),
            ("raid", "9:0\n", "sda/sda1 sdb", vec![a, b]),
            ("volume", "253:0\n", "raid", vec![a, b]),
        ] {
            let device = sysfs.path().join(name);
            fs::create_dir_all(device.join("slaves")).unwrap();
            fs::write(device.join("dev"), number).unwrap();
            if name.contains('/') {
                fs::write(device.join("partition"), "1").unwrap();
            }
            for (index, lower) in lower.split_whitespace().enumerate() {
                std::os::unix::fs::symlink(sysfs.path().join(lower), device.join(format!("slaves/{index}"))).unwrap();
            }
            let mut disks = whole_disks(&device);
            disks.sort_unstable();
            assert_eq!(disks, expected, "{name}");
        }
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_applies() {
        let files = [
            ("/sys/fs/cgroup/a/memory.max", "1000\n"),
            ("/sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("/sys/fs/cgroup/a/b/c/memory.max", "2000\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
        ];
        let read = |file: &Path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == file);
            found.map(|(_, text)| (*text).to_owned())
        };
        assert_eq!(group_limit("0::/a/b/c\n", read), Some(1000));
        assert_eq!(group_limit("0::/other\n", read), None);
        assert_eq!(group_limit("5:cpu:/a\n4:memory:/container/1\n", read), Some(3000));
        assert_eq!(group_limit("", read), None);
        assert!(memory_bytes() > 1 << 20);
    }
}
