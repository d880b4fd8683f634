//! Writes and removes backups in a directory whose format [`gabion_protocol::backup`] describes.
//!
//! A crash at any point leaves every backup that has a manifest intact: a manifest is written after its files are durable, and
//! is removed before they are.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::Write as _;
use std::num::NonZeroUsize;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use gabion_protocol::backup::{BackupDirectory, Manifest, hash_file};
use gabion_protocol::keys::unhex;
use gabion_protocol::messages::master::{BackupFile, BackupSource};
use gabion_protocol::{ClusterId, ErrorCode, MasterId, WireError, durable};

use crate::Error;
use crate::procedures::tree::local::cannot;

/// The name of a file while it is being written. A later backup overwrites what an interrupted one has left.
const PARTIAL: &str = "partial";

/// A directory of backups that this process has locked.
pub(super) struct BackupWriter {
    directory: BackupDirectory,
    /// The newest manifest that can be read.
    last: Option<Manifest>,
    _lock: File,
}

/// A file that is being written.
pub(super) struct Incoming {
    file: File,
    path: PathBuf,
}

impl Incoming {
    fn create(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(PARTIAL);
        let file = private_file()
            .truncate(true)
            .open(&path)
            .map_err(cannot("create", &path))?;
        Ok(Self { file, path })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.file.write_all(bytes).map_err(cannot("write", &self.path))
    }

    /// Syncs the file, and gives it its final name.
    fn publish(self, name: &Path) -> Result<(), Error> {
        self.file.sync_all().map_err(cannot("write", &self.path))?;
        fs::rename(&self.path, name).map_err(cannot("create", name))
    }
}

