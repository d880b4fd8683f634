//! The mark of a disk that is being drained.
//!
//! `draining` is a file beside `disk.id` that says that an operator is draining the disk **[format]**. Only whether it
//! exists counts; its text is for the person who finds it. It is on the disk, so that the disk takes no new chunks
//! after a restart either, whichever master leads then.

use std::path::Path;

use super::durable::{publish, remove_if_there, remove_leftover, sync_parent};
use crate::storage::error::DiskError;

/// The file's name in the disk's directory.
const FILE_NAME: &str = "draining";

const WORDS: &str = "An operator is draining this disk. It still serves reads, but accepts no new chunks.\n\
                     To cancel the drain, run: gabion admin disk drain SERVER DISK --cancel --apply\n";

/// Returns whether the disk in `dir` is being drained.
pub(in crate::storage) fn is_draining(dir: &Path) -> Result<bool, DiskError> {
    let path = dir.join(FILE_NAME);
    remove_leftover(&path)?;
    path.try_exists().map_err(|e| DiskError::io("check for", &path, e))
}

/// Creates the file if `drain` is set and removes it otherwise, durably.
pub(super) fn store_draining(dir: &Path, drain: bool) -> Result<(), DiskError> {
    let path = dir.join(FILE_NAME);
    if drain {
        return publish(&path, WORDS.as_bytes());
    }
    remove_if_there(&path)?;
    sync_parent(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_stays_until_it_is_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!is_draining(dir.path()).unwrap());
        for _ in 0..2 {
            store_draining(dir.path(), true).unwrap();
            assert!(is_draining(dir.path()).unwrap());
        }
        std::fs::write(dir.path().join("draining.tmp"), "half").unwrap();
        for _ in 0..2 {
            store_draining(dir.path(), false).unwrap();
            assert!(!is_draining(dir.path()).unwrap());
        }
        assert_eq!(
            std::fs::read_dir(dir.path()).unwrap().count(),
            0,
            "nothing is left behind"
        );
    }
}
