//! Lets a confined key read the history of its directory, although the snapshot or the archive belongs to a directory above it.
//!
//! A path in a snapshot or an archive is judged by the present path that it stands for. The key may pass through the directories on
//! the way, but cannot list them.

use gabion_protocol::access::{Reach, Right};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::VERSIONS_DIRECTORY;
use gabion_protocol::path::FsPath;

use super::{granted_directories, inodes};
use crate::history::lookup;
use crate::history::slot::Slot;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// Returns where the present `path` lies in relation to the histories that the reader of `rows` may read.
pub(crate) fn reach_of_present(rows: &dyn Rows, path: &FsPath) -> Reach {
    rows.rights().map_or(Reach::Inside, |rights| rights.history_reach(path))
}

/// As [`reach_of_present`], for a path without symlinks in a snapshot or an archive. Every other path is outside.
pub(crate) fn reach(rows: &dyn Rows, path: &FsPath) -> Result<Reach, RowsError> {
    let mut names = Vec::from_iter(path.names());
    if let Some(at) = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY) {
        names.drain(at..names.len().min(at + 2));
    } else if names.contains(&VERSIONS_DIRECTORY)
        && let Some(slot) = Slot::of(rows, path)?.filter(Slot::is_in_archive)
        && let Some(root) = lookup::path_of(rows, slot.root)?
    {
        names.remove(root.matches('/').count());
    } else {
        return Ok(Reach::Outside);
    }
    let Ok(present) = FsPath::parse(&format!("/{}", names.join("/"))) else {
        return Ok(Reach::Outside);
    };
    Ok(reach_of_present(rows, &present))
}

/// Returns whether the reader of `rows` has a history that includes all that was at `path`.
pub(crate) fn covers(rows: &dyn Rows, path: &FsPath) -> bool {
    reach_of_present(rows, path) == Reach::Inside
}

/// Returns whether what left `path` at `revision` belonged to another directory than the granted one, and is in no history of the reader.
pub(crate) fn is_foreign(rows: &dyn Rows, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    let Some(rights) = rows.rights() else {
        return Ok(false);
    };
    Ok(!covers(rows, path) && granted_directories::was_foreign(rows, rights, path, revision)?)
}

/// Refuses the request unless the reader of `rows` may read the old versions at and below `slot`.
pub(crate) fn require_old_versions(rows: &dyn Rows, slot: &Slot) -> Result<(), ApplyError> {
    match reach_of_present(rows, &slot.path) {
        Reach::Inside => Ok(()),
        Reach::Ancestor | Reach::Outside => inodes::require(rows, slot.root, Right::Read),
    }
}
