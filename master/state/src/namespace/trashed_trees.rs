//! Finds an entry that went to the trash together with a directory above it, and takes it out of that directory.

use std::cmp::Reverse;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::TrashRef;
use gabion_protocol::path::FsPath;

use super::totals::Weight;
use super::{entries, trash_rows};
use crate::access::past;
use crate::access::paths::{self, Need};
use crate::history::lookup;
use crate::store::key::{self, DentryKey, Inode, InodeKey, Key as _, TrashKey, TrashPathKey, TrashRecord};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// The most removals of one path that a search examines, from the newest on.
pub(super) const REMOVALS_MAX: usize = 100;

/// An inode in the trash.
pub(crate) struct Found {
    pub(crate) ino: Ino,
    /// Its entry, if it is inside a directory in the trash.
    pub(crate) entry: Option<DentryKey>,
    /// The removal of the inode itself, or of a directory above it.
    pub(crate) removal: TrashRecord,
}

/// Returns what [`TrashRef::Within`] names, if the reader of `rows` may see it.
pub(crate) fn search(rows: &dyn Rows, path: &FsPath, at_ms: Option<i64>) -> Result<Option<Found>, RowsError> {
    let mut all = removals_of(rows, path, None)?.into_iter();
    Ok(match at_ms {
        Some(at_ms) => all.find(|found| found.removal.removed_ms >= at_ms),
        None => all.next_back(),
    })
}

/// Returns what [`TrashRef::Through`] names, if the reader of `rows` may see it.
pub(crate) fn search_through(rows: &dyn Rows, path: &FsPath, ino: Ino) -> Result<Option<Found>, RowsError> {
    Ok(removals_of(rows, path, Some(ino))?.pop())
}

/// Returns the entries that have left `path`, the oldest first. With `through`, only that inode and the entries inside it count.
fn removals_of(rows: &dyn Rows, path: &FsPath, through: Option<Ino>) -> Result<Vec<Found>, RowsError> {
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
            // The empty copy that keeps a folder object must not hide the tree that has the entries.
            let is_copy = removal.origin.as_ref().is_some_and(|origin| origin.original.is_some());
            if removal.deadline > now
                && shows(rows, &removal, path)?
                && !(is_copy && through.is_none() && key::require(rows, &InodeKey(top.ino))?.is_directory())
                && !trash_rows::is_directory_record(rows, top.ino)?
                && let Some((ino, entry)) = descend(rows, top.ino, &names[depth..], through)?
            {
                all.push(Found { ino, entry, removal });
            }
        }
    }
    // Within one log entry, a directory goes after its entries.
    all.sort_by_key(|Found { removal, .. }| match &removal.origin {
        Some(origin) => (origin.revision, Reverse(removal.path.names().count()), removal.removed),
        None => (removal.removed.0, Reverse(0), removal.removed),
    });
    Ok(all)
}

/// Returns whether the reader of `rows` may see what went to the trash from `path`, as a part of `removal`.
pub(crate) fn shows(rows: &dyn Rows, removal: &TrashRecord, path: &FsPath) -> Result<bool, RowsError> {
    let is_granted = paths::allows(rows, Need::READ, &removal.path) || past::covers(rows, path);
    Ok(is_granted && !paths::hides(rows, removal)?)
}

/// Follows `names` from the directory `ino`. The way must include the inode `through`.
fn descend(
    rows: &dyn Rows,
    mut ino: Ino,
    names: &[&str],
    mut through: Option<Ino>,
) -> Result<Option<(Ino, Option<DentryKey>)>, RowsError> {
    let mut entry = None;
    for name in names {
        through.take_if(|through| *through == ino);
        match key::get(rows, entry.insert(DentryKey::new(ino, name)))? {
            Some(dentry) => ino = dentry.ino,
            None => return Ok(None),
        }
    }
    Ok(through.is_none_or(|through| through == ino).then_some((ino, entry)))
}

/// Returns the `directory` in the trash and the path that it had. Refuses the request unless [`search`] would let its sender see it.
pub(crate) fn locate(rows: &dyn Rows, directory: Ino) -> Result<(Found, FsPath), ApplyError> {
    let missing = || Refusal::NotInTrash {
        what: TrashRef::Ino(directory),
    };
    let inode = lookup::inode_by_number(rows, directory)?;
    let inode = inode.filter(Inode::is_directory).ok_or_else(missing)?;
    let entry = inode.names().next().map(|name| DentryKey::new(name.ino, &name.name));
    let (top, below) = match entry {
        Some(_) => lookup::climb(rows, inode.parent)?,
        None => (directory, String::new()),
    };
    let removal = key::get(rows, &TrashKey(top))?.ok_or_else(missing)?;
    let path = FsPath::parse(&format!("{}{below}", removal.path)).map_err(|_| missing())?;
    if !shows(rows, &removal, &path)? || removal.deadline <= lookup::now(rows)? {
        return Err(missing().into());
    }
    Ok((
        Found {
            ino: directory,
            entry,
            removal,
        },
        path,
    ))
}

/// Takes the inode `ino` out of its `entry` inside a directory in the trash. The caller must store it.
pub(crate) fn take(tx: &mut Tx<'_>, entry: &DentryKey, ino: Ino) -> Result<(Inode, Weight), RowsError> {
    let inode = tx.require(&InodeKey(ino))?;
    let (inode, weight) = entries::detach_entry(tx, entry, ino, inode)?;
    trash_rows::count_taken(tx, weight)?;
    Ok((inode, weight))
}
