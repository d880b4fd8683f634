//! Faults of the servers' disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use gabion_simulated_kernel::{self as kernel, Host, disk};
use walkdir::WalkDir;

use super::damage::{damage_disk, damaged_server, flip_bit, mark_damaged, replace_disk};
use super::victim::{OPERATION_MAX, last_for};
use crate::{cluster, trace};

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
    /// A bit flips in the log, the index or the identity of a disk.
    DamagedRecords,
}

pub(super) const ALL: &[Fault] = &[
    Fault::Slow,
    Fault::Hang,
    Fault::Full,
    Fault::OverQuota,
    Fault::ReadErrors,
    Fault::WriteErrors,
    Fault::FlippedBits,
    Fault::DamagedRecords,
];

/// Gives some seeds the syncs of hard disks, on all servers and from the start.
pub(crate) fn choose_sync_time() {
    if fastrand::u8(..6) == 0 {
        let time = Duration::from_millis(fastrand::u64(5..=40));
        trace::count("seeds with slow syncs");
        tracing::info!(?time, "all syncs are slow");
        disk::set_sync_time(time);
    }
}

/// Ends some seeds with an election on disks that are overloaded.
pub(crate) async fn elect_with_very_slow_syncs() {
    let Some(leader) = cluster::leader().filter(|_| fastrand::u8(..16) == 0) else {
        return;
    };
    disk::set_sync_time(Duration::from_millis(400));
    cluster::crash(leader);
    let committed = tokio::time::timeout(OPERATION_MAX, cluster::admin().operator().mark_hash()).await;
    assert!(
        matches!(committed, Ok(Ok(_))),
        "the masters commit nothing: {committed:?}"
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
            Self::ReadErrors | Self::FlippedBits | Self::DamagedRecords => may_be_damaged,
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
            Self::DamagedRecords => return damage_disk(host, duration).await,
        }
        let has_errors = matches!(self, Self::ReadErrors | Self::WriteErrors);
        let mut dirs = vec![cluster::dir(host)];
        if cluster::chunkservers().contains(&host) {
            dirs.extend(cluster::disks(host));
            if has_errors {
                mark_damaged(host);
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

/// Stops a server, and returns a copy of its directory for [`roll_back`].
pub(crate) async fn stop_and_copy(server: Host) -> PathBuf {
    // The next process gets a new directory, so this one stays as it is.
    let copy = cluster::dir(server);
    cluster::stop(server).await;
    copy
}

/// Kills a server, and replaces its directory with an older copy.
pub(crate) fn roll_back(server: Host, copy: &Path) {
    cluster::crash(server);
    mark_damaged(server);
    std::fs::remove_dir_all(cluster::dir(server)).expect("the directory can be removed");
    disk::move_to_copy(copy, &cluster::dir(server), false);
}

/// Kills a chunkserver, and gives it empty disks.
pub(crate) fn wipe(server: Host) {
    (0..cluster::disks(server).len()).for_each(|disk| replace_disk(server, disk));
}
