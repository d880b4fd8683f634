//! The edits that name a version, or add a delete marker.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{AttributeFilter, AuditAction, VersionAction, VersionId};
use gabion_protocol::path::FsPath;

use crate::access::{inodes, protection};
use crate::cluster::retention_limit;
use crate::features::versions::{archive, large_moves, retention, rules, succession};
use crate::history::slot::{self, Found, Slot};
use crate::migrate::large_restores;
use crate::namespace::{names, trash, trash_guards};
use crate::read::metadata;
use crate::store::invocation::Purpose;
use crate::store::key::Deadline;
use crate::store::reply::{Outcome, VersionRefusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The most versions of a path that a deletion searches for a file below those of symlinks and special files.
const PASSED_VERSIONS_MAX: usize = 256;

/// Returns the file with which the precondition of `action` at `path` is compared.
pub(crate) fn subject(tx: &Tx<'_>, path: &FsPath, action: VersionAction) -> Result<Option<Ino>, RowsError> {
    let found = match action {
        VersionAction::Update(id) | VersionAction::Delete { id, .. } => slot::find(tx.rows(), path, Some(id))?,
        VersionAction::AddMarker | VersionAction::AddMarkerWithoutTrash | VersionAction::CheckRetention { .. } => {
            slot::current(tx.rows(), path)?
        }
        VersionAction::MovePart { .. } | VersionAction::RestorePart { .. } => {
            return Ok(if_allowed(names::find(tx.rows(), path))?.map(|entry| entry.ino));
        }
    };
    Ok(found.map(|found| found.ino))
}

/// Carries out `action` at a path without symlinks. Only an update, an imported marker, a finished move and a finished restore return
/// an entry, which then gets the edit's attributes.
pub(crate) fn run(tx: &mut Tx<'_>, path: &FsPath, action: VersionAction) -> Result<Outcome, ApplyError> {
    let slot = Slot::of(tx.rows(), path)?;
    match action {
        VersionAction::Update(id) => {
            let found = require(tx, path, Some(id))?;
            if let Some(slot) = slot.filter(|_| found.version.is_old) {
                inodes::require(tx.rows(), slot.root, Right::Write)?;
            }
            names::answer(tx, path, found.ino)
        }
        VersionAction::Delete { id, bypass_governance } => {
            let found = require(tx, path, Some(id))?;
            let deleted = describe(tx, &found)?;
            match slot {
                Some(slot) => delete(tx, &slot, &found, bypass_governance)?,
                None => {
                    trash::require_to_bypass(tx, path, found.ino)?;
                    names::destroy(tx, found.ino, path, AuditAction::Remove)?;
                }
            }
            Ok(deleted)
        }
        VersionAction::AddMarker | VersionAction::AddMarkerWithoutTrash => {
            let slot = slot.ok_or(VersionRefusal::NotVersioned)?;
            add_marker(tx, &slot, action == VersionAction::AddMarker)?;
            let marker = slot.newest_old(tx.rows())?.ok_or(VersionRefusal::NoSuchVersion)?;
            match tx.command.edit.original {
                Some(_) => names::answer(tx, path, marker.ino),
                None => describe(tx, &marker),
            }
        }
        VersionAction::CheckRetention { until_ms } => {
            let now = tx.client_clocks();
            retention_limit::check(tx, Deadline::at(now, until_ms).remaining_ms(now)).map(|()| Outcome::Done)
        }
        VersionAction::MovePart { source, replace } => large_moves::step(tx, source, path, replace),
        VersionAction::RestorePart { source } => large_restores::step(tx, source, path),
    }
}

fn add_marker(tx: &mut Tx<'_>, slot: &Slot, uses_trash: bool) -> Result<(), ApplyError> {
    let path = &slot.path;
    if !uses_trash
        && slot.settings.is_suspended
        && let Some(null) = slot::find(tx.rows(), path, Some(VersionId::Null))?
        && null.version.is_old
    {
        trash_guards::require_to_destroy(tx, path)?;
        archive::destroy(tx, slot, &null)?;
    }
    let Some(current) = slot::current(tx.rows(), path)? else {
        return succession::add_marker(tx, slot);
    };
    tx.command.purpose = Purpose::Removal;
    if !uses_trash {
        trash::require_to_bypass(tx, path, current.ino)?;
    }
    if !uses_trash || rules::govern_removal(tx, path, current.ino)? {
        return names::destroy(tx, current.ino, path, AuditAction::Remove).map(drop);
    }
    let wall_ms = tx.client_clocks().wall_ms;
    trash::put(tx, path, false, wall_ms)?;
    // A draft may have left no marker. If there is one, it is the null version, and this replaces it.
    succession::add_marker(tx, slot)
}

fn delete(tx: &mut Tx<'_>, slot: &Slot, found: &Found, bypass_governance: bool) -> Result<(), ApplyError> {
    inodes::require(tx.rows(), slot.root, protection::right_to_destroy(tx))?;
    trash_guards::refuse_after_move(tx)?;
    retention::check_unlocked(tx, slot, &found.version, bypass_governance)?;
    archive::delete(tx, slot, found)?;
    match slot::find(tx.rows(), &slot.path, None)? {
        Some(newest) if newest.is_hidden && !found.is_hidden => delete_among_hidden(tx, slot, found, &newest),
        Some(newest) if newest.version.is_old && !newest.version.is_marker => {
            archive::make_current(tx, slot, &newest, newest.version.number)
        }
        Some(_) | None => Ok(()),
    }
}

/// Finishes the deletion of a version that S3 sees, at a path whose `newest` version it does not see.
fn delete_among_hidden(tx: &mut Tx<'_>, slot: &Slot, deleted: &Found, newest: &Found) -> Result<(), ApplyError> {
    let old = slot.old_versions(tx.rows(), None, PASSED_VERSIONS_MAX)?;
    let (hidden, rest) = old.split_at(old.iter().take_while(|found| found.is_hidden).count());
    // A file beyond the search could not become current, although S3 would list it as the latest version.
    if hidden.len() == PASSED_VERSIONS_MAX && deleted.version.is_marker && may_cover_file(tx, slot, deleted)? {
        return Err(VersionRefusal::PathTaken.into());
    }
    let is_uncovered = |file: &&Found| !file.version.is_marker && file.version.number < deleted.version.number;
    match rest.first().filter(is_uncovered) {
        Some(_) if !newest.version.is_old => Err(VersionRefusal::PathTaken.into()),
        // There may be no free number below the null version.
        Some(file) if file.version.is_null() => archive::make_current(tx, slot, file, newest.version.number + 1),
        Some(file) => {
            let mut above = file.version.number;
            for found in hidden {
                above = archive::move_below(tx, slot, found, above)?;
            }
            archive::make_current(tx, slot, file, file.version.number)
        }
        // The client could not remove a symlink again that has become current.
        None if newest.version.is_old && !newest.version.is_marker => {
            tx.command.purpose = Purpose::Removal;
            succession::keep_hidden_old(tx, slot)
        }
        None => Ok(()),
    }
}

/// Returns whether the version that S3 sees below `marker` is a file, or is too far away to tell.
fn may_cover_file(tx: &Tx<'_>, slot: &Slot, marker: &Found) -> Result<bool, RowsError> {
    let older = slot.old_versions(tx.rows(), Some(marker.version.number), PASSED_VERSIONS_MAX)?;
    let next = older.iter().find(|found| !found.is_hidden);
    Ok(next.map_or(older.len() == PASSED_VERSIONS_MAX, |found| !found.version.is_marker))
}

fn require(tx: &Tx<'_>, path: &FsPath, id: Option<VersionId>) -> Result<Found, ApplyError> {
    Ok(slot::find(tx.rows(), path, id)?.ok_or(VersionRefusal::NoSuchVersion)?)
}

fn describe(tx: &Tx<'_>, found: &Found) -> Result<Outcome, ApplyError> {
    let described = metadata::of_inode(tx.rows(), found.ino, false, &AttributeFilter::None.and_versions())?;
    Ok(Outcome::Metadata(Box::new(described)))
}
