//! Moves a directory in several commands, because one cannot give all its files a version.
//!
//! The first command creates a *stand-in* for the directory at the destination. Each command then renames some entries into it. The
//! last one puts the emptied directory in the stand-in's place, so that it keeps its inode.
//!
//! Invariants: each file always has its old or its new path; a hidden attribute of the stand-in is the only record of the move, so
//! any client can finish it.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::VERSIONED_MOVE_ENTRIES_MAX as ENTRIES_MAX;
use gabion_protocol::messages::master::{AuditAction, QuotaChange};
use gabion_protocol::path::FsPath;

use super::slot::Slot;
use super::stand_ins::{MARK, last_moved, refuse_unfinished};
use super::trees::Budget;
use super::{directories, folders, index, retention};
use crate::access::audit;
use crate::access::paths::Need;
use crate::commands::reply::{Outcome, Refusal, VersionRefusal};
use crate::key::{
    self, Attributes, AttributesKey, Dentry, DentryKey, ErasurePolicyKey, InodeKey, Key, QuotaKey, ScheduleKey,
    StoragePolicyKey, TotalKey,
};
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::totals::{self, Weight};
use crate::namespace::{entries, names, quotas};
use crate::rows::RowsError;
use crate::tx::{ApplyError, Tx, if_allowed};

/// The move of the directory `source`. Its paths have no symlinks.
#[derive(Clone, Copy)]
struct Move<'a> {
    source: Ino,
    from: &'a FsPath,
    to: &'a FsPath,
}

/// Moves the next entries of the directory `source` to the path `to`. Returns its entry once it has arrived.
pub(super) fn step(tx: &mut Tx<'_>, source: Ino, to: &FsPath, replace: bool) -> Result<Outcome, ApplyError> {
    let from = names::absolute(tx.rows(), source, &FsPath::root())?;
    let from = &symlinks::resolve_writable(tx.rows(), &from, FinalSymlink::Keep, Need::Name)?;
    names::find_directory(tx.rows(), from)?;
    if from == to {
        return names::answer(tx, to, source);
    }
    if from.holds(to) || to.holds(from) {
        return Err(Refusal::IntoItself.into());
    }
    if index::contains_versioned(tx.rows(), source)? {
        return Err(VersionRefusal::Nested.into());
    }
    match (Move { source, from, to }).advance(tx, replace)? {
        Some(arrived) => names::answer(tx, to, arrived),
        None => Ok(Outcome::Done),
    }
}

fn change_attributes(tx: &mut Tx<'_>, directory: Ino, change: impl FnOnce(&mut Attributes)) -> Result<(), RowsError> {
    let row = AttributesKey(directory);
    let mut attributes = tx.get(&row)?.unwrap_or_default();
    change(&mut attributes);
    attributes.since = tx.moment();
    match attributes.is_empty() {
        true => tx.delete(&row),
        false => tx.put(&row, &attributes),
    }
    Ok(())
}

/// Returns the entries of `directory`, unless they are too many for one command.
fn few_entries(tx: &Tx<'_>, directory: Ino) -> Result<Option<Vec<(DentryKey, Dentry)>>, RowsError> {
    let found = key::scan_prefix::<DentryKey>(tx.rows(), &DentryKey::prefix(directory), ENTRIES_MAX + 1)?;
    Ok((found.len() <= ENTRIES_MAX).then_some(found))
}

fn join(directory: &FsPath, name: &str) -> Result<FsPath, Refusal> {
    directory.join(name).map_err(|_| Refusal::PathsTooLong)
}

