//! Faults of the servers' disks.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, Host, disk};
use walkdir::WalkDir;

use super::victim::{OPERATION_MAX, last_for};
use crate::cluster;

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    Slow,
    Hang,
    /// Another program takes all or nearly all free space.
    Full,
    /// No file can grow, although the disk reports free space.
    OverQuota,
    ReadErrors,
    WriteErrors,
    /// Bits flip in the files of large chunks.
    FlippedBits,
}

pub(super) const ALL: &[Fault] = &[
    Fault::Slow,
    Fault::Hang,
    Fault::Full,
    Fault::OverQuota,
    Fault::ReadErrors,
    Fault::WriteErrors,
    Fault::FlippedBits,
];

static DAMAGED: OnceLock<Host> = OnceLock::new();

/// Returns the one chunkserver whose replicas a fault may have damaged.
pub(crate) fn damaged_server() -> Option<Host> {
    DAMAGED.get().copied()
}

fn mark_damaged(server: Host) {
    assert_eq!(
        *DAMAGED.get_or_init(|| server),
        server,
        "only one server may be damaged"
    );
}

impl Fault {
    pub(super) fn applies_to(self, host: Host) -> bool {
        let (is_master, is_chunkserver) = (
            cluster::masters().contains(&host),
            cluster::chunkservers().contains(&host),
        );
        let may_be_damaged = is_chunkserver && damaged_server().is_none_or(|damaged| damaged == host);
        match self {
            Self::Slow | Self::Hang | Self::Full => is_master || is_chunkserver,
            Self::OverQuota => is_chunkserver,
            Self::WriteErrors => is_master || may_be_damaged,
            Self::ReadErrors | Self::FlippedBits => may_be_damaged,
        }
    }

    pub(super) async fn inject(self, host: Host, duration: Duration) {
        let mut faults = disk::Faults::default();
        match self {
            Self::Slow => faults.delay = Duration::from_millis(fastrand::u64(10..400)),
            Self::Hang => faults.hangs_until = kernel::now() + duration + OPERATION_MAX,
            Self::Full => faults.free_bytes = Some(if fastrand::bool() { 0 } else { fastrand::u64(..8 << 20) }),
            Self::OverQuota => faults.is_over_quota = true,
            Self::ReadErrors => faults.read_error_percent = fastrand::u8(5..=100),
            Self::WriteErrors => faults.write_error_percent = fastrand::u8(2..=50),
            Self::FlippedBits => return flip_some_bits(host),
        }
        let has_errors = matches!(self, Self::ReadErrors | Self::WriteErrors);
        let mut dirs = vec![cluster::dir(host)];
        if cluster::chunkservers().contains(&host) {
            dirs.extend(cluster::disks(host));
            if has_errors {
                DAMAGED.get_or_init(|| host);
            }
        }
        // A server may notice the fault only after it has ended.
        if has_errors || matches!(self, Self::Full | Self::OverQuota) {
            cluster::tolerate_exits(host, true);
        }
        disk::set_faults(&dirs[fastrand::usize(..dirs.len())], faults);
        last_for(duration).await;
        disk::set_faults(&cluster::dir(host), disk::Faults::default());
        // A disk that has failed stays out of service until its server is restarted.
        if has_errors {
            cluster::crash(host);
            cluster::start(host);
        }
    }
}

fn flip_some_bits(host: Host) {
    let mut files = chunk_files(host);
    fastrand::shuffle(&mut files);
    for path in files.iter().take(fastrand::usize(1..=6)) {
        flip_bit(host, path, fastrand::u64(..));
    }
}

/// Returns the files of the large chunks on a chunkserver.
pub(crate) fn chunk_files(host: Host) -> Vec<PathBuf> {
    let disks = cluster::disks(host);
    let entries = disks
        .iter()
        .flat_map(|disk| WalkDir::new(disk.join("data")).min_depth(2));
    let mut files: Vec<_> = kernel::outside(|| entries.flatten().map(walkdir::DirEntry::into_path).collect());
    files.sort();
    files
}

/// Flips a bit in a file of `host`. The `offset` wraps around at the end of the file.
pub(crate) fn flip_bit(host: Host, path: &Path, offset: u64) {
    mark_damaged(host);
    tracing::info!(%host, file = ?path.file_name(), "a bit flips");
    let flipped = kernel::outside(|| {
        let file = File::options().read(true).write(true).open(path)?;
        let Some(offset) = offset.checked_rem(file.metadata()?.len()) else {
            return Ok(());
        };
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[byte[0] ^ 1], offset)
    });
    flipped.expect("the file is writable");
}

/// Stops a server, and returns a copy of its directory for [`roll_back`].
pub(crate) async fn stop_and_copy(server: Host) -> PathBuf {
    // The next process gets a new directory, so this one stays as it is.
    let copy = cluster::dir(server);
    cluster::stop(server).await;
    copy
}

/// Kills a server, and replaces its directory with an older copy.
pub(crate) fn roll_back(server: Host, copy: &Path) {
    destroy(server);
    disk::move_to_copy(copy, &cluster::dir(server), false);
}

/// Kills a chunkserver, and gives it empty disks.
pub(crate) fn wipe(server: Host) {
    destroy(server);
    for dir in cluster::disks(server) {
        kernel::outside(|| std::fs::create_dir_all(&dir)).expect("a directory can be created");
        disk::mount(&dir, cluster::shape().disk_mib << 20);
    }
}

fn destroy(server: Host) {
    cluster::crash(server);
    if cluster::chunkservers().contains(&server) {
        mark_damaged(server);
    }
    let dir = cluster::dir(server);
    kernel::outside(|| std::fs::remove_dir_all(dir)).expect("the directory can be removed");
}
