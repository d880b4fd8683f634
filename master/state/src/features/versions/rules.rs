//! Keeps versions. The core calls these functions through its hooks when a file gets a name, loses one, or is written to.
//!
//! A file with hard links is the current version at each of its versioned paths, under one number. Each path has its own old
//! versions. The same rules apply to symlinks and special files.

use std::slice;

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{DRAFT_MS, TrashCause};
use gabion_protocol::path::FsPath;

use super::succession::{cover, next, next_file, record_removal};
use super::{archive, drafts, folders, is_ordinary, object_metadata, trees};
use crate::features::mirror_guard;
use crate::history::slot::{FIRST_HIDDEN, Slot};
use crate::history::version_index;
use crate::namespace::totals::Weight;
use crate::namespace::unlinked;
use crate::store::hooks::{Departure, WHOLE_FILE};
use crate::store::key::{self, Inode, InodeKey, Parent, Version};
use crate::store::reply::{Refusal, VersionRefusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// Returns whether the command may concern any version.
pub(super) fn apply(tx: &Tx<'_>) -> Result<bool, RowsError> {
    Ok(!tx.command.is_mirror_round() && version_index::contains_versioned(tx.rows(), Ino::ROOT)?)
}

/// Makes `inode` the newest version at `name`, which it is about to get. For a directory, this applies to each file below it.
pub(crate) fn arrive(
    tx: &mut Tx<'_>,
    (directory, name): (Ino, &str),
    ino: Ino,
    inode: &mut Inode,
) -> Result<(), ApplyError> {
    if !apply(tx)? {
        return Ok(());
    }
    let name = Parent {
        ino: directory,
        name: name.to_owned(),
        since: tx.moment(),
    };
    let (slot, other) = (
        Slot::of_names(tx.rows(), [&name])?,
        Slot::of_names(tx.rows(), inode.names())?,
    );
    let is_versioned_link = inode.has_name() && (slot.is_some() || other.is_some());
    if is_versioned_link && (!is_ordinary(tx) || other.is_some_and(|other| other.is_in_archive())) {
        return Err(VersionRefusal::HardLink.into());
    }
    let Some(slot) = slot else { return Ok(()) };
    if inode.is_directory() && version_index::contains_versioned(tx.rows(), ino)? {
        return Err(VersionRefusal::Nested.into());
    }
    if inode.is_directory() {
        mirror_guard::refuse_versions_above(tx, ino, false)?;
    }
    if is_tree(tx, ino, inode)? {
        for (file, paths) in trees::files_to_move(tx, ino)? {
            let mut inode = tx.require(&InodeKey(file))?;
            enter(tx, slot.below(&paths)?, file, &mut inode)?;
            tx.put_changed(file, &mut inode);
        }
    }
    enter(tx, vec![slot], ino, inode)
}

/// Makes `inode` the newest version at `slots`. It needs a new number for that, so the versioned paths that it
/// has already keep its present version.
fn enter(tx: &mut Tx<'_>, mut slots: Vec<Slot>, ino: Ino, inode: &mut Inode) -> Result<(), ApplyError> {
    let is_hidden = inode.is_symlink_or_special();
    let is_version = inode.version().is_some() || is_hidden && slots.iter().all(Slot::takes_hidden);
    if !is_version || is_hidden {
        for slot in &slots {
            // S3 must see that a file is gone if anything else has replaced it.
            if !is_version || slot.newest_old(tx.rows())?.is_some_and(|old| !old.is_hidden) {
                cover(tx, slot)?;
            }
        }
    }
    if !is_version {
        return Ok(());
    }
    let before = key::get(tx.base(), &InodeKey(ino))?;
    // A mount creates a file before it writes the content.
    let mut draft_until = (tx.command.edit.time.is_some() && before.is_none()).then(|| tx.now().plus(DRAFT_MS));
    let (others, mut after) = (Slot::all_of(tx.rows(), inode.names())?, 0);
    slots.extend(others.iter().cloned());
    let mut held = Vec::new();
    for other in &others {
        if let Some(version) = other.version_of(tx.rows(), inode)? {
            held.push((other, version));
        } else if let Some(version) = other.version_to_keep(tx.rows(), inode)?
            && other.keeps(&version)
        {
            archive::insert_copies(tx, &[other], (ino, inode), (version, None), inode.names().count())?;
        }
    }
    if let Some(&(_, version)) = held.first() {
        // No client has seen a version that this command has created, but it may have inherited the lock of a draft.
        let is_seen = before.is_some_and(|old| old.version().map_or(FIRST_HIDDEN, |old| old.number) == version.number);
        let matters = is_seen || version.retention.is_some() || version.has_legal_hold;
        if matters && (drafts::survives_renaming(tx, inode) || !drafts::may_continue(tx, &slots, &version)?) {
            let keeping = Vec::from_iter(held.iter().map(|(slot, _)| *slot).filter(|slot| slot.keeps(&version)));
            archive::insert_copies(tx, &keeping, (ino, inode), (version, None), inode.names().count())?;
        }
        (draft_until, after) = (version.draft_until, version.number);
    }
    // A symlink or special file has no writer. It gets no retention, because S3 could not show what blocks the deletion of a bucket.
    let version = match is_hidden {
        true => next(tx, &slots, after)?,
        false => Version {
            draft_until,
            ..next_file(tx, &slots, after)?
        },
    };
    inode.set_version(version);
    Ok(())
}

/// Returns whether `inode` is a directory with files below it.
fn is_tree(tx: &Tx<'_>, ino: Ino, inode: &Inode) -> Result<bool, RowsError> {
    Ok(inode.is_directory() && Weight::of(tx.rows(), ino, inode)?.files > 0)
}

/// Keeps the version that `inode` was at `path`, which it has just lost. For a directory, this applies to each file below it.
/// Returns whether the inode itself has moved to the archive.
pub(crate) fn depart(
    tx: &mut Tx<'_>,
    path: &FsPath,
    ino: Ino,
    inode: &mut Inode,
    why: Departure<'_>,
) -> Result<bool, ApplyError> {
    // A directory may have taken the last versioned one out of the root's count.
    if tx.command.is_mirror_round() || !(inode.is_directory() || apply(tx)?) {
        return Ok(false);
    }
    let (slot, is_moved) = (Slot::of(tx.rows(), path)?, matches!(why, Departure::Moved(_)));
    if inode.is_directory() && (slot.is_some() || !is_moved && version_index::contains_versioned(tx.rows(), ino)?) {
        if is_tree(tx, ino, inode)? {
            let slot = slot.as_ref().filter(|_| is_moved).ok_or(VersionRefusal::WholeTree)?;
            // The files below must no longer seem to have their old paths.
            tx.put(&InodeKey(ino), inode);
            for (file, paths) in trees::files_to_move(tx, ino)? {
                let mut inode = tx.require(&InodeKey(file))?;
                let names = inode.names().count();
                leave(tx, &slot.below(&paths)?, (file, &mut inode), why, names)?;
                tx.put_changed(file, &mut inode);
            }
        }
        if slot.as_ref().is_none_or(|slot| slot.settings.has_object_lock) {
            folders::refuse_locked_in(tx, ino)?;
        }
    }
    let names = inode.names().count() + 1;
    match slot {
        Some(slot) => leave(tx, slice::from_ref(&slot), (ino, inode), why, names),
        None => Ok(false),
    }
}

/// Does what [`depart`] does for a single inode, which has lost the paths `slots`. It had this many `names`.
fn leave(
    tx: &mut Tx<'_>,
    slots: &[Slot],
    (ino, inode): (Ino, &mut Inode),
    why: Departure<'_>,
    names: usize,
) -> Result<bool, ApplyError> {
    let versions = slots.iter().map(|slot| slot.version_to_keep(tx.rows(), inode));
    let Some(versions) = versions.collect::<Result<Option<Vec<_>>, _>>()? else {
        return Ok(false);
    };
    let (predates_versioning, other) = (inode.versions.is_none(), Slot::of_names(tx.rows(), inode.names())?);
    if other.is_none() || !is_ordinary(tx) {
        inode.versions = None;
    }
    let stays_open = archive::can_copy(tx, inode, 1) && unlinked::is_kept_open(tx.rows(), ino, tx.now())?;
    let lives_on = matches!(why, Departure::Moved(_)) || inode.has_name() || stays_open;
    let (mut is_archived, may_pass) = (false, !drafts::survives_renaming(tx, inode));
    let cause = match why {
        Departure::Moved(_) => None,
        Departure::Replaced => Some(TrashCause::Replaced),
        Departure::Removed => Some(TrashCause::Removed),
    };
    for (slot, version) in slots.iter().zip(versions) {
        let is_passing = match why {
            // A rename is the remedy for a name that cannot be versioned.
            Departure::Moved(to) => {
                may_pass && drafts::may_move(tx, slot, &version, to)?
                    || predates_versioning && slot.archive_path(0).is_err()
            }
            Departure::Removed => may_pass && drafts::is_published(tx, slot, &version, other.as_ref())?,
            Departure::Replaced => false,
        };
        if is_passing || slot.ignores(&version) {
            cover(tx, slot)?;
            continue;
        }
        match (slot.keeps(&version), lives_on) {
            (true, true) => archive::insert_copies(tx, &[slot], (ino, inode), (version, cause), names)?,
            (true, false) => {
                let mut kept = inode.clone();
                archive::record_loss(tx, slot, &mut kept, cause, None)?;
                archive::insert(tx, slot, ino, kept, version)?;
                is_archived = true;
            }
            (false, _) => {}
        }
        if why != Departure::Replaced {
            record_removal(tx, slot, inode.is_symlink_or_special())?;
        }
    }
    Ok(is_archived)
}

/// Returns whether versions take the place of the trash when `ino` is removed from `path`. They do only if they keep all of it.
pub(crate) fn govern_removal(tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<bool, RowsError> {
    if !apply(tx)? {
        return Ok(false);
    }
    let inode = tx.require(&InodeKey(ino))?;
    if inode.is_directory() && version_index::contains_versioned(tx.rows(), ino)? {
        return Ok(is_tree(tx, ino, &inode)? || if_allowed(folders::refuse_locked_in(tx, ino))?.is_none());
    }
    let Some(slot) = Slot::of(tx.rows(), path)? else {
        return Ok(false);
    };
    let Some(version) = slot.version_to_keep(tx.rows(), &inode)? else {
        return Ok(!slot.settings.is_suspended && is_tree(tx, ino, &inode)?);
    };
    let others = Slot::all_of(tx.rows(), inode.names())?;
    let other = others.iter().find(|other| other.path != *path);
    let is_passing = !drafts::survives_renaming(tx, &inode) && drafts::is_published(tx, &slot, &version, other)?;
    Ok(!is_ordinary(tx) || slot.keeps(&version) && !is_passing)
}

/// Keeps the version that `file` holds, and removes the metadata that the write makes untrue. Returns whether the archive has
/// got a copy.
///
/// Call this before any extent changes. `replaced` has the start and the end of each range that the write overwrites or cuts off.
pub(crate) fn before_write(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError> {
    let is_copied = begin_draft(tx, file, replaced)?;
    object_metadata::drop_outdated(tx, file, replaced)?;
    Ok(is_copied)
}

/// Makes a versioned `file` a draft, and returns whether the archive has got a copy.
pub(super) fn begin_draft(tx: &mut Tx<'_>, file: Ino, replaced: &[(u64, u64)]) -> Result<bool, ApplyError> {
    if !apply(tx)? {
        return Ok(false);
    }
    let mut inode = tx.require(&InodeKey(file))?;
    let slots = Slot::all_of(tx.rows(), inode.names())?;
    let Some(version) = inode.version().filter(|_| !slots.is_empty()) else {
        return Ok(false);
    };
    if slots.iter().any(Slot::is_in_archive) {
        return Err(Refusal::FileGone { file }.into());
    }
    if inode.has_several_names() && !is_ordinary(tx) {
        return Err(VersionRefusal::HardLink.into());
    }
    let has_content = inode.file().is_some_and(|content| content.length > 0);
    let cause = (has_content && replaced.contains(&WHOLE_FILE)).then_some(TrashCause::Truncated);
    let ends_draft = cause.is_some() && archive::can_copy(tx, &inode, slots.len());
    let mut keeping = Vec::new();
    for slot in slots.iter().filter(|slot| slot.keeps(&version)) {
        if ends_draft || !drafts::may_overwrite(tx, (slot, &slots), (file, &version), replaced)? {
            keeping.push(slot);
        }
    }
    archive::insert_copies(tx, &keeping, (file, &inode), (version, cause), inode.names().count())?;
    let draft_until = Some(tx.now().plus(DRAFT_MS));
    inode.set_version(Version {
        draft_until,
        ..next_file(tx, &slots, version.number)?
    });
    tx.put_changed(file, &mut inode);
    Ok(!keeping.is_empty())
}
