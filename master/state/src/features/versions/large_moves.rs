//! Moves a directory in several commands, because one cannot give all its files a version.
//!
//! The first command creates a *stand-in* for the directory at the destination. Each command then renames some entries into it. The
//! last one puts the emptied directory in the stand-in's place, so that it keeps its inode.
//!
//! Nothing that happens between the commands stops the move. A directory that exists at the destination takes the entries of its
//! namesake, unless that would expose them. Any other entry that is in the way makes the arriving one take a numbered name. A directory
//! that cannot be removed stays behind without its files.
//!
//! Invariants: each file always has its old or its new path; a hidden attribute of the stand-in is the only record of the move, so
//! any client can finish it.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{NAME_BYTES_MAX, VERSION_EXTENTS_MAX, VERSIONED_MOVE_ENTRIES_MAX as ENTRIES_MAX};
use gabion_protocol::messages::master::AuditAction;
use gabion_protocol::messages::master::mirrors::MIRRORS_MAX;
use gabion_protocol::path::FsPath;

use super::stand_ins::{MARK, Progress, refuse_unfinished};
use super::successors::{self, change_attributes};
use super::trees::Budget;
use super::{directories, folders, retention};
use crate::access::paths::Need;
use crate::access::protection;
use crate::history::slot::{self, Slot};
use crate::history::{lookup, pins, trail, version_index};
use crate::namespace::entries::join;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::totals::{self, Weight};
use crate::namespace::{audit, entries, names, quotas};
use crate::store::invocation::Purpose;
use crate::store::key::{self, AttributesKey, Dentry, DentryKey, InodeKey, Key as _, MirrorKey, TotalKey};
use crate::store::reply::{Outcome, Refusal, VersionRefusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The most numbered names that are tried for an entry whose own name is taken.
const NUMBERS_MAX: usize = 100;

/// The most entries that return from a stand-in to their directory **[format]**. They need no versions, so each changes about as many
/// rows as an extent of a version that is copied.
const RETURNED_MAX: usize = VERSION_EXTENTS_MAX;

/// The move of the directory `source`. Its paths have no symlinks.
#[derive(Clone, Copy)]
struct Move<'a> {
    source: Ino,
    from: &'a FsPath,
    to: &'a FsPath,
}

/// Moves the next entries of the directory `source` to the path `to`. Returns its entry once it has arrived.
pub(crate) fn step(tx: &mut Tx<'_>, source: Ino, to: &FsPath, replace: bool) -> Result<Outcome, ApplyError> {
    let from = names::absolute(tx.rows(), source, &FsPath::root())?;
    let from = &symlinks::resolve_writable(tx.rows(), &from, FinalSymlink::Keep, Need::Name)?;
    names::find_directory(tx.rows(), from)?;
    if from == to {
        return names::answer(tx, to, source);
    }
    if from.holds(to) || to.holds(from) {
        return Err(Refusal::IntoItself.into());
    }
    if version_index::contains_versioned(tx.rows(), source)? {
        return Err(VersionRefusal::Nested.into());
    }
    protection::require_to_move(tx, from, source)?;
    let whole = Move { source, from, to };
    let stand_in = if_allowed(names::find_directory(tx.rows(), to))?;
    let begun = match stand_in
        .map(|stand_in| whole.progress(tx, stand_in))
        .transpose()?
        .flatten()
    {
        Some(begun) => begun,
        None => {
            whole.prepare(tx, replace)?;
            whole.begin(tx)?
        }
    };
    match whole.advance(tx, begun)? {
        Some(arrived) => names::answer(tx, to, arrived),
        None => Ok(Outcome::Done),
    }
}

/// Returns whether the lock of a folder or a snapshot forbids removing `directory`, even if it is empty.
fn must_stay(tx: &Tx<'_>, directory: Ino) -> Result<bool, RowsError> {
    let lock = tx.require(&InodeKey(directory))?.stored_version();
    let is_locked = if_allowed(lock.map_or(Ok(()), |version| retention::refuse_any_lock(tx, &version)))?.is_none();
    Ok(is_locked || pins::exist_at(tx.rows(), directory)?)
}

