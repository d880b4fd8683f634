//! Checks where the configured directories are: on which file systems, and whether any are the same or overlap.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use gabion_protocol::mounts::{self, resolve};

use crate::storage::chunks::data_dirs::DATA;
use crate::storage::disks::identity;
use crate::storage::error::DiskError;
use crate::storage::index::database;
use crate::storage::log;

/// Returns a directory of `dirs` that lies among the files of another one, and that other one. Other nesting is harmless: a
/// disk may be mounted inside another disk's directory.
pub(crate) fn nested_in_own_files(dirs: &[PathBuf]) -> Option<(&Path, &Path)> {
    dirs.iter().find_map(|outer| {
        let own = [DATA, database::DIR_NAME, log::DIR_NAME].map(|name| outer.join(name));
        let inner = dirs.iter().find(|dir| own.iter().any(|own| dir.starts_with(own)))?;
        Some((inner.as_path(), outer.as_path()))
    })
}

/// Checks that no two of `dirs` lead to the same directory. It waits for the disks.
///
/// # Errors
/// [`DiskError::SameDirectory`] names the first two that do.
pub(super) fn require_distinct(dirs: &[PathBuf]) -> Result<(), DiskError> {
    match duplicates(dirs.iter().map(|dir| (dir.as_path(), resolve(dir)))).first() {
        None => Ok(()),
        Some((dir, first)) => Err(DiskError::SameDirectory {
            dir: dir.to_path_buf(),
            first: first.to_path_buf(),
        }),
    }
}

/// Checks that `dir` holds a disk already, or that the file system it belongs on is mounted.
///
/// # Errors
/// [`DiskError::MissingMount`] otherwise.
pub(in crate::storage) fn require_mounted(dir: &Path) -> Result<(), DiskError> {
    if dir.join(identity::FILE_NAME).exists() {
        return Ok(());
    }
    mounts::require_mounted(dir).map_err(DiskError::MissingMount)
}

/// Returns whether `dir` is on another device than the directory above it.
pub(in crate::storage) fn is_mount_point(dir: &Path) -> Result<bool, DiskError> {
    let device = |path: &Path| {
        let meta = std::fs::metadata(path).map_err(|e| DiskError::io("stat", path, e))?;
        Ok(meta.dev())
    };
    Ok(device(dir)? != device(&dir.join(".."))?)
}

/// Returns the device number of the file system that holds `dir`, or that would hold it if it were created.
pub(in crate::storage) fn device(dir: &Path) -> Option<u64> {
    let resolved = resolve(dir);
    let existing = resolved.ancestors().find_map(|path| path.metadata().ok())?;
    Some(existing.dev())
}

/// Returns each directory whose device an earlier one has too, with the reason for a warning.
pub(in crate::storage) fn shared<'a>(devices: impl Iterator<Item = (&'a Path, u64)>) -> Vec<(&'a Path, String)> {
    let why = |first: &Path| {
        format!(
            "it is on the same file system as {}, so the shared space is counted only once",
            first.display()
        )
    };
    let shared = duplicates(devices).into_iter();
    shared.map(|(dir, first)| (dir, why(first))).collect()
}

/// Returns each directory whose key an earlier one has too, together with that earlier one.
fn duplicates<'a, K: PartialEq>(dirs: impl Iterator<Item = (&'a Path, K)>) -> Vec<(&'a Path, &'a Path)> {
    let dirs: Vec<_> = dirs.collect();
    let pairs = dirs.iter().enumerate().filter_map(|(at, (dir, key))| {
        let (first, _) = dirs[..at].iter().find(|(_, earlier)| earlier == key)?;
        Some((*dir, *first))
    });
    pairs.collect()
}

/// Examines `dirs` without changing anything, and returns warnings about them.
///
/// # Errors
/// [`DiskError::SameDirectory`] if two of them lead to the same directory.
pub fn inspect(dirs: &[PathBuf], allow_shared_disks: bool) -> Result<Vec<String>, DiskError> {
    require_distinct(dirs)?;
    let unmounted = dirs.iter().filter_map(|dir| require_mounted(dir).err());
    let mut warnings: Vec<_> = unmounted.map(|error| error.to_string()).collect();
    if !allow_shared_disks {
        let devices = dirs.iter().filter_map(|dir| Some((dir.as_path(), device(dir)?)));
        let shared = shared(devices).into_iter();
        warnings.extend(shared.map(|(dir, why)| format!("{}: {why}", dir.display())));
    }
    Ok(warnings)
}
