//! The settings of a store and its disks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use gabion_protocol::buffer::Pool;
use gabion_protocol::{ClusterId, StorageClass};

/// The settings a store is opened with.
#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// The data directories, one per disk.
    pub dirs: Vec<PathBuf>,
    /// The directories whose class is configured, and not detected.
    pub classes: BTreeMap<PathBuf, StorageClass>,
    /// The cluster the directories must belong to.
    pub cluster: ClusterId,
    /// Bytes kept free on each disk; `None` for 1 GiB or a twentieth of the disk, whichever is less.
    pub reserve: Option<u64>,
    /// Whether data is written past the page cache (`O_DIRECT`) where the file system allows it.
    pub direct_io: bool,
    /// Whether several directories may be on one file system without a warning.
    pub allow_shared_disks: bool,
    /// The pool of aligned buffers that direct writes need.
    pub pool: Pool,
    /// Timeout for one piece of work on a disk, after which the disk counts as hanging: [`super::DISK_TIMEOUT`].
    pub patience: Duration,
}
