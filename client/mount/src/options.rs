//! What to mount where, and how.

use std::path::PathBuf;
use std::time::Duration;

use gabion_client::{Config, FsPath};

/// With less memory, a buffer would not hold the kernel's largest write.
pub(crate) const MEMORY_BYTES_MIN: u64 = 32 << 20;

/// The options of [`crate::mount`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct MountOptions {
    /// How to reach the cluster. Its `wait` is how long a program's call waits for an unavailable cluster.
    pub config: Config,
    /// The directory of the cluster.
    pub directory: FsPath,
    /// The local directory at which it appears.
    pub mountpoint: PathBuf,
    /// Whether all changes are refused.
    pub read_only: bool,
    /// Whether other users of this machine may access the mount.
    pub allow_other: bool,
    /// Whether the kernel allows ID-mapped mounts of this one. It then hides who makes each call. This needs `allow_other`.
    pub allow_idmap: bool,
    /// How far open files may lag behind changes on other machines. With zero, the mount also takes no leases.
    pub cache: Duration,
    /// The limit for buffers, read-ahead and caches. It must be at least 32 MiB.
    pub memory_bytes: u64,
    /// Whether removed files are deleted permanently.
    pub bypass_trash: bool,
    /// Whether file locks apply only within this mount.
    pub local_locks: bool,
    /// Whether changes to small files are queued, and are durable only after `fsync`. [`KernelFlag::Sync`] overrides this.
    pub write_back: bool,
    /// The owner to show for every file.
    pub uid: Option<u32>,
    /// The group to show for every file.
    pub gid: Option<u32>,
    /// Whether the kernel applies POSIX ACLs. Otherwise it sees modes that allow nobody more than the ACLs do.
    pub acl: bool,
    /// Whether owners and groups are stored as numbers instead of names.
    pub numeric_ids: bool,
    /// Mount flags for the kernel.
    pub flags: Vec<KernelFlag>,
}

impl MountOptions {
    /// Returns the default options for mounting `directory` at `mountpoint`.
    #[must_use]
    pub fn new(config: Config, directory: FsPath, mountpoint: impl Into<PathBuf>) -> Self {
        Self {
            config,
            directory,
            mountpoint: mountpoint.into(),
            read_only: false,
            allow_other: false,
            allow_idmap: false,
            cache: Duration::from_secs(1),
            memory_bytes: 1 << 30,
            bypass_trash: false,
            local_locks: false,
            write_back: false,
            uid: None,
            gid: None,
            acl: true,
            numeric_ids: false,
            flags: Vec::new(),
        }
    }

    /// Returns the directory and the options that cannot change while the kernel's connection lasts **[format]**.
    pub(crate) fn fixed(&self, has_acls: bool) -> String {
        let has = |flag| self.flags.contains(&flag);
        let options = [
            // Earlier releases would ignore the umask on such a connection, and refuse it because of this word.
            (has_acls, "--acl "),
            (self.read_only, "--read-only "),
            (self.allow_other, "--allow-other "),
            (self.allow_idmap, "--allow-idmap "),
            (self.local_locks, "--local-locks "),
            (has(KernelFlag::Noexec), "--flags=noexec "),
            (has(KernelFlag::Suid), "--flags=suid "),
            (has(KernelFlag::Sync), "--flags=sync "),
        ];
        let given = options
            .into_iter()
            .filter_map(|(is_set, option)| is_set.then_some(option));
        given.chain([self.directory.as_str()]).collect()
    }

    /// Returns whether every write must be durable when it returns.
    pub(crate) fn is_sync(&self) -> bool {
        self.flags.contains(&KernelFlag::Sync)
    }
}

/// A flag that the kernel enforces, as described in mount(8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
#[non_exhaustive]
pub enum KernelFlag {
    Noexec,
    Suid,
    Sync,
}
