//! The machine that this process runs on: what identifies it, and how much of its memory the process may use.

use std::path::Path;

use serde::{Deserialize, Serialize};

/// Tells machines apart, however many addresses each one has **[format]**. A container with its own network counts as a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MachineTag(pub [u8; 4]);

impl MachineTag {
    /// Returns the tag of this machine, which is derived from its boot id and network namespace, or else from its name.
    #[must_use]
    pub fn own() -> Self {
        let of_kernel = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").and_then(|boot| {
            let namespace = std::fs::read_link("/proc/self/ns/net")?;
            Ok(format!("{boot}{}", namespace.display()).into_bytes())
        });
        let identity = of_kernel.unwrap_or_else(|_| rustix::system::uname().nodename().to_bytes().to_vec());
        Self(crc32fast::hash(&identity).to_be_bytes())
    }
}

/// Returns the machine's memory in bytes, or the limit of this process's control group if that is lower.
#[must_use]
pub fn memory_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    #[allow(clippy::useless_conversion, reason = "the type is narrower on 32-bit machines")]
    let installed = u64::from(machine.totalram).saturating_mul(machine.mem_unit.into());
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = group_limit(&groups, |file| std::fs::read_to_string(file).ok());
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