impl BackupWriter {
    /// Creates and locks the directory `path`. It must not hold backups of another cluster than `cluster`.
    pub(super) fn open(path: &Path, cluster: ClusterId) -> Result<Self, Error> {
        let directory = BackupDirectory::at(path);
        // Pruning deletes in `files`, and a server's directory has a lock file of its own.
        let is_server = ["identity", "disk.id"].iter().any(|name| path.join(name).exists());
        if is_server || (directory.files().exists() && !directory.manifests().exists()) {
            let message = format!("{} contains files that are not backups", path.display());
            return Err(Error::usage(message, "choose a new or empty directory"));
        }
        create_directory(path)?;
        let lock_path = directory.lock_path();
        let lock = private_file().open(&lock_path).map_err(cannot("create", &lock_path))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => cannot("lock", &lock_path)(error),
            TryLockError::WouldBlock => Error::refused(
                ErrorCode::Busy,
                format!("another process is writing or reading a backup in {}", path.display()),
                "wait for that process to finish, then try again",
            ),
        })?;
        create_directory(&directory.manifests())?;
        create_directory(&directory.files())?;
        let numbers = directory.numbers().map_err(WireError::from)?;
        let last = numbers.iter().rev().find_map(|number| directory.manifest(*number).ok());
        if let Some(other) = last
            .as_ref()
            .map(|last| last.source.cluster)
            .filter(|other| *other != cluster)
        {
            return Err(Error::refused(
                ErrorCode::WrongCluster,
                format!("{} contains backups of another cluster ({other})", path.display()),
                "use a separate directory for each cluster",
            ));
        }
        Ok(Self {
            directory,
            last,
            _lock: lock,
        })
    }

    /// Returns the master that made the last backup.
    pub(super) fn last_master(&self) -> Option<MasterId> {
        self.last.as_ref().map(|last| last.source.master)
    }

    /// Refuses a state that is older than the last backup. It would become the one that a restore takes, and push the good one out.
    pub(super) fn check_newer(&self, source: &BackupSource) -> Result<(), Error> {
        let position = |source: &BackupSource| (source.timeline, source.index);
        if self
            .last
            .as_ref()
            .is_none_or(|last| position(&last.source) <= position(source))
        {
            return Ok(());
        }
        Err(Error::refused(
            ErrorCode::Conflict,
            "refusing to create a backup, because the masters' metadata is older than the last backup",
            "the masters may be running on outdated copies of their directories, or may have been restored; check \
             `gabion admin health`",
        ))
    }

    /// Returns whether the directory has an intact copy of `file`. The copy is read, because damage to a shared file would
    /// otherwise pass into every later backup.
    pub(super) fn has(&self, file: &BackupFile) -> bool {
        self.directory.check(file).is_ok()
    }

    pub(super) fn begin_file(&self) -> Result<Incoming, Error> {
        Incoming::create(&self.directory.files())
    }

    /// Keeps `incoming` as the copy of `file`, if it has the length and checksum that the master has named.
    pub(super) fn keep_file(&self, incoming: Incoming, file: &BackupFile) -> Result<(), Error> {
        if hash_file(&incoming.path).map_err(cannot("read", &incoming.path))? != (file.bytes, file.sha256) {
            return Err(Error::refused(
                ErrorCode::ChecksumMismatch,
                format!("the master's file {} changed while it was being copied", file.name),
                "check the disks of that master and of this machine",
            ));
        }
        incoming.publish(&self.directory.file_path(file))
    }

    /// Completes the backup whose files are all there, and returns its number.
    pub(super) fn publish(&self, manifest: &Manifest) -> Result<u64, Error> {
        sync_directory(&self.directory.files())?;
        let number = self
            .directory
            .numbers()
            .map_err(WireError::from)?
            .last()
            .map_or(1, |last| last + 1);
        let mut incoming = Incoming::create(&self.directory.manifests())?;
        incoming.write(manifest.render().as_bytes())?;
        incoming.publish(&self.directory.manifest_path(number))?;
        sync_directory(&self.directory.manifests())?;
        Ok(number)
    }

    /// Removes all but the newest `keep` backups, and the files that no backup needs. Returns how many backups it has removed.
    pub(super) fn prune(&self, keep: Option<NonZeroUsize>, say: &dyn Fn(&str)) -> Result<usize, Error> {
        let numbers = self.directory.numbers().map_err(WireError::from)?;
        // A backup whose manifest is damaged does not take the place of a usable one.
        let mut usable = numbers
            .iter()
            .rev()
            .filter(|number| self.directory.manifest(**number).is_ok());
        let oldest_kept = keep.and_then(|keep| usable.nth(keep.get() - 1).copied());
        let (old, kept) = numbers.split_at(numbers.partition_point(|number| Some(*number) < oldest_kept));
        for path in old.iter().map(|number| self.directory.manifest_path(*number)) {
            fs::remove_file(&path).map_err(cannot("remove", &path))?;
        }
        sync_directory(&self.directory.manifests())?;
        let mut needed = BTreeSet::new();
        for number in kept {
            match self.directory.manifest(*number) {
                Ok(manifest) => needed.extend(manifest.files.iter().map(|file| file.sha256)),
                Err(error) => {
                    say(&format!(
                        "note: skipped the cleanup of unused files, because the manifest of backup {number} cannot be \
                         read: {error}"
                    ));
                    return Ok(old.len());
                }
            }
        }
        let files = self.directory.files();
        for entry in fs::read_dir(&files).map_err(cannot("list", &files))? {
            let entry = entry.map_err(cannot("list", &files))?;
            // Files with other names are not ours.
            if entry
                .file_name()
                .to_str()
                .and_then(unhex)
                .is_some_and(|hash| !needed.contains(&hash))
            {
                fs::remove_file(entry.path()).map_err(cannot("remove", &entry.path()))?;
            }
        }
        Ok(old.len())
    }
}

/// Returns the options for writing a file that only its owner can read: a backup contains every name in the cluster.
fn private_file() -> fs::OpenOptions {
    let mut options = File::options();
    options.write(true).create(true).mode(0o600);
    options
}

/// Creates a directory and its missing parents, durably.
fn create_directory(path: &Path) -> Result<(), Error> {
    durable::create_dir(path, 0o700).map_err(cannot("create", path))
}

fn sync_directory(path: &Path) -> Result<(), Error> {
    durable::sync_dir(path).map_err(cannot("sync", path))
}
