//! Lets a confined key read the history of its directory, although the snapshot or the archive belongs to a directory above it.
//!
//! A path in a snapshot or an archive is judged by the present path that it stands for. The key may pass through the directories on
//! the way, but cannot list them. A history lacks the periods since its grant in which another directory had the path.

use gabion_protocol::access::{Reach, Right, history_of};
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::{VERSIONS_DIRECTORY, VersionId};
use gabion_protocol::path::FsPath;

use super::gaps::Gaps;
use super::{granted_directories, inodes};
use crate::history::lookup;
use crate::history::slot::{self, Found, Slot};
use crate::store::key::{self, InodeKey, SnapshotKey};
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
    match has_gaps(rows, &present)? {
        true => reach_between_gaps(rows, path, &present),
        false => Ok(reach_of_present(rows, &present)),
    }
}

/// As [`reach`], for a `path` that stands for a `present` one whose history has gaps.
fn reach_between_gaps(rows: &dyn Rows, path: &FsPath, present: &FsPath) -> Result<Reach, RowsError> {
    let (names, mut revisions) = (Vec::from_iter(path.names()), Vec::new());
    let find = |depth: usize| lookup::descend(rows, Ino::ROOT, names[..depth].iter().copied(), None);
    if let Some(at) = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY) {
        // The snapshot may belong to any directory above.
        for depth in 0..=at {
            if let (Some(root), Some(&name)) = (find(depth)?, names.get(at + 1)) {
                let name = name.to_owned();
                revisions.extend(key::get(rows, &SnapshotKey { root, name })?.map(|snapshot| snapshot.moment.0));
            }
        }
    } else {
        // A missing name is refused too, so that it looks the same as a hidden one.
        let Some(ino) = find(names.len())? else {
            return Ok(Reach::Outside);
        };
        let inode = key::require(rows, &InodeKey(ino))?;
        // A directory of the archive mixes the versions of all periods.
        if inode.is_directory() {
            return Ok(Reach::Ancestor);
        }
        revisions.push(inode.parent.since.0);
    }
    for revision in revisions {
        if !covers(rows, present, revision)? {
            return Ok(Reach::Outside);
        }
    }
    Ok(Reach::Inside)
}

/// Returns whether the reader of `rows` has a history that includes what was at `path` at `revision`.
pub(crate) fn covers(rows: &dyn Rows, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    has_history(rows, path, |gaps| gaps.include(rows, revision))
}

/// Returns whether the reader of `rows` has the history of `path`, but not for all times.
pub(crate) fn has_gaps(rows: &dyn Rows, path: &FsPath) -> Result<bool, RowsError> {
    Ok(reach_of_present(rows, path) == Reach::Inside && !has_history(rows, path, |gaps| gaps.exist(rows))?)
}

/// Returns whether the reader of `rows` has the history of `path` through a grant that its gaps do not exclude.
fn has_history(
    rows: &dyn Rows,
    path: &FsPath,
    is_excluded: impl Fn(&Gaps) -> Result<bool, RowsError>,
) -> Result<bool, RowsError> {
    let Some(rights) = rows.rights() else {
        return Ok(true);
    };
    for grant in &rights.grants {
        if history_of(&grant.path).is_some_and(|top| top.holds(path) && rights.allows(Right::Read, &top))
            && !granted_directories::is_true_of_bindings(rows, rights, &grant.path, |_, gaps| is_excluded(gaps))?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether what left `path` at `revision` belonged to another directory than the granted one, and is in no history of the reader.
pub(crate) fn is_foreign(rows: &dyn Rows, path: &FsPath, revision: u64) -> Result<bool, RowsError> {
    let Some(rights) = rows.rights() else {
        return Ok(false);
    };
    Ok(granted_directories::was_foreign(rows, rights, path, revision)? && !covers(rows, path, revision)?)
}

/// As [`slot::find`], but a version that is foreign to the reader of `rows` does not exist.
pub(crate) fn find_version(rows: &dyn Rows, path: &FsPath, id: Option<VersionId>) -> Result<Option<Found>, RowsError> {
    let mut next = slot::find(rows, path, id)?;
    while let Some(found) = &next
        && is_foreign_version(rows, path, found)?
    {
        let below = Some(found.version.number);
        next = match Slot::of(rows, path)?.filter(|_| id.is_none()) {
            Some(slot) => slot.old_versions(rows, below, 1)?.pop(),
            None => None,
        };
    }
    Ok(next)
}

/// Returns whether `found` is an old version at `path` that the reader cannot see, for another reason than the lack of a history.
fn is_foreign_version(rows: &dyn Rows, path: &FsPath, found: &Found) -> Result<bool, RowsError> {
    if !found.version.is_old || inodes::reach(rows, found.ino)? == Reach::Inside || !lookup::is_upgraded(rows)? {
        return Ok(false);
    }
    let archived = key::require(rows, &InodeKey(found.ino))?.parent.since.0;
    Ok(reach_of_present(rows, path) == Reach::Inside || is_foreign(rows, path, archived)?)
}

/// Refuses the request unless the reader of `rows` may read the old versions at and below `slot`.
pub(crate) fn require_old_versions(rows: &dyn Rows, slot: &Slot) -> Result<(), ApplyError> {
    match reach_of_present(rows, &slot.path) {
        Reach::Inside => Ok(()),
        Reach::Ancestor | Reach::Outside => inodes::require(rows, slot.root, Right::Read),
    }
}
