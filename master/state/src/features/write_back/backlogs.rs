//! Lets other clients free space while a holder's queue waits for it.
//!
//! A recall cannot finish before the queue is stored, so a removal that waited for it could wait for ever. The holder therefore
//! reports its [`Backlog`]. A query or a removal that reads nothing of it gives the same result before and after the queue, and
//! need not wait. Neither does the permanent removal of a whole delegated tree, after which the queued changes there are void.

use std::collections::BTreeSet;

use gabion_protocol::ids::{HolderId, Ino};
use gabion_protocol::limits::BACKLOG_INODES_MAX;

use super::delegations;
use super::footprint::Footprint;
use crate::history::lookup;
use crate::store::key::{self, Backlog, BacklogKey, Delegation, DelegationKey, InodeKey, Key as _, LockHolderKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns whether any delegation may have a stalled queue.
pub(crate) fn exist(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(delegations::exist(rows)? && key::any(rows, BacklogKey::ALL)?)
}

/// Returns the backlog of `holder`, if its queue has stalled during the delegation of `root`.
pub(super) fn of(rows: &dyn Rows, holder: HolderId, root: Ino) -> Result<Option<Backlog>, RowsError> {
    Ok(key::get(rows, &BacklogKey(holder))?.filter(|backlog| backlog.roots.contains(&root)))
}

/// Returns whether a delegation at or below `directory` has a stalled queue.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn exist_below(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    for (root, holder) in delegations::at_or_below(rows, directory)? {
        if of(rows, holder, root)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the inodes that stalled queues will change, rename or remove, as far as a listing of `directory` with these `entries` is
/// concerned. The holders of other directories matter only for files with hard links.
pub(crate) fn inodes(
    rows: &dyn Rows,
    directory: Ino,
    entries: impl Iterator<Item = Ino>,
) -> Result<BTreeSet<Ino>, RowsError> {
    let (mut holders, mut inodes) = (BTreeSet::new(), BTreeSet::new());
    let (entries, mut linked) = (Vec::from_iter(entries), BTreeSet::new());
    for ino in &entries {
        if key::get(rows, &InodeKey(*ino))?.is_some_and(|inode| inode.names().count() > 1) {
            linked.insert(*ino);
        }
    }
    if !linked.is_empty() {
        for (_, backlog) in key::scan_prefix::<BacklogKey>(rows, BacklogKey::ALL, usize::MAX)? {
            inodes.extend(linked.intersection(&backlog.inodes));
        }
    }
    for root in entries
        .into_iter()
        .chain([directory])
        .chain(lookup::above(rows, directory)?)
    {
        if let Some(Delegation::Here { holder, .. }) = key::get(rows, &DelegationKey(root))?
            && !holders.contains(&holder)
            && let Some(backlog) = of(rows, holder, root)?
        {
            holders.insert(holder);
            inodes.extend(backlog.inodes);
        }
    }
    Ok(inodes)
}

/// Stores the backlog that `holder` has reported, for all its delegations.
pub(crate) fn record(tx: &mut Tx<'_>, holder: HolderId, inodes: &[Ino], directories: &[Ino]) -> Result<(), ApplyError> {
    at_most(inodes.len() + directories.len(), BACKLOG_INODES_MAX)?;
    // An earlier report may have let a client remove some of the delegated directories.
    let mut roots = tx.get(&BacklogKey(holder))?.unwrap_or_default().roots;
    roots.extend(delegations::of_holder(tx.rows(), holder)?);
    at_most(roots.len(), BACKLOG_INODES_MAX)?;
    let mut above = BTreeSet::new();
    for mut at in directories.iter().copied() {
        while !roots.contains(&at)
            && let Some(inode) = tx.get(&InodeKey(at))?.filter(|inode| inode.has_name())
            && above.insert(inode.parent.ino)
        {
            at = inode.parent.ino;
        }
        at_most(above.len(), BACKLOG_INODES_MAX)?;
    }
    let (inodes, directories) = (inodes.iter().copied().collect(), directories.iter().copied().collect());
    if !roots.is_empty() {
        tx.put(
            &BacklogKey(holder),
            &Backlog {
                roots,
                inodes,
                directories,
                above,
            },
        );
    }
    Ok(())
}

/// Records that `holder` has `returned` these directories. Its backlog ends with the last one.
pub(crate) fn shrink(tx: &mut Tx<'_>, holder: HolderId, returned: &[Ino]) -> Result<(), RowsError> {
    if let Some(mut backlog) = tx.get(&BacklogKey(holder))? {
        backlog.roots.retain(|root| !returned.contains(root));
        tx.set(&BacklogKey(holder), (!backlog.roots.is_empty()).then_some(&backlog));
    }
    Ok(())
}

/// Returns whether a request that has read `footprint` and `changed` these inodes depends on `backlog`.
pub(super) fn is_in_the_way(
    rows: &dyn Rows,
    backlog: &Backlog,
    footprint: &Footprint,
    changed: &[Ino],
) -> Result<bool, RowsError> {
    for entry in footprint
        .entries
        .iter()
        .filter(|entry| backlog.directories.contains(&entry.parent))
    {
        // A missing name may be in the queue.
        if key::get(rows, entry)?.is_none_or(|found| backlog.inodes.contains(&found.ino)) {
            return Ok(true);
        }
    }
    Ok(!footprint.inodes.is_disjoint(&backlog.inodes)
        || !footprint.directories.is_disjoint(&backlog.inodes)
        || !footprint.listed.is_disjoint(&backlog.directories)
        || changed
            .iter()
            .any(|ino| backlog.directories.contains(ino) || backlog.above.contains(ino)))
}

/// Ends the delegations at or below `removed`, which `tx` has permanently removed, if all their queues are stalled. Returns whether
/// they were. `before` has the rows before the removal.
pub(super) fn end_removed(before: &dyn Rows, tx: &mut Tx<'_>, removed: Ino) -> Result<bool, RowsError> {
    let ending = delegations::at_or_below(before, removed)?;
    for (root, holder) in &ending {
        if of(before, *holder, *root)?.is_none() {
            return Ok(false);
        }
    }
    for (root, id) in ending {
        delegations::end_below(tx, root, lookup::above(before, root)?)?;
        let mut holder = tx.require(&LockHolderKey(id))?;
        holder.write_back.delegations -= 1;
        tx.put(&LockHolderKey(id), &holder);
    }
    Ok(true)
}
