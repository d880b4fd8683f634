//! The rule of the trash: it gets whatever is removed, replaced or truncated to nothing, unless a version keeps that or the client
//! has asked for a permanent removal. Below feature level 6, it gets only what a client moves there.
//!
//! An inode in the trash has no name and never changes. So the trash gets a copy by reference of a file that lives on: one that has
//! other hard links, is open, or is truncated.

use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::limits::{COPY_EXTENTS_MAX, VERSION_EXTENTS_MAX};
use gabion_protocol::messages::master::{AuditAction, FileVersion, TrashCause, is_temporary};
use gabion_protocol::path::FsPath;

use super::totals::Weight;
use super::trash_rows::{self, Departed};
use super::{audit, entries, names, trash_guards, unlinked};
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::store::hooks::{Departure, WHOLE_FILE};
use crate::store::key::{AttributesKey, Inode, InodeKey, Total, TotalKey};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// Returns whether the trash is responsible for `ino` when that loses the name `path`.
pub(crate) fn protects(tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<bool, RowsError> {
    Ok(trash_rows::terms(tx.rows())?.keep_ms > 0 && !tx.hooks().replaces_trash(tx, path, ino)?)
}

/// Returns whether the command may destroy the content at `path`, although it does not remove that.
pub(super) fn is_waived(tx: &Tx<'_>, path: &FsPath) -> Result<bool, RowsError> {
    let is_asked = tx.command.client.is_some_and(|client| client.bypasses_trash) || is_temporary(path);
    Ok(!tx.is_upgraded() || is_asked && trash_guards::may_destroy(tx, path)?)
}

/// Takes the name `path` from `ino`, and puts the inode or a copy of it into the trash. Returns the number that it has there. That is
/// `None` for a hard link that is too large to be copied.
pub(crate) fn move_in(
    tx: &mut Tx<'_>,
    (path, ino): (&FsPath, Ino),
    cause: TrashCause,
    wall_ms: i64,
) -> Result<(Option<Ino>, Weight), ApplyError> {
    let (action, why) = match cause {
        TrashCause::Replaced => (AuditAction::Replace, Departure::Replaced),
        _ => (AuditAction::Trash, Departure::Moved(None)),
    };
    let before = tx.require(&InodeKey(ino))?;
    if before.has_several_names() && !can_copy(tx, &before) {
        return Ok((None, remove_large_link(tx, ino, path, cause)?));
    }
    let directory = directory_of(tx, path, &before)?;
    let (mut inode, weight) = entries::detach(tx, path, ino)?;
    let is_taken = tx.hooks().unnamed(tx, path, ino, &mut inode, why)?;
    debug_assert!(!is_taken, "a version has taken {path} from the trash");
    let departed = Departed { path, directory, cause };
    let kept = admit(tx, departed, (ino, inode), wall_ms)?;
    audit::record(tx, action, (path, None), weight)?;
    Ok((kept, weight))
}

/// Puts `inode`, which has just lost a name, into the trash, or a copy if it lives on. Returns what [`move_in`] returns.
pub(crate) fn admit(
    tx: &mut Tx<'_>,
    departed: Departed<'_>,
    (ino, mut inode): (Ino, Inode),
    wall_ms: i64,
) -> Result<Option<Ino>, RowsError> {
    if inode.has_name() {
        tx.put_changed(ino, &mut inode);
        let copy = can_copy(tx, &inode).then(|| insert_copy(tx, departed, (ino, &inode), wall_ms));
        return copy.transpose();
    }
    let may_stay_open = !tx.predates(Added::AtomicCalls) && inode.file().is_some() && can_copy(tx, &inode);
    if may_stay_open && unlinked::is_kept_open(tx.rows(), ino, tx.now())? {
        let copy = insert_copy(tx, departed, (ino, &inode), wall_ms)?;
        unlinked::keep(tx, ino, &inode, Some(departed.path))?;
        unlinked::unname(tx, ino, inode);
        return Ok(Some(copy));
    }
    unlinked::stop_keeping_linked(tx, ino, &inode)?;
    let born = inode.born;
    trash_rows::insert(tx, departed, (ino, inode), (None, born), wall_ms)?;
    Ok(Some(ino))
}

/// Removes a name of a file that is too large to be copied. This is refused unless another name keeps the content safe, which a name
/// in a removed directory does not.
fn remove_large_link(tx: &mut Tx<'_>, ino: Ino, path: &FsPath, cause: TrashCause) -> Result<Weight, ApplyError> {
    let action = match cause {
        TrashCause::Replaced => AuditAction::Replace,
        _ => AuditAction::Remove,
    };
    let weight = names::destroy(tx, ino, path, action)?;
    if !names::hangs_under_root(tx.rows(), &tx.require(&InodeKey(ino))?)? {
        let limit = extents_max(tx);
        return Err(Refusal::TooManyPieces { limit }.into());
    }
    Ok(weight)
}

/// Runs before any extent of `file` changes, and returns whether a version or the trash has got a copy of it. `replaced` has the start
/// and the end of each range that the write overwrites or cuts off.
pub(crate) fn before_write(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError> {
    if tx.hooks().before_write(tx, file, replaced)? {
        return Ok(true);
    }
    let Some((path, cause)) = wanted_copy(tx, file, replaced)? else {
        return Ok(false);
    };
    let inode = tx.require(&InodeKey(file))?;
    match can_copy(tx, &inode) {
        true => copy_content(tx, (&path, cause), (file, &inode)).map(|_| true),
        false => Err(Refusal::TooLargeForTrash.into()),
    }
}

/// Returns the path and the cause under which the trash wants a copy of `file` before a write that replaces these ranges.
pub(super) fn wanted_copy(
    tx: &Tx<'_>,
    file: Ino,
    replaced: &[(u64, u64)],
) -> Result<Option<(FsPath, TrashCause)>, RowsError> {
    let Some(cause) = cause_of_write(tx, replaced)? else {
        return Ok(None);
    };
    let inode = tx.require(&InodeKey(file))?;
    let length = inode.file().map_or(0, |content| content.length);
    if trash_rows::terms(tx.rows())?.keep_ms == 0 || !replaced.iter().any(|(from, to)| *from < length.min(*to)) {
        return Ok(None);
    }
    let Some(path) = lookup::parsed_path_of(tx.rows(), file)? else {
        return Ok(None);
    };
    // The key need not manage the other names of a hard link.
    let is_waived = is_waived(tx, &path)? && (!inode.has_several_names() || tx.rows().rights().is_none());
    if is_waived || cause == TrashCause::Overwritten && !trash_guards::needs_copy(tx, &path, (file, &inode))? {
        return Ok(None);
    }
    Ok(Some((path, cause)))
}

/// Puts a copy of a file that keeps its `path` into the trash, and returns the number of the copy.
pub(super) fn copy_content(
    tx: &mut Tx<'_>,
    (path, cause): (&FsPath, TrashCause),
    (file, inode): (Ino, &Inode),
) -> Result<Ino, ApplyError> {
    let directory = directory_of(tx, path, inode)?;
    Ok(insert_copy(
        tx,
        Departed { path, directory, cause },
        (file, inode),
        wall_ms(tx),
    )?)
}

/// Keeps a copy of `ino`, which an undoable edit is about to change at `path` or to rename.
pub(crate) fn keep_record(tx: &mut Tx<'_>, (path, ino): (&FsPath, Ino), cause: TrashCause) -> Result<(), ApplyError> {
    let inode = tx.require(&InodeKey(ino))?;
    if trash_rows::terms(tx.rows())?.keep_ms > 0 && !path.is_root() && can_copy(tx, &inode) {
        let directory = directory_of(tx, path, &inode)?;
        insert_copy(tx, Departed { path, directory, cause }, (ino, &inode), wall_ms(tx))?;
    }
    Ok(())
}

/// Returns the cause under which the trash may want a copy before a write that replaces these ranges.
fn cause_of_write(tx: &Tx<'_>, replaced: &[(u64, u64)]) -> Result<Option<TrashCause>, RowsError> {
    // A round of a mirror takes its copies from the snapshot that it starts from.
    if !tx.is_upgraded() || tx.command.is_mirror_round() || replaced.iter().all(|(from, to)| from >= to) {
        return Ok(None);
    }
    Ok(match replaced.contains(&WHOLE_FILE) {
        true => Some(TrashCause::Truncated),
        false => trash_guards::last_restore(tx)?.map(|_| TrashCause::Overwritten),
    })
}

/// Returns the leader's time. Unlike the time of changes, it is also known in the round of a mirror.
pub(super) fn wall_ms(tx: &Tx<'_>) -> i64 {
    tx.command.client.and_then(|client| client.wall_ms).unwrap_or_default()
}

fn directory_of(tx: &Tx<'_>, path: &FsPath, inode: &Inode) -> Result<Ino, ApplyError> {
    match path.parent_and_name().filter(|_| inode.has_several_names()) {
        Some((above, _)) => entries::find_directory(tx.rows(), &above),
        None => Ok(inode.parent.ino),
    }
}

fn extents_max(tx: &Tx<'_>) -> u64 {
    match tx.is_upgraded() {
        true => VERSION_EXTENTS_MAX as u64,
        false => COPY_EXTENTS_MAX as u64,
    }
}

pub(super) fn can_copy(tx: &Tx<'_>, inode: &Inode) -> bool {
    inode.file().is_none_or(|file| file.extents <= extents_max(tx))
}

/// Puts a copy of `inode` into the trash, and returns its number.
pub(crate) fn insert_copy(
    tx: &mut Tx<'_>,
    departed: Departed<'_>,
    (ino, inode): (Ino, &Inode),
    wall_ms: i64,
) -> Result<Ino, RowsError> {
    // The number that a mount has chosen is for the file that replaces this one.
    let chosen = tx.is_upgraded().then(|| tx.command.edit.chosen_ino.take()).flatten();
    let (number, mut copy) = entries::duplicate(tx, ino, inode, departed.path)?;
    tx.command.edit.chosen_ino = tx.command.edit.chosen_ino.or(chosen);
    if copy.is_directory() {
        // It must not pass for the bucket that its original may be.
        let attributes = tx.get(&AttributesKey(number))?.unwrap_or_default();
        tx.put_attributes(number, attributes.without_s3_settings());
        tx.put(&TotalKey(number), &Total::default());
    }
    let generation = inode.generation;
    if tx.is_upgraded() {
        // A gateway trusts a stored ETag only at generation 0.
        copy.generation = generation;
    }
    let since: Option<StateTime> = match departed.cause {
        TrashCause::Truncated => inode.placed,
        TrashCause::Removed
        | TrashCause::Replaced
        | TrashCause::Overwritten
        | TrashCause::Changed
        | TrashCause::Renamed => inode.born,
    };
    let original = Some(FileVersion { ino, generation });
    trash_rows::insert(tx, departed, (number, copy), (original, since), wall_ms)?;
    Ok(number)
}
