//! What is known about each disk and descriptor.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::Faults;
use super::file::File;
use super::names::UnsyncedNames;

static DISKS: Mutex<Disks> = Mutex::new(Disks {
    mounted: Vec::new(),
    descriptors: BTreeMap::new(),
    names: UnsyncedNames(Vec::new()),
    sync_time: Duration::ZERO,
    calls: 0,
});

/// Runs `work` on the state of all disks. File operations within it reach the real C library.
pub(super) fn with_disks<T>(work: impl FnOnce(&mut Disks) -> T) -> T {
    crate::outside(|| work(&mut DISKS.lock().unwrap_or_else(PoisonError::into_inner)))
}

pub(super) struct Disks {
    pub(super) mounted: Vec<Disk>,
    pub(super) descriptors: BTreeMap<c_int, Descriptor>,
    pub(super) names: UnsyncedNames,
    /// Every sync takes this much longer.
    pub(super) sync_time: Duration,
    calls: u64,
}

impl Disks {
    /// Numbers a call, so that a sync can tell which changes came before it.
    pub(super) fn next_call(&mut self) -> u64 {
        self.calls += 1;
        self.calls
    }

    pub(super) fn file(&self, inode: u64) -> Option<&File> {
        self.mounted.iter().rev().find_map(|disk| disk.files.get(&inode))
    }

    /// Returns the index of the disk that contains `path`.
    pub(super) fn containing(&self, path: &Path) -> Option<usize> {
        self.mounted.iter().rposition(|disk| path.starts_with(&disk.dir))
    }
}

/// An open file or directory on a disk.
#[derive(Clone, Copy)]
pub(super) struct Descriptor {
    pub(super) disk: usize,
    pub(super) inode: u64,
    pub(super) is_direct: bool,
    pub(super) appends: bool,
}

pub(super) struct Disk {
    pub(super) dir: PathBuf,
    pub(super) capacity: u64,
    /// The space that another program has taken.
    pub(super) foreign_bytes: u64,
    pub(super) faults: Faults,
    /// The files that have a name, by inode number. These numbers differ between runs, so their order must not matter.
    pub(super) files: BTreeMap<u64, File>,
    pub(super) written_bytes: u64,
    /// The part of `written_bytes` that came from gathering writes of nothing but zeros.
    pub(super) written_zeros: u64,
}

impl Disk {
    pub(super) fn new(dir: PathBuf, capacity: u64) -> Self {
        Self {
            dir,
            capacity,
            foreign_bytes: 0,
            faults: Faults::default(),
            files: BTreeMap::new(),
            written_bytes: 0,
            written_zeros: 0,
        }
    }

    pub(super) fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
        self.foreign_bytes = 0;
        if let Some(free_bytes) = faults.free_bytes {
            self.foreign_bytes = self.free_bytes().saturating_sub(free_bytes);
        }
        if faults.read_error_percent > 0 {
            self.files.values_mut().for_each(|file| file.is_cached = false);
        }
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let used: u64 = self.files.values().map(File::allocated_bytes).sum();
        self.capacity.saturating_sub(used + self.foreign_bytes)
    }

    /// Returns whether the file `inode` can grow to `length` bytes.
    pub(super) fn has_space_for(&self, inode: u64, length: u64) -> bool {
        let allocated = self.files.get(&inode).map_or(0, File::allocated_bytes);
        length <= allocated || (!self.faults.is_over_quota && length - allocated <= self.free_bytes())
    }
}