/// Returns whether `directory` lets nobody reach the entries of `other` who cannot reach them there.
fn is_as_private(tx: &Tx<'_>, directory: Ino, other: Ino) -> Result<bool, RowsError> {
    let permissions = |ino| {
        let attributes = tx.get(&AttributesKey(ino))?.unwrap_or_default();
        Ok::<_, RowsError>((tx.require(&InodeKey(ino))?.mode, (attributes.owner, attributes.group)))
    };
    let ((mode, owners), (other_mode, other_owners)) = (permissions(directory)?, permissions(other)?);
    Ok(mode & !other_mode & 0o777 == 0 && (owners == other_owners || other_mode & 0o555 == 0o555))
}

/// Returns the entries of `directory`, unless they are too many to hand to another directory in one command.
fn few_entries(tx: &Tx<'_>, directory: Ino) -> Result<Option<Vec<(DentryKey, Dentry)>>, RowsError> {
    let limit = if tx.is_upgraded() { RETURNED_MAX } else { ENTRIES_MAX };
    let found = key::scan_prefix::<DentryKey>(tx.rows(), &DentryKey::prefix(directory), limit + 1)?;
    Ok((found.len() <= limit).then_some(found))
}

impl Move<'_> {
    /// Returns `stand_in` with the progress of this move, if that has begun there.
    fn progress(self, tx: &Tx<'_>, stand_in: Ino) -> Result<Option<(Ino, Progress)>, RowsError> {
        let own = Progress::of(tx, stand_in)?.filter(|progress| progress.source == self.source.0);
        Ok(own.map(|progress| (stand_in, progress)))
    }

    /// Does one command's share of the move. Returns the directory at the destination if that was the last one.
    fn advance(self, tx: &mut Tx<'_>, (stand_in, mut progress): (Ino, Progress)) -> Result<Option<Ino>, ApplyError> {
        // A scan from the beginning has to skip all deleted rows, so it only looks for entries that were added meanwhile.
        let (all, after) = (
            DentryKey::prefix(self.source),
            DentryKey::new(self.source, &progress.last),
        );
        let mut next = key::scan_after(tx.rows(), &all, Some(&after), ENTRIES_MAX)?;
        if next.is_empty() && (!progress.has_leftovers || tx.require(&TotalKey(self.source))?.files > 0) {
            next = key::scan_prefix::<DentryKey>(tx.rows(), &all, ENTRIES_MAX)?;
            (progress.has_leftovers, progress.last) = (false, String::new());
        }
        if next.is_empty() {
            return self.finish(tx, stand_in, &progress).map(Some);
        }
        let has_locks = Slot::of(tx.rows(), self.from)?.is_some_and(|slot| slot.settings.has_object_lock);
        let mut budget = Budget::FULL;
        for (DentryKey { name, .. }, entry) in next {
            let (from, (to, taken)) = (&join(self.from, &name)?, self.place(tx, stand_in, &name, entry)?);
            let to = &to;
            let mut left = budget.after_moving(tx, entry.ino)?;
            if entry.directory
                && left.is_some()
                && (taken.is_some() || has_locks && if_allowed(folders::refuse_locked_in(tx, entry.ino))?.is_none())
            {
                left = None;
            }
            if let Some((left, _)) = left {
                names::rename(tx, from, to, taken.is_some())?;
                (budget, progress.last) = (left, name);
                continue;
            }
            // An entry that does not fit gets a command of its own.
            if budget == Budget::FULL && !entry.directory {
                names::rename(tx, from, to, taken.is_some())?;
            } else if budget == Budget::FULL {
                let below = Move {
                    source: entry.ino,
                    from,
                    to,
                };
                let begun = below.resume(tx, taken)?;
                if below.advance(tx, begun)?.is_some() {
                    progress.has_leftovers |= tx.get(&DentryKey::new(self.source, &name))?.is_some();
                    progress.last = name;
                }
            }
            break;
        }
        change_attributes(tx, stand_in, |attributes| {
            _ = attributes.extended.insert(MARK.to_owned(), progress.encode())
        })?;
        Ok(None)
    }

    /// Returns the path for the `entry` of this `name`, and the directory that it joins or the file that it replaces there.
    fn place(self, tx: &Tx<'_>, stand_in: Ino, name: &str, entry: Dentry) -> Result<(FsPath, Option<Ino>), ApplyError> {
        let mut stem = name.to_owned();
        while stem.len() + ".~100~".len() > NAME_BYTES_MAX {
            stem.pop();
        }
        let numbered = (1..=NUMBERS_MAX).map(|number| format!("{stem}.~{number}~"));
        for (number, name) in std::iter::once(name.to_owned()).chain(numbered).enumerate() {
            let to = join(self.to, &name)?;
            if if_allowed(slot::refuse_archive(tx.rows(), &to))?.is_none() {
                continue;
            }
            let Some(taken) = tx.get(&DentryKey::new(stand_in, &name))? else {
                return Ok((to, None));
            };
            let is_usable = match (entry.directory, taken.directory) {
                (true, true) => match Progress::of(tx, taken.ino)? {
                    Some(own) if own.source == entry.ino.0 => true,
                    Some(other) if lookup::path_of(tx.rows(), Ino(other.source))?.is_some() => false,
                    Some(_) | None => number == 0 && is_as_private(tx, taken.ino, entry.ino)?,
                },
                // A program may have created a file again that has moved already. A version then keeps the earlier one.
                (false, false) => {
                    number == 0
                        && taken.ino != entry.ino
                        && tx.require(&InodeKey(taken.ino))?.version().is_some()
                        && Slot::of(tx.rows(), &to)?.is_some_and(|slot| !slot.settings.is_suspended)
                }
                (true, false) | (false, true) => false,
            };
            if is_usable {
                return Ok((to, Some(taken.ino)));
            }
        }
        let path = join(self.to, name)?;
        Err(Refusal::Exists { path }.into())
    }

    /// Returns the stand-in of a subdirectory and its progress. `found` is the directory that is at the destination.
    fn resume(self, tx: &mut Tx<'_>, found: Option<Ino>) -> Result<(Ino, Progress), ApplyError> {
        let Some(found) = found else { return self.begin(tx) };
        let merge = Progress {
            source: self.source.0,
            is_merge: true,
            ..Progress::default()
        };
        Ok(self.progress(tx, found)?.unwrap_or((found, merge)))
    }

    /// Frees the destination. Refuses a move that a rename would refuse too, or that would foreseeably stop halfway.
    fn prepare(self, tx: &mut Tx<'_>, replace: bool) -> Result<(), ApplyError> {
        let (above, name) = self.to.parent_and_name().ok_or(Refusal::Root)?;
        let parent = names::find_directory(tx.rows(), &above)?;
        refuse_unfinished(tx, self.source, (parent, name))?;
        crate::namespace::trash_guards::note_move(tx, self.from, self.to)?;
        if let Some(target) = tx.get(&DentryKey::new(parent, name))? {
            names::make_way(tx, Dentry::directory(self.source), target, self.to, replace)?;
        }
        let inode = tx.require(&InodeKey(self.source))?;
        let weight = Weight::of(tx.rows(), self.source, &inode)?;
        if !weight.fits(self.to) {
            return Err(Refusal::PathsTooLong.into());
        }
        if let Some(version) = inode.stored_version() {
            retention::refuse_any_lock(tx, &version)?;
        }
        // A mirror would see its directory half empty, and delete the files of its copy.
        for (end, _) in key::scan_prefix::<MirrorKey>(tx.rows(), MirrorKey::ALL, MIRRORS_MAX)? {
            let path = lookup::parsed_path_of(tx.rows(), end.root)?;
            if path.is_some_and(|path| self.from.holds(&path)) {
                return Err(Refusal::HasSnapshots {
                    path: self.from.clone(),
                }
                .into());
            }
        }
        let mut trial = Tx::new(tx.world, tx.rows());
        totals::subtract(&mut trial, inode.parent.ino, weight)?;
        totals::add(&mut trial, parent, name, weight)?;
        if let Some(slot) = Slot::of(tx.rows(), self.from)?.filter(|slot| !slot.settings.is_suspended) {
            let mut archived = weight;
            // Each file leaves a copy and a delete marker.
            archived.files = weight.files.saturating_mul(2);
            totals::add(&mut trial, slot.root, name, archived)?;
        }
        quotas::check(&trial)
    }

    /// Creates the stand-in at the free destination.
    fn begin(self, tx: &mut Tx<'_>) -> Result<(Ino, Progress), ApplyError> {
        let (above, name) = self.to.parent_and_name().ok_or(Refusal::Root)?;
        let parent = names::find_directory(tx.rows(), &above)?;
        let progress = Progress {
            source: self.source.0,
            ..Progress::default()
        };
        Ok((successors::create(tx, self.source, (parent, name))?, progress))
    }

    /// Ends a move whose source has nothing left that can move, and returns the directory at the destination.
    fn finish(self, tx: &mut Tx<'_>, stand_in: Ino, progress: &Progress) -> Result<Ino, ApplyError> {
        // Nothing grows, although the source's own quota sees its entries return.
        tx.command.purpose = Purpose::Removal;
        let inode = tx.require(&InodeKey(stand_in))?;
        let can_return = !progress.is_merge
            && !progress.has_leftovers
            && inode.versioning().is_none()
            && !must_stay(tx, stand_in)?
            && if_allowed(folders::refuse_locked_in(tx, self.source))?.is_some();
        if can_return && let Some(moved) = few_entries(tx, stand_in)? {
            self.replace_stand_in(tx, moved)?;
            names::set_mode_and_time(tx, self.source, None, Some(inode.modified()))?;
            return Ok(self.source);
        }
        change_attributes(tx, stand_in, |attributes| _ = attributes.extended.remove(MARK))?;
        successors::take_settings(tx, self.source, (stand_in, self.to))?;
        if !progress.is_merge {
            trail::bequeath(tx, (self.source, stand_in), (self.from, self.to))?;
            successors::reset_time(tx, stand_in)?;
        }
        if !progress.has_leftovers && !must_stay(tx, self.source)? {
            names::remove(tx, self.from, false)?;
        }
        Ok(stand_in)
    }

    /// Puts the source in the place of the stand-in, whose entries are `moved`. No file changes its path, so none needs a version.
    fn replace_stand_in(self, tx: &mut Tx<'_>, moved: Vec<(DentryKey, Dentry)>) -> Result<(), ApplyError> {
        let source = tx.require(&InodeKey(self.source))?;
        directories::remember(tx, self.from, self.source, &source)?;
        for (DentryKey { name, .. }, entry) in moved {
            let (inode, _) = entries::detach(tx, &join(self.to, &name)?, entry.ino)?;
            entries::attach(tx, self.source, &name, entry.ino, inode)?;
        }
        let stand_in = names::removable(tx.rows(), self.to, false)?;
        let place = tx.require(&InodeKey(stand_in))?.parent;
        names::destroy(tx, stand_in, self.to, AuditAction::Replace)?;
        let (mut inode, weight) = entries::detach(tx, self.from, self.source)?;
        trail::rename(tx, (self.source, &mut inode), (self.from, self.to))?;
        entries::attach(tx, place.ino, &place.name, self.source, inode)?;
        Ok(audit::record(
            tx,
            AuditAction::Rename,
            (self.from, Some(self.to)),
            weight,
        )?)
    }
}
