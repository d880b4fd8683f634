//! What is known about each disk, file and descriptor.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::c_int;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::Faults;

/// Space is allocated, and unsynced data is lost, in units of this size.
pub(super) const PAGE_BYTES: u64 = 4096;

static DISKS: Mutex<Disks> = Mutex::new(Disks {
    mounted: Vec::new(),
    descriptors: BTreeMap::new(),
});

/// Runs `work` on the state of all disks. File operations within it reach the real C library.
pub(super) fn with_disks<T>(work: impl FnOnce(&mut Disks) -> T) -> T {
    crate::outside(|| work(&mut DISKS.lock().unwrap_or_else(PoisonError::into_inner)))
}

pub(super) struct Disks {
    pub(super) mounted: Vec<Disk>,
    pub(super) descriptors: BTreeMap<c_int, Descriptor>,
}

impl Disks {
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
    /// The files that were created since their directory was synced, by the directory's inode number.
    pub(super) unsynced_names: BTreeMap<u64, BTreeSet<u64>>,
}

impl Disk {
    pub(super) fn new(dir: PathBuf, capacity: u64) -> Self {
        Self {
            dir,
            capacity,
            foreign_bytes: 0,
            faults: Faults::default(),
            files: BTreeMap::new(),
            unsynced_names: BTreeMap::new(),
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

#[derive(Clone)]
pub(super) struct File {
    pub(super) length: u64,
    /// A power cut leaves at least this length.
    pub(super) synced_length: u64,
    /// The file contains only zeros from here on.
    written_length: u64,
    /// The unsynced writes that did not extend the file, oldest first.
    overwrites: Vec<Overwrite>,
    pub(super) is_cached: bool,
}

#[derive(Clone)]
struct Overwrite {
    range: Range<u64>,
    /// The previous content of the range, without the zeros at its end.
    previous: Vec<u8>,
}

impl File {
    /// Returns a file whose `length` bytes are durable.
    pub(super) fn synced(length: u64) -> Self {
        Self {
            length,
            synced_length: length,
            written_length: length,
            overwrites: Vec::new(),
            is_cached: length == 0,
        }
    }

    fn allocated_bytes(&self) -> u64 {
        self.length.next_multiple_of(PAGE_BYTES)
    }

    pub(super) fn resize(&mut self, length: u64) {
        self.length = length;
        self.synced_length = self.synced_length.min(length);
        self.written_length = self.written_length.min(length);
    }

    /// Records that `range` is about to be written through `fd`.
    pub(super) fn record_write(&mut self, fd: c_int, range: Range<u64>) {
        if range.start < self.length {
            let mut previous = vec![0; range.end.min(self.written_length).saturating_sub(range.start) as usize];
            if !previous.is_empty() {
                let read = reopen(fd).and_then(|file| file.read_exact_at(&mut previous, range.start));
                read.expect("the file is as long as recorded");
            }
            let range = range.start..range.end.min(self.length);
            self.overwrites.push(Overwrite { range, previous });
        }
        self.length = self.length.max(range.end);
        self.written_length = self.written_length.max(range.end);
    }

    pub(super) fn record_sync(&mut self) {
        self.synced_length = self.length;
        self.overwrites.clear();
    }

    /// Undoes the unsynced overwrites in `content`, for each page for which `is_lost` returns true.
    pub(super) fn undo_overwrites(
        &mut self,
        content: &std::fs::File,
        mut is_lost: impl FnMut() -> bool,
    ) -> io::Result<()> {
        while let Some(Overwrite { range, previous }) = self.overwrites.pop() {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            bytes[..previous.len()].copy_from_slice(&previous);
            bytes.truncate(self.length.saturating_sub(range.start) as usize);
            let page_bytes = PAGE_BYTES as usize;
            for (offset, page) in range.step_by(page_bytes).zip(bytes.chunks(page_bytes)) {
                if is_lost() {
                    content.write_all_at(page, offset)?;
                }
            }
        }
        Ok(())
    }
}

/// Opens the file behind `fd` for reading and writing, whatever `fd` itself allows.
pub(super) fn reopen(fd: c_int) -> io::Result<std::fs::File> {
    std::fs::File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/self/fd/{fd}"))
}
