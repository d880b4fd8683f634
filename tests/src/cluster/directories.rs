//! Where a test cluster keeps its files.

use std::env::temp_dir;
use std::path::Path;

use tempfile::TempDir;

use super::Plan;
use crate::{GIB, long};

const TMPFS: &str = "/dev/shm";
/// With less free space, the clusters of concurrent tests could fill the tmpfs.
const TMPFS_FREE_MIN: u64 = 6 * GIB;

/// The temporary directories of one cluster.
#[derive(Debug)]
pub(super) struct Directories {
    /// Holds the keys, and the servers' settings, logs and data.
    pub(super) servers: TempDir,
    /// Holds the test's own files. Tests expect the features of an ordinary file system here, so it is never put on the tmpfs.
    pub(super) scratch: TempDir,
}

impl Directories {
    /// A cluster with one master lives on the tmpfs, where no sync waits for the disk writes of other tests. All other clusters
    /// use the real disk, and so do all clusters at full size.
    pub(super) fn new(plan: &mut Plan) -> Self {
        let servers = match plan.left_in.take() {
            Some(dir) => dir,
            None if plan.masters == 1 && !long() && tmpfs_has_space() => create_in(Path::new(TMPFS)),
            None => create_in(&temp_dir()),
        };
        let scratch = create_in(&temp_dir());
        Self { servers, scratch }
    }

    /// Leaves the directories behind when the cluster ends, and prints their paths.
    pub(super) fn keep(&mut self) {
        for dir in [&mut self.servers, &mut self.scratch] {
            dir.disable_cleanup(true);
            eprintln!("kept: {}", dir.path().display());
        }
    }
}

fn tmpfs_has_space() -> bool {
    rustix::fs::statvfs(TMPFS).is_ok_and(|space| space.f_bavail * space.f_frsize >= TMPFS_FREE_MIN)
}

fn create_in(parent: &Path) -> TempDir {
    TempDir::with_prefix_in("gabion-test-", parent).expect("a temporary directory can be created")
}
