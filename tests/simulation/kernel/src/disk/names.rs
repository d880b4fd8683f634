//! The creations, renames and removals that a power cut can still undo.
//!
//! The changes of one directory become durable in order, but independently of other directories and of the files' data. A rename
//! changes two names atomically, even in two directories.

use std::collections::BTreeMap;
use std::ffi::{OsString, c_int};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::file::File;

/// The unsynced changes of all directories, oldest first.
pub(super) struct UnsyncedNames(pub(super) Vec<NameChange>);

pub(super) struct NameChange {
    /// The number of the call that has made the change.
    pub(super) call: u64,
    /// The inode number of the directory.
    pub(super) directory: u64,
    pub(super) name: OsString,
    /// What had the name before, unless it was free.
    pub(super) former: Option<Former>,
}

/// A file or directory that has lost a name.
pub(super) struct Former {
    /// Keeps the content, and prevents the reuse of the inode number.
    pub(super) handle: OwnedFd,
    /// What was known about a file at that time.
    pub(super) file: Option<File>,
}

/// Returns a path for whatever `fd` refers to, even if that has no name.
pub(super) fn path_of(fd: c_int) -> PathBuf {
    format!("/proc/self/fd/{fd}").into()
}

impl UnsyncedNames {
    fn of(&self, directory: u64) -> impl DoubleEndedIterator<Item = &NameChange> {
        self.0.iter().filter(move |change| change.directory == directory)
    }

    /// Makes the changes of `directory` durable, up to those of `last_call`.
    pub(super) fn sync(&mut self, directory: u64, last_call: u64) {
        let is_covered = |change: &mut NameChange| change.directory == directory && change.call <= last_call;
        let calls = Vec::from_iter(self.0.extract_if(.., is_covered).map(|change| change.call));
        for call in calls {
            if let Ok(other_half) = self.0.binary_search_by_key(&call, |change| change.call) {
                self.sync(self.0[other_half].directory, call);
            }
        }
    }

    /// Makes none, some or all changes of `directory` durable, as a file system does in the background.
    pub(super) fn sync_some(&mut self, directory: u64, random: &mut fastrand::Rng) {
        let calls = Vec::from_iter(self.of(directory).map(|change| change.call));
        if let Some(call) = random.choice(calls).filter(|_| random.bool()) {
            self.sync(directory, call);
        }
    }

    /// Passes the changes of `directory` on to its `copy`.
    pub(super) fn transfer(&mut self, directory: u64, copy: u64) {
        let changes = self.0.iter_mut().filter(|change| change.directory == directory);
        changes.for_each(|change| change.directory = copy);
    }

    /// Lists `directory` without its unsynced changes. A file that returns comes with its last known state.
    pub(super) fn list_durable(&self, directory: &Path) -> io::Result<Listing> {
        let mut listing = list(directory)?;
        for NameChange { name, former, .. } in self.of(directory.metadata()?.ino()).rev() {
            match former {
                Some(Former { handle, file }) => {
                    listing.insert(name.clone(), (path_of(handle.as_raw_fd()), file.clone()))
                }
                None => listing.remove(name),
            };
        }
        Ok(listing)
    }
}

/// The names in a directory, and where their content is.
pub(super) type Listing = BTreeMap<OsString, (PathBuf, Option<File>)>;

pub(super) fn list(directory: &Path) -> io::Result<Listing> {
    let entries = directory.read_dir()?;
    entries
        .map(|entry| entry.map(|entry| (entry.file_name(), (entry.path(), None))))
        .collect()
}
