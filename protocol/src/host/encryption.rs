//! Detects whether a directory is on encrypted devices, by following its block device through sysfs.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{major, minor};

use crate::messages::master::DiskEncryption;

/// The prefixes that cryptsetup gives the UUIDs of encrypting devices. Those of dm-verity and dm-integrity also begin with `CRYPT-`.
const ENCRYPTING: [&str; 3] = ["CRYPT-LUKS1-", "CRYPT-LUKS2-", "CRYPT-PLAIN-"];
/// The most devices that are followed on top of each other.
const DEPTH_MAX: usize = 16;

/// Returns the encryption of the file system that holds `dir`, which need not exist yet. `is_declared` is the server's setting.
#[must_use]
pub fn of_directory(dir: &Path, is_declared: bool) -> DiskEncryption {
    let dir = super::mounts::resolve(dir);
    let found = dir.ancestors().find_map(|existing| fs::metadata(existing).ok());
    of_device(found.map(|found| found.dev()), is_declared)
}

/// As [`of_directory`], for the device number of a file system. It does not touch the disk.
#[must_use]
pub fn of_device(number: Option<u64>, is_declared: bool) -> DiskEncryption {
    match number {
        _ if is_declared => DiskEncryption::Declared,
        Some(number) => follow(
            format!("/sys/dev/block/{}:{}", major(number), minor(number)).as_ref(),
            0,
        ),
        None => DiskEncryption::Unknown,
    }
}

/// Returns the encryption of the device that has the directory `device` in sysfs.
fn follow(device: &Path, depth: usize) -> DiskEncryption {
    let uuid = fs::read_to_string(device.join("dm/uuid")).unwrap_or_default();
    if ENCRYPTING.iter().any(|prefix| uuid.starts_with(prefix)) {
        return DiskEncryption::Yes;
    }
    if depth == DEPTH_MAX || device.join("loop").exists() {
        return DiskEncryption::Unknown;
    }
    if device.join("partition").exists() {
        return follow(&device.join(".."), depth + 1);
    }
    let Ok(lower) = fs::read_dir(device.join("slaves")) else {
        return DiskEncryption::Unknown;
    };
    let lower = lower.map(|entry| entry.map_or(DiskEncryption::Unknown, |entry| follow(&entry.path(), depth + 1)));
    lower.min().unwrap_or(DiskEncryption::No)
}

#[cfg(test)]
mod tests {
    use super::DiskEncryption::{No, Unknown, Yes};
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_volume_is_encrypted_only_if_every_path_to_a_disk_is() {
        let sysfs = tempfile::tempdir().unwrap();
        // Each device has a file with some content, and the devices below it.
        for (name, file, content, lower, expected) in [
            ("sda", "size", "1", "", No),
            ("sda/sda1", "partition", "1", "", No),
            ("luks2", "dm/uuid", "CRYPT-LUKS2-0f-data\n", "sda/sda1", Yes),
            ("luks1", "dm/uuid", "CRYPT-LUKS1-0f-data\n", "sda", Yes),
            ("integrity", "dm/uuid", "CRYPT-INTEGRITY-data\n", "sda", No),
            ("raid", "md/level", "raid1", "luks1 luks2", Yes),
            ("raid/raid1", "partition", "1", "", Yes),
            ("lvm-on-raid", "dm/uuid", "LVM-a", "raid/raid1", Yes),
            ("half-plain", "dm/uuid", "LVM-b", "luks1 sda/sda1", No),
            ("loop0", "loop/backing_file", "/image", "", Unknown),
            ("half-unknown", "dm/uuid", "LVM-c", "luks1 missing", Unknown),
            ("circle", "dm/uuid", "LVM-d", "circle", Unknown),
        ] {
            let device = sysfs.path().join(name);
            fs::create_dir_all(device.join(file).parent().unwrap()).unwrap();
            fs::write(device.join(file), content).unwrap();
            fs::create_dir(device.join("slaves")).unwrap();
            for (index, lower) in lower.split_whitespace().enumerate() {
                std::os::unix::fs::symlink(sysfs.path().join(lower), device.join(format!("slaves/{index}"))).unwrap();
            }
            assert_eq!(follow(&device, 0), expected, "{name}");
        }
    }
}