impl Move<'_> {
    /// Returns the stand-in and the name that was moved last, if this move has begun.
    fn progress(self, tx: &Tx<'_>) -> Result<Option<(Ino, String)>, RowsError> {
        let Some(stand_in) = if_allowed(names::find_directory(tx.rows(), self.to))? else {
            return Ok(None);
        };
        Ok(last_moved(tx, self.source, stand_in)?.map(|last| (stand_in, last)))
    }

    /// Does one command's share of the move. Returns the directory at the destination if that was the last one.
    fn advance(self, tx: &mut Tx<'_>, replace: bool) -> Result<Option<Ino>, ApplyError> {
        let (stand_in, mut last) = match self.progress(tx)? {
            Some(progress) => progress,
            None => (self.begin(tx, replace)?, String::new()),
        };
        // A scan from the beginning has to skip all deleted rows, so it only looks for entries that were added meanwhile.
        let (all, after) = (DentryKey::prefix(self.source), DentryKey::new(self.source, &last));
        let mut next = key::scan_after(tx.rows(), &all, Some(&after), ENTRIES_MAX)?;
        if next.is_empty() {
            next = key::scan_prefix::<DentryKey>(tx.rows(), &all, ENTRIES_MAX)?;
        }
        if next.is_empty() {
            return self.finish(tx, stand_in).map(Some);
        }
        let mut budget = Budget::FULL;
        for (DentryKey { name, .. }, entry) in next {
            let (from, to) = (&join(self.from, &name)?, &join(self.to, &name)?);
            let below = Move {
                source: entry.ino,
                from,
                to,
            };
            let left = match entry.directory && below.progress(tx)?.is_some() {
                true => None,
                false => budget.after_moving(tx, entry.ino)?,
            };
            let Some((left, _)) = left else {
                // An entry that does not fit gets a command of its own.
                match (budget == Budget::FULL, entry.directory) {
                    (true, true) => _ = below.advance(tx, false)?,
                    (true, false) => _ = names::rename(tx, from, to, false)?,
                    (false, _) => {}
                }
                break;
            };
            // A program may have created a file again that has moved already. A version then keeps the earlier one.
            let replaces = !entry.directory && Slot::of(tx.rows(), to)?.is_some_and(|slot| !slot.settings.is_suspended);
            names::rename(tx, from, to, replaces)?;
            (budget, last) = (left, name);
        }
        let mark = [&self.source.0.to_be_bytes()[..], last.as_bytes()].concat();
        change_attributes(tx, stand_in, |attributes| {
            _ = attributes.extended.insert(MARK.to_owned(), mark)
        })?;
        Ok(None)
    }

    /// Creates the stand-in, with the permissions and attributes of the source. Refuses a move that would foreseeably stop halfway.
    fn begin(self, tx: &mut Tx<'_>, replace: bool) -> Result<Ino, ApplyError> {
        let (above, name) = self.to.parent_and_name().ok_or(Refusal::Root)?;
        let parent = names::find_directory(tx.rows(), &above)?;
        refuse_unfinished(tx, self.source, (parent, name))?;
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
        // A mirror or a schedule would see the directory half empty, and snapshots cannot pass to a stand-in.
        entries::check_removal(tx.rows(), self.from, self.source)?;
        let mut trial = Tx::new(tx.world, tx.rows());
        totals::subtract(&mut trial, inode.parent.ino, weight)?;
        totals::add(&mut trial, parent, name, weight)?;
        if let Some(slot) = Slot::of(tx.rows(), self.from)?.filter(|slot| !slot.settings.is_suspended) {
            let mut archived = weight;
            // Each file leaves a copy and a delete marker.
            archived.files = weight.files.saturating_mul(2);
            totals::add(&mut trial, slot.root, name, archived)?;
        }
        quotas::check(&trial)?;

        // The stand-in's inode holds the source's time, while its entries change the time in its total.
        let modified = tx
            .require(&TotalKey(self.source))?
            .modified()
            .unwrap_or_else(|| inode.modified());
        let stand_in = entries::make(tx, parent, name, inode.mode, modified.ms())?;
        names::set_mode_and_time(tx, stand_in, None, Some(modified))?;
        if let Some(original) = tx.get(&AttributesKey(self.source))? {
            change_attributes(tx, stand_in, |attributes| *attributes = original)?;
        }
        Ok(stand_in)
    }

    /// Ends a move whose source is empty, and returns the directory at the destination.
    fn finish(self, tx: &mut Tx<'_>, stand_in: Ino) -> Result<Ino, ApplyError> {
        // Nothing grows, although the source's own quota sees its entries return.
        tx.is_removal = true;
        let inode = tx.require(&InodeKey(stand_in))?;
        let arrived = match few_entries(tx, stand_in)?.filter(|_| inode.versioning().is_none()) {
            Some(moved) => self.replace_stand_in(tx, moved).map(|()| self.source)?,
            None => self.keep_stand_in(tx, stand_in).map(|()| stand_in)?,
        };
        names::set_mode_and_time(tx, arrived, None, Some(inode.modified()))?;
        Ok(arrived)
    }

    /// Puts the source in the place of the stand-in, whose entries are `moved`. No file changes its path, so none needs a version.
    fn replace_stand_in(self, tx: &mut Tx<'_>, moved: Vec<(DentryKey, Dentry)>) -> Result<(), ApplyError> {
        folders::refuse_locked_in(tx, self.source)?;
        let source = tx.require(&InodeKey(self.source))?;
        directories::remember(tx, self.from, self.source, &source)?;
        for (DentryKey { name, .. }, entry) in moved {
            let (inode, _) = entries::detach(tx, &join(self.to, &name)?, entry.ino)?;
            entries::attach(tx, self.source, &name, entry.ino, inode)?;
        }
        let stand_in = names::removable(tx.rows(), self.to, false)?;
        let place = tx.require(&InodeKey(stand_in))?.parent;
        names::discard(tx, stand_in, self.to, AuditAction::Replace)?;
        let (inode, weight) = entries::detach(tx, self.from, self.source)?;
        entries::attach(tx, place.ino, &place.name, self.source, inode)?;
        Ok(audit::record(
            tx,
            AuditAction::Rename,
            (self.from, Some(self.to)),
            weight,
        )?)
    }

    /// Removes the source, and hands its settings to the stand-in, unless that has got its own.
    fn keep_stand_in(self, tx: &mut Tx<'_>, stand_in: Ino) -> Result<(), ApplyError> {
        if let (Some(quota), None) = (tx.get(&QuotaKey(self.source))?, tx.get(&QuotaKey(stand_in))?) {
            quotas::set(tx, self.to, QuotaChange::Set(quota))?;
        }
        self.hand_over(tx, stand_in, ErasurePolicyKey)?;
        self.hand_over(tx, stand_in, StoragePolicyKey)?;
        self.hand_over(tx, stand_in, ScheduleKey)?;
        change_attributes(tx, stand_in, |attributes| _ = attributes.extended.remove(MARK))?;
        names::remove(tx, self.from, false).map(drop)
    }

    fn hand_over<K: Key>(self, tx: &mut Tx<'_>, stand_in: Ino, row: fn(Ino) -> K) -> Result<(), RowsError> {
        if let (Some(value), None) = (tx.get(&row(self.source))?, tx.get(&row(stand_in))?) {
            tx.delete(&row(self.source));
            tx.put(&row(stand_in), &value);
        }
        Ok(())
    }
}
