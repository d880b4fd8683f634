//! The trash as its users see it: a removal can be undone for some time.
//!
//! A removal unlinks one inode, with all that is below it, in one small log entry; restoring works the same way. What
//! the inode holds is not changed, so that its totals remain right and count nowhere else.
//!
//! An inode in the trash has no name. So if a file with hard links loses one of its names, the trash gets a copy by reference,
//! which is restored as a separate file. It also gets a copy of a file that a client keeps open, which can then still be changed.
//!
//! Invariants: a removal has three rows ([`TrashRecord`], its [`key::TrashPath`], and its [`KeyOnly`] with the deadline),
//! all or none; nothing is restored after its deadline, because reclaiming may have begun.

use std::cmp::Reverse;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits;
use gabion_protocol::messages::master::{AuditAction, TrashId, TrashRef};
use gabion_protocol::path::FsPath;

use super::restore_cursors::Cursor;
use super::symlinks::{self, FinalSymlink};
use super::totals::Weight;
use super::trash_rows::{count, insert};
pub(crate) use super::trash_rows::{path_key, terms, total};
use super::trashed_trees::{self, Found};
use super::{audit, entries, hard_links, names, unlinked};
use crate::access::paths::{self, Need};
use crate::access::protection;
use crate::migrate::levels::{Added, predates};
use crate::store::assertions::deduct;
use crate::store::key::{
    self, ClockKey, DentryKey, Inode, InodeKey, Key as _, KeyOnly, ReclaimKey, TrashKey, TrashPathKey, TrashRecord,
    TrashTerms, TrashTermsKey,
};
use crate::store::reply::{Outcome, Refusal, VersionRefusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most, if_allowed};

/// Sets how long removals can be undone, unless that is set already.
pub(crate) fn begin(tx: &mut Tx<'_>, keep_ms: u64) -> Result<Outcome, RowsError> {
    if tx.get(&TrashTermsKey)?.is_none() {
        tx.put(&TrashTermsKey, &TrashTerms { keep_ms });
    }
    Ok(Outcome::Done)
}

/// Moves a file, directory or symlink to the trash, or removes it for good if the cluster keeps no trash.
pub(crate) fn put(tx: &mut Tx<'_>, path: &FsPath, recursive: bool, wall_ms: i64) -> Result<Outcome, ApplyError> {
    let TrashTerms { keep_ms } = terms(tx.rows())?;
    if keep_ms == 0 {
        return names::remove(tx, path, recursive);
    }
    let path = &symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::Name)?;
    let ino = names::removable(tx.rows(), path, recursive)?;
    if tx.hooks().replaces_trash(tx, path, ino)? {
        return names::remove(tx, path, recursive);
    }
    if !hard_links::fits_trash(&tx.require(&InodeKey(ino))?) {
        return hard_links::remove_past_trash(tx, ino, path);
    }
    let row = TrashPathKey {
        path: path.clone(),
        removed: Reverse(tx.moment()),
    };
    // The index by path has room for only one removal of a path in each log entry.
    if tx.changes().contains_key(&row.row_key()) {
        return Err(Refusal::NotMutation.into());
    }
    let (mut inode, weight) = names::unlink(tx, path, ino)?;
    let (ino, inode) = if inode.has_name() {
        tx.put_changed(ino, &mut inode);
        entries::duplicate(tx, ino, &inode, path)?
    } else if stays_open(tx, ino, &inode)? {
        let copy = entries::duplicate(tx, ino, &inode, path)?;
        unlinked::keep(tx, ino, &inode, Some(path))?;
        unlinked::unname(tx, ino, inode);
        copy
    } else {
        unlinked::stop_keeping_linked(tx, ino, &inode)?;
        (ino, inode)
    };
    insert(tx, path, (ino, inode), weight, wall_ms)?;
    Ok(Outcome::Trashed {
        ino,
        files: weight.files,
        directories: weight.directories,
        bytes: weight.bytes,
        keep_ms,
    })
}

/// Removes a file, directory or symlink permanently, for a client that has asked for that.
///
/// A program in a mount has not asked, and its removal must not fail. So if the key may not bypass the trash, a mutation uses it.
pub(crate) fn bypass(tx: &mut Tx<'_>, path: &FsPath, recursive: bool, wall_ms: i64) -> Result<Outcome, ApplyError> {
    if tx.rows().rights().is_some() {
        let found = &symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::Name)?;
        match require_to_bypass(tx, found, names::removable(tx.rows(), found, recursive)?) {
            Err(ApplyError::Refused(_)) if tx.command.edit.time.is_some() => return put(tx, path, recursive, wall_ms),
            checked => checked?,
        }
    }
    names::remove(tx, path, recursive)
}

