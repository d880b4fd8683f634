//! Finds an entry that went to the trash together with a directory above it, and takes it out of that directory.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::TrashRef;
use gabion_protocol::path::FsPath;

use super::{entries, trash_rows};
use crate::access::past;
use crate::access::paths::{self, Need};
use crate::commands::reply::Refusal;
use crate::key::{self, DentryKey, InodeKey, Key as _, TrashKey, TrashPathKey, TrashRecord};
use crate::lookup;
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx};

/// The most removals of one path that a search examines, from the newest on.
const REMOVALS_MAX: usize = 100;

/// An inode in the trash.
pub(crate) struct Found {
    pub(crate) ino: Ino,
    /// The removal of the inode itself, or of a directory above it.
    pub(crate) removal: TrashRecord,
}

/// Returns what [`TrashRef::Within`] names, if the reader of `rows` may see it.
pub(crate) fn search(rows: &dyn Rows, path: &FsPath, at_ms: Option<i64>) -> Result<Option<Found>, RowsError> {
    let (now, names) = (lookup::now(rows)?, Vec::from_iter(path.names()));
    let has_history = past::reach_of_present(rows, path) == Reach::Inside;
    let mut all = Vec::new();
    for depth in 1..=names.len() {
        let above = entries::prefix(path, depth);
        if !has_history && !paths::allows(rows, Need::READ, &above) {
            continue;
        }
        for (_, top) in key::scan_prefix::<TrashPathKey>(rows, &TrashPathKey::prefix(above), REMOVALS_MAX)? {
            let removal = key::require(rows, &TrashKey(top.ino))?;
            if removal.deadline > now
                && at_ms.is_none_or(|at_ms| removal.removed_ms >= at_ms)
                && let Some(ino) = descend(rows, top.ino, &names[depth..])?
            {
                all.push(Found { ino, removal });
            }
        }
    }
    all.sort_by_key(|found| found.removal.removed);
    Ok(if at_ms.is_some() {
        all.into_iter().next()
    } else {
        all.pop()
    })
}

/// As [`search`], but refuses the request if there is nothing.
pub(crate) fn require(rows: &dyn Rows, path: &FsPath, at_ms: Option<i64>) -> Result<Found, ApplyError> {
    let what = TrashRef::Path(path.clone());
    Ok(search(rows, path, at_ms)?.ok_or(Refusal::NotInTrash { what })?)
}

fn descend(rows: &dyn Rows, mut ino: Ino, names: &[&str]) -> Result<Option<Ino>, RowsError> {
    for name in names {
        match key::get(rows, &DentryKey::new(ino, name))? {
            Some(dentry) => ino = dentry.ino,
            None => return Ok(None),
        }
    }
    Ok(Some(ino))
}

/// Makes what [`TrashRef::Within`] names an entry of the trash in its own right, and returns its inode.
pub(super) fn split_off(tx: &mut Tx<'_>, path: &FsPath, at_ms: Option<i64>) -> Result<Ino, ApplyError> {
    let Found { ino, removal } = require(tx.rows(), path, at_ms)?;
    if removal.path == *path {
        return Ok(ino);
    }
    // An entry of the trash has no name, but a hard link may have others.
    if tx.require(&InodeKey(ino))?.posix.was_linked {
        return Err(Refusal::InTrashedDirectory {
            directory: removal.path,
        }
        .into());
    }
    let (inode, _) = entries::detach(tx, path, ino)?;
    let path = path.clone();
    trash_rows::list_separately(tx, ino, inode, &TrashRecord { path, ..removal })?;
    Ok(ino)
}
