//! Reports that the kernel's NFS server has delegated a file of the mount to a client.
//!
//! That client reads its cache until the server recalls the delegation. The server does so only for changes on its own machine, and FUSE
//! can neither refuse a delegation nor recall one. Only the setting `fs.leases-enable` prevents them, and it applies to the whole machine.

use std::time::Duration;

/// The time between two looks at the kernel's table of locks.
const PERIOD: Duration = Duration::from_secs(10);

/// Logs an error once a file is delegated on the mount that has the number `device`.
pub(crate) async fn report(device: String) {
    loop {
        tokio::time::sleep(PERIOD).await;
        // Reading the table holds up all lock calls of the machine, so it is read only where the server is loaded.
        if tokio::fs::try_exists("/proc/net/rpc/nfsd").await.unwrap_or(false)
            && let Ok(locks) = tokio::fs::read_to_string("/proc/locks").await
            && has_delegation(&locks, &device)
        {
            return tracing::error!(
                "the NFS server has delegated files of this mount, so its clients keep reading old content after another machine \
                 has written; set `fs.leases-enable = 0` with sysctl, and restart the NFS server"
            );
        }
    }
}

/// Returns whether the table `locks` lists a delegation on `device`. The table has hexadecimal device numbers, and `device` is decimal.
fn has_delegation(locks: &str, device: &str) -> bool {
    let is_on_device = |file: &str| {
        let numbers = file.split(':').map(|number| u32::from_str_radix(number, 16).ok());
        numbers.take(2).eq(device.split(':').map(|number| number.parse().ok()))
    };
    locks.lines().any(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        matches!(words[..], [_, "DELEG", _, _, _, file, ..] if is_on_device(file))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_delegation_on_this_mount_counts() {
        let locks = "1: POSIX  ADVISORY  WRITE 77 00:2c:5 0 EOF\n2: DELEG  ACTIVE    READ 912 00:2d:6 0 EOF\n";
        let found = ["0:44", "0:45", "8:45"].map(|device| has_delegation(locks, device));
        assert_eq!(found, [false, true, false]);
    }
}
