//! The directories of large chunks' files on a disk: `data/xx/ID`, where `xx` is the last byte of the id.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::ChunkId;

use crate::storage::disks::durable::{remove_if_there, sync_dir, sync_parent};
use crate::storage::error::DiskError;

/// Directory of the chunks' files in a disk's directory.
pub(in crate::storage) const DATA: &str = "data";

/// Returns the path of the file of `chunk` on the disk in `dir`.
pub(crate) fn chunk_path(dir: &Path, chunk: ChunkId) -> PathBuf {
    data_dir(dir, chunk.counter as u8).join(chunk.to_string())
}

/// Removes the files of one disk, and knows whether those removals are durable.
#[derive(Debug)]
pub(in crate::storage) struct Unlinker {
    unlinked: AtomicU64,
    /// The value of `unlinked` before the last successful sync.
    synced: AtomicU64,
}

impl Unlinker {
    pub(in crate::storage) fn new() -> Self {
        Self {
            // The previous process may have been killed between an unlink and its sync.
            unlinked: 1.into(),
            synced: 0.into(),
        }
    }

    /// Removes the file of `chunk` from the disk in `dir`, if there is one.
    ///
    /// The file passes through [`DATA`], so that one sync covers the removals from all 256 other directories. On a busy disk, each of
    /// their own syncs would commit the journal again.
    pub(super) fn unlink(&self, dir: &Path, chunk: ChunkId) -> Result<(), DiskError> {
        let (path, passing) = (chunk_path(dir, chunk), dir.join(DATA).join(chunk.to_string()));
        let renamed = std::fs::rename(&path, &passing);
        // A full disk may have no space for the new name.
        if renamed.is_err() && remove_if_there(&path)? {
            sync_parent(&path)?;
        }
        if remove_if_there(&passing)? {
            self.unlinked.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Makes all earlier removals durable. If they already are, it does not touch the disk.
    pub(super) fn sync(&self, dir: &Path) -> Result<(), DiskError> {
        let unlinked = self.unlinked.load(Ordering::SeqCst);
        if self.synced.load(Ordering::SeqCst) < unlinked {
            sync_dir(&dir.join(DATA))?;
            self.synced.fetch_max(unlinked, Ordering::SeqCst);
        }
        Ok(())
    }
}

pub(in crate::storage) fn data_dir(dir: &Path, low: u8) -> PathBuf {
    dir.join(DATA).join(format!("{low:02x}"))
}

/// Creates the 256 directories for the chunks' files, durably.
pub(in crate::storage) fn make_data_dirs(dir: &Path) -> Result<(), DiskError> {
    for low in 0..=u8::MAX {
        let sub = data_dir(dir, low);
        std::fs::create_dir_all(&sub).map_err(|e| DiskError::io("create", &sub, e))?;
    }
    sync_dir(&dir.join(DATA))
}

/// Checks that all data directories can be opened, and calls `progress` after each.
pub(in crate::storage) fn open_data_dirs(dir: &Path, progress: impl Fn()) -> Result<(), DiskError> {
    for low in 0..=u8::MAX {
        let sub = data_dir(dir, low);
        std::fs::read_dir(&sub).map_err(|e| DiskError::io("list", &sub, e))?;
        progress();
    }
    Ok(())
}

/// Calls `see` with the path of each file in the data directories, and its chunk id if its name is one and it is in the directory
/// for that id.
pub(crate) fn for_each_file(
    dir: &Path,
    mut see: impl FnMut(Option<ChunkId>, &Path) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    (0..=u8::MAX).try_for_each(|low| for_each_file_in(dir, low, &mut see))
}

/// As [`for_each_file`], for the data directory `low`.
pub(in crate::storage) fn for_each_file_in(
    dir: &Path,
    low: u8,
    mut see: impl FnMut(Option<ChunkId>, &Path) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    let sub = data_dir(dir, low);
    for entry in std::fs::read_dir(&sub).map_err(|e| DiskError::io("list", &sub, e))? {
        let path = entry.map_err(|e| DiskError::io("list", &sub, e))?.path();
        let chunk = path.file_name().and_then(|name| name.to_str()?.parse::<ChunkId>().ok());
        see(chunk.filter(|chunk| chunk.counter as u8 == low), &path)?;
    }
    Ok(())
}
