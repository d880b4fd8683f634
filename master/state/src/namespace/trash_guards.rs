//! Keeps a key from getting around the trash in a directory that it does not manage.
//!
//! | the key could | so for as long as the trash keeps entries |
//! |---|---|
//! | move a tree to a directory that it manages, and delete it there | it deletes nothing permanently |
//! | restore a tree, and overwrite the files in place | its first overwrite of an older file leaves a copy in the trash |
//!
//! The masters mark the key and not the files, because one log entry cannot visit a whole tree.

use gabion_protocol::access::s3::UPLOADS_DIRECTORY;
use gabion_protocol::access::{Right, Rights};
use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::messages::master::is_temporary;
use gabion_protocol::path::FsPath;

use super::trash_rows;
use crate::access::protection;
use crate::store::key::{self, Inode, Key as _, Revision, TrashGuard, TrashGuardKey, TrashKey, TrashPathKey};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

fn sender<'a>(tx: &'a Tx<'_>) -> Option<&'a Rights> {
    tx.rows().rights().filter(|_| tx.is_upgraded())
}

fn row(tx: &Tx<'_>) -> Option<TrashGuardKey> {
    let confined = sender(tx).and_then(|_| tx.command.sender());
    confined.map(|sender| TrashGuardKey(sender.key.clone()))
}

fn guard(tx: &Tx<'_>) -> Result<TrashGuard, RowsError> {
    let stored = row(tx).map(|row| tx.get(&row));
    Ok(stored.transpose()?.flatten().unwrap_or_default())
}

fn mark(tx: &mut Tx<'_>, change: impl FnOnce(&mut TrashGuard)) -> Result<(), RowsError> {
    if let Some(row) = row(tx) {
        let mut guard = guard(tx)?;
        change(&mut guard);
        tx.put(&row, &guard);
    }
    Ok(())
}

fn is_recent(tx: &Tx<'_>, time: StateTime) -> Result<bool, RowsError> {
    Ok(time.plus(trash_rows::terms(tx.rows())?.keep_ms) > tx.now())
}

/// Returns whether the trash protects `path` against the sender.
fn is_protected(tx: &Tx<'_>, path: &FsPath) -> bool {
    protection::require(tx, path).is_err() && !is_temporary(path)
}

/// Records that the sender moves something `from` one path `to` another.
pub(crate) fn note_move(tx: &mut Tx<'_>, from: &FsPath, to: &FsPath) -> Result<(), RowsError> {
    let Some(rights) = sender(tx).filter(|_| is_protected(tx, from)) else {
        return Ok(());
    };
    // A directory may also arrive above such a place.
    let mut granted = rights.grants.iter().map(|grant| &grant.path);
    let is_exposed = rights.allows(Right::Manage, to)
        || granted.any(|path| to.holds(path) && rights.allows(Right::Manage, path))
        || to.names().any(|name| name == UPLOADS_DIRECTORY);
    let now = tx.now();
    match is_exposed {
        true => mark(tx, |guard| guard.moved = Some(now)),
        false => Ok(()),
    }
}

/// Records that the sender takes something out of the trash that was removed `from` this path. It may then go to any path, so
/// the caller must also call [`note_move`].
pub(crate) fn note_restore(tx: &mut Tx<'_>, from: &FsPath) -> Result<(), RowsError> {
    let now = (tx.now(), tx.moment());
    match is_protected(tx, from) {
        true => mark(tx, |guard| guard.restored = Some(now)),
        false => Ok(()),
    }
}

/// Refuses the command if the sender has recently moved something out of the protection of the trash.
pub(crate) fn refuse_after_move(tx: &Tx<'_>) -> Result<(), ApplyError> {
    match guard(tx)?.moved {
        Some(moved) if is_recent(tx, moved)? => Err(Refusal::MustUseTrash.into()),
        Some(_) | None => Ok(()),
    }
}

/// Refuses the command unless the sender may permanently delete what is or was at `path`.
pub(crate) fn require_to_destroy(tx: &Tx<'_>, path: &FsPath) -> Result<(), ApplyError> {
    if !is_temporary(path) {
        protection::require(tx, path)?;
    }
    refuse_after_move(tx)
}

pub(super) fn may_destroy(tx: &Tx<'_>, path: &FsPath) -> Result<bool, RowsError> {
    Ok(if_allowed(require_to_destroy(tx, path))?.is_some())
}

/// Returns when the sender last restored something that it does not manage, if that was recently.
pub(super) fn last_restore(tx: &Tx<'_>) -> Result<Option<(StateTime, Revision)>, RowsError> {
    Ok(match guard(tx)?.restored {
        Some((time, revision)) if is_recent(tx, time)? => Some((time, revision)),
        Some(_) | None => None,
    })
}

/// Returns whether the sender may have restored `file`, and the trash has got no copy of it since.
pub(super) fn needs_copy(tx: &Tx<'_>, path: &FsPath, (file, inode): (Ino, &Inode)) -> Result<bool, RowsError> {
    let Some((_, restored)) = last_restore(tx)?.filter(|(time, _)| inode.born <= Some(*time)) else {
        return Ok(false);
    };
    let newest = key::scan_prefix::<TrashPathKey>(tx.rows(), &TrashPathKey::prefix(path.clone()), 1)?.pop();
    let record = newest
        .map(|(_, newest)| tx.require(&TrashKey(newest.ino)))
        .transpose()?;
    let origin = record.and_then(|record| record.origin);
    Ok(!origin.is_some_and(|origin| {
        origin.revision > restored.0 && origin.original.is_some_and(|original| original.ino == file)
    }))
}
