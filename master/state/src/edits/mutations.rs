//! Lists of mutations, which succeed or fail together.
//!
//! Each mutation is an edit, and is carried out by the same code. A list therefore has the same effect as its mutations sent one
//! by one, except that quotas are checked only at its end.

use gabion_protocol::access::{Reach, Right};
use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::limits::{HARD_LINKS_MAX, MUTATED_ROWS_MAX, MUTATIONS_MAX};
use gabion_protocol::messages::master::{
    AttributeFilter, Computed, Edit, EditAction, Mutated, Mutation, MutationTimes,
};
use gabion_protocol::permissions::ACL_ATTRIBUTES;

use super::Applied;
use crate::access::inodes;
use crate::edits;
use crate::migrate::levels::Added;
use crate::namespace::{names, quotas};
use crate::read::metadata;
use crate::store::key::InodeKey;
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Carries the mutations out in their order, and returns the result of the last one.
pub(crate) fn run(
    tx: &mut Tx<'_>,
    session: SessionId,
    mutations: &[Mutation],
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let last = apply_all(tx, session, mutations.iter().map(|mutation| (mutation, None)), wall_ms)?;
    let mutated = last.map(|(edit, applied)| answer(tx, edit, &applied)).transpose()?;
    Ok(Outcome::Mutated(Box::new(mutated.unwrap_or_default())))
}

/// Carries the mutations out in their order, and returns what the last one has done. Each may come with the number of the inode
/// that it creates.
pub(crate) fn apply_all<'a>(
    tx: &mut Tx<'_>,
    session: SessionId,
    mutations: impl ExactSizeIterator<Item = (&'a Mutation, Option<Ino>)>,
    wall_ms: i64,
) -> Result<Option<(&'a Edit, Applied)>, ApplyError> {
    at_most(mutations.len(), MUTATIONS_MAX)?;
    let (mut last, mut other_names) = (None, 0);
    for (Mutation { edit, times }, chosen) in mutations {
        at_most(tx.changes().len(), MUTATED_ROWS_MAX)?;
        // Finding a file by its number may climb from each of its names.
        let base = tx.get(&InodeKey(edit.base))?;
        other_names += base.map_or(0, |inode| inode.posix.other_names.len());
        at_most(other_names, HARD_LINKS_MAX)?;
        let creates = creates_inode(&edit.action)?;
        (tx.command.edit.time, tx.command.edit.chosen_ino) = (Some(times.now), chosen);
        let applied = edits::apply(tx, session, edit, wall_ms)?;
        if chosen.is_some() && (!creates || tx.command.edit.chosen_ino.is_some()) {
            return Err(Refusal::NotMutation.into());
        }
        if let Outcome::Entry(entry) = &applied.outcome {
            let at_creation = creates.then_some(times.now);
            let times = MutationTimes {
                modified: times.modified.or(at_creation),
                accessed: times.accessed.or(at_creation),
                ..*times
            };
            set_times(tx, entry.ino, times)?;
        }
        last = Some((edit, applied));
        tx.command.edit.position += 1;
    }
    Ok(last)
}

/// Returns whether `action` creates the inode that it leaves at its place. Refuses actions that create other inodes too, whose
/// cost would be too high for a list, or that mounts do not use.
fn creates_inode(action: &EditAction) -> Result<bool, Refusal> {
    use EditAction as Is;
    match action {
        Is::Commit { .. }
        | Is::Compose { .. }
        | Is::CopyRange(_)
        | Is::Version(_)
        | Is::RemoveAll
        | Is::Trash { .. }
        | Is::Copy { .. }
        | Is::Link { .. }
        | Is::UpdateTarget
        | Is::Restore { .. }
        | Is::Revive { .. }
        | Is::Mkdir { parents: true, .. } => Err(Refusal::NotMutation),
        Is::CreateFile { options, .. } if options.parents => Err(Refusal::NotMutation),
        Is::Mkdir { .. }
        | Is::Symlink { .. }
        | Is::CreateFile { .. }
        | Is::CreateSpecial { .. }
        | Is::CreateUnnamed { .. } => Ok(true),
        Is::Update
        | Is::Rename { .. }
        | Is::Remove
        | Is::MoveToTrash
        | Is::Write(_)
        | Is::KeepOpen
        | Is::Release
        | Is::HardLink { .. }
        | Is::Exchange { .. }
        | Is::Share(_)
        | Is::Allocate(_) => Ok(false),
    }
}

/// Sets the modification time and the access time of an inode, where they are given.
fn set_times(tx: &mut Tx<'_>, ino: Ino, times: MutationTimes) -> Result<(), ApplyError> {
    if times.modified.is_none() && times.accessed.is_none() {
        return Ok(());
    }
    // An edit of the root that changes nothing is open to every key.
    if ino == Ino::ROOT {
        inodes::require(tx.rows(), ino, Right::Write)?;
    }
    names::set_mode_and_time(tx, ino, None, times.modified)?;
    if times.accessed.is_some() {
        let mut inode = tx.require(&InodeKey(ino))?;
        inode.posix.accessed = times.accessed;
        tx.put_changed(ino, &mut inode);
    }
    Ok(())
}

fn answer(tx: &Tx<'_>, edit: &Edit, applied: &Applied) -> Result<Mutated, RowsError> {
    // The reply is stored, so it must be the same on all masters. A stamp of entries would not be.
    let acls = ACL_ATTRIBUTES.into_iter().filter(|_| !tx.predates(Added::Permissions));
    let filter = AttributeFilter::computed(&[Computed::HoleBytes, Computed::Posix], acls);
    let filter = if tx.is_upgraded() {
        filter.and_versions()
    } else {
        filter
    };
    let other = match &edit.action {
        EditAction::Rename { from_base, from, .. } => Some((*from_base, from)),
        EditAction::Exchange { other_base, other } => Some((*other_base, other)),
        _ => None,
    };
    let places = [(edit.base, &edit.path)].into_iter().chain(other);
    let mut bases: Vec<Ino> = places
        .filter(|(_, path)| path.names().count() == 1)
        .map(|(base, _)| base)
        .collect();
    bases.dedup();
    let mut directories = Vec::new();
    for base in bases {
        if inodes::reach(tx.rows(), base)? == Reach::Inside {
            directories.push(metadata::of_inode(tx.rows(), base, false, &filter)?);
        }
    }
    let entry = match &applied.outcome {
        Outcome::Entry(entry) => Some(edits::describe(tx, edit, entry.ino, &filter)?),
        _ => None,
    };
    let is_without_quota = match (&edit.action, entry.as_ref().and_then(|entry| entry.parent)) {
        (EditAction::CreateFile { .. }, Some(directory)) => !quotas::applies_to(tx.rows(), directory)?,
        _ => false,
    };
    Ok(Mutated {
        entry,
        directories,
        is_kept_open: applied.is_kept_open,
        shared_bytes: applied.shared_bytes,
        is_without_quota,
    })
}