/// Refuses to remove `ino` from `path` permanently, unless the sender manages that path or the trash would protect no file.
pub(crate) fn require_to_bypass(tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<(), ApplyError> {
    if let Err(denial) = protection::require(tx, path)
        && terms(tx.rows())?.keep_ms > 0
        && !(tx.require(&InodeKey(ino))?.is_directory() && entries::is_empty(tx.rows(), ino)?)
        && !tx.hooks().replaces_trash(tx, path, ino)?
    {
        return Err(denial.into());
    }
    Ok(())
}

/// Returns whether a client keeps the file `ino` open, and one command can copy it for the trash.
fn stays_open(tx: &Tx<'_>, ino: Ino, inode: &Inode) -> Result<bool, RowsError> {
    let can_be_copied = inode
        .file()
        .is_some_and(|file| file.extents <= limits::COPY_EXTENTS_MAX as u64);
    Ok(!tx.predates(Added::AtomicCalls) && can_be_copied && unlinked::is_kept_open(tx.rows(), ino, tx.now())?)
}

/// Returns the inode that was last removed from a path.
fn newest_of(rows: &dyn Rows, path: &FsPath) -> Result<Option<Ino>, RowsError> {
    if !paths::allows(rows, Need::READ, path) {
        return Ok(None);
    }
    let newest = key::scan_prefix::<TrashPathKey>(rows, &TrashPathKey::prefix(path.clone()), 1)?;
    Ok(newest.first().map(|(_, removed)| removed.ino))
}

/// Returns a removal that can still be undone. Refuses the command if there is none that the key may read.
pub(crate) fn find(rows: &dyn Rows, what: &TrashRef) -> Result<(Ino, TrashRecord), ApplyError> {
    let ino = match what {
        TrashRef::Ino(ino) => Some(*ino),
        TrashRef::Within { path, at_ms } => {
            let Found { ino, removal, .. } = trashed_trees::require(rows, path, *at_ms)?;
            let path = path.clone();
            return Ok((ino, TrashRecord { path, ..removal }));
        }
        TrashRef::Path(path) => match newest_of(rows, path)? {
            Some(ino) => Some(ino),
            // It may be stored under the path to which a symlink in this one leads.
            None => match if_allowed(symlinks::walk(rows, path, FinalSymlink::Keep))? {
                Some(way) if way.path != *path => newest_of(rows, &way.path)?,
                Some(_) | None => None,
            },
        },
    };
    let now = key::require(rows, &ClockKey)?.now;
    if let Some(ino) = ino
        && let Some(kept) = key::get(rows, &TrashKey(ino))?
        && kept.deadline > now
        && paths::allows(rows, Need::READ, &kept.path)
    {
        return Ok((ino, kept));
    }
    if let TrashRef::Path(path) = what
        && !predates(rows, Added::TreeRestores)?
        && let Some(found) = trashed_trees::search(rows, path, None)?.filter(|found| found.removal.path != *path)
    {
        return Err(Refusal::InTrashedDirectory {
            directory: found.removal.path,
        }
        .into());
    }
    Err(Refusal::NotInTrash { what: what.clone() }.into())
}

/// Returns the inode that `what` names and the path that it had, if the sender may restore it.
pub(crate) fn restorable(rows: &dyn Rows, what: &TrashRef) -> Result<(Found, FsPath), ApplyError> {
    let (found, from) = match what {
        TrashRef::Within { path, at_ms } => (trashed_trees::require(rows, path, *at_ms)?, path.clone()),
        TrashRef::Ino(_) | TrashRef::Path(_) => {
            let (ino, removal) = find(rows, what)?;
            let (from, entry) = (removal.path.clone(), None);
            (Found { ino, entry, removal }, from)
        }
    };
    require_right(rows, &from)?;
    Ok((found, from))
}

/// Restores a removed inode to the path `to`, or to its former path if that is `None`.
pub(crate) fn restore(tx: &mut Tx<'_>, what: &TrashRef, to: Option<&FsPath>) -> Result<Outcome, ApplyError> {
    let (found, from) = restorable(tx.rows(), what)?;
    let to = &symlinks::resolve_writable(tx.rows(), to.unwrap_or(&from), FinalSymlink::Keep, Need::Name)?;
    let (above, name) = to.parent_and_name().ok_or(Refusal::Root)?;
    let parent = names::find_directory(tx.rows(), &above).map_err(|error| match error {
        ApplyError::Refused(Refusal::NotFound { path }) => Refusal::NoPlaceToRestore { directory: path }.into(),
        error => error,
    })?;
    let taken = tx.get(&DentryKey::new(parent, name))?.map(|taken| taken.ino);
    // An interrupted restore must continue where it has begun. A repeated command may now name a path inside that directory.
    if !tx.predates(Added::TreeRestores)
        && Cursor::of(tx, &found)?.is_some_and(|cursor| cursor.target == parent || Some(cursor.target) == taken)
    {
        return Err(VersionRefusal::WholeTree.into());
    }
    if taken.is_some() {
        return Err(Refusal::PlaceTaken { path: to.clone() }.into());
    }
    put_back(tx, &found, (&from, to), parent)?;
    names::answer(tx, to, found.ino)
}

/// Refuses to restore what was removed from `path` unless the sender could have removed it.
pub(crate) fn require_right(rows: &dyn Rows, path: &FsPath) -> Result<(), Refusal> {
    match rows.rights().filter(|rights| !rights.allows_name(path)) {
        Some(rights) => Err(Need::Name.denial(rights, path)),
        None => Ok(()),
    }
}

/// Gives what was removed `from` a path the free path `to` in the directory `parent`.
pub(crate) fn put_back(
    tx: &mut Tx<'_>,
    found: &Found,
    (from, to): (&FsPath, &FsPath),
    parent: Ino,
) -> Result<(), ApplyError> {
    let (inode, weight) = take(tx, found)?;
    if !weight.fits(to) {
        return Err(Refusal::PathsTooLong.into());
    }
    names::link(tx, parent, to.name().ok_or(Refusal::Root)?, found.ino, inode)?;
    Ok(audit::record(tx, AuditAction::Restore, (from, Some(to)), weight)?)
}

/// Takes an inode out of the trash. The caller must store it.
pub(crate) fn take(tx: &mut Tx<'_>, found: &Found) -> Result<(Inode, Weight), RowsError> {
    let (ino, deadline) = (found.ino, found.removal.deadline);
    if let Some(entry) = &found.entry {
        return trashed_trees::take(tx, entry, ino);
    }
    let inode = tx.require(&InodeKey(ino))?;
    let weight = Weight::of(tx.rows(), ino, &inode)?;
    forget(tx, ino)?;
    tx.delete(&ReclaimKey { deadline, ino });
    Ok((inode, weight))
}

/// Deletes removals for good: they are reclaimed as soon as no client reads them. Those that are not in the trash any
/// more are skipped: the client's list may be out of date. So are those that the key may not write. One that it may
/// write but not manage refuses the command.
pub(crate) fn empty(tx: &mut Tx<'_>, entries: &[TrashId]) -> Result<Outcome, ApplyError> {
    at_most(entries.len(), limits::BATCH_ROWS_MAX)?;
    let before = total(tx.rows())?;
    for &TrashId { ino, removed } in entries {
        let Some(kept) = tx.get(&TrashKey(ino))? else {
            continue;
        };
        if kept.removed.0 != removed || kept.deadline <= tx.now() || !paths::allows(tx.rows(), Need::Name, &kept.path) {
            continue;
        }
        protection::require(tx, &kept.path)?;
        if let Some((_, weight)) = forget(tx, ino)? {
            audit::record(tx, AuditAction::EmptyTrash, (&kept.path, None), weight)?;
        }
        let due_at = |deadline| ReclaimKey { deadline, ino };
        tx.delete(&due_at(kept.deadline));
        let inode = tx.require(&InodeKey(ino))?;
        if !unlinked::keep(tx, ino, &inode, Some(&kept.path))? {
            tx.put(&due_at(tx.now()), &KeyOnly);
        }
    }
    let after = total(tx.rows())?;
    Ok(Outcome::Removed {
        files: deduct(before.files, after.files),
        directories: deduct(before.directories, after.directories),
        bytes: before.bytes.saturating_sub(after.bytes),
    })
}

/// Deletes the rows of a removal that cannot be undone any more, or is being undone, except for its [`KeyOnly`].
/// Returns the removal and its weight, if there was one.
pub(crate) fn forget(tx: &mut Tx<'_>, ino: Ino) -> Result<Option<(TrashRecord, Weight)>, RowsError> {
    let Some(kept) = tx.get(&TrashKey(ino))? else {
        return Ok(None);
    };
    let inode = tx.require(&InodeKey(ino))?;
    let weight = Weight::of(tx.rows(), ino, &inode)?;
    tx.delete(&path_key(&kept));
    tx.delete(&TrashKey(ino));
    count(tx, weight, u64::wrapping_sub)?;
    Ok(Some((kept, weight)))
}
