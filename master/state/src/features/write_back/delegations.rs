//! The rows of delegations. A delegated directory has one, and so has every directory above it.
//!
//! The root therefore has a row exactly while any delegation exists. A climb from any directory can stop at the first row.

use gabion_protocol::ids::{HolderId, Incarnation, Ino, SessionId};
use gabion_protocol::limits::DELEGATIONS_MAX;
use gabion_protocol::messages::master::{Defaults, Delegated};
use gabion_protocol::path::FsPath;

use crate::access::room;
use crate::features::mirror_guard;
use crate::history::slot::Slot;
use crate::history::{lookup, pins, version_index};
use crate::namespace::names;
use crate::store::key::{
    self, Delegation, DelegationKey, InodeKey, Key as _, LockHolderKey, SessionHolder, SessionHolderKey,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns whether any directory is delegated.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn exist(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(key::get(rows, &DelegationKey(Ino::ROOT))?.is_some())
}

/// Returns the delegated directories at or below `directory`, each with its holder.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn at_or_below(rows: &dyn Rows, directory: Ino) -> Result<Vec<(Ino, HolderId)>, RowsError> {
    let mut found = Vec::new();
    match key::get(rows, &DelegationKey(directory))? {
        Some(Delegation::Here { holder, .. }) => found.push((directory, holder)),
        Some(Delegation::Below(_)) => {
            for (delegated, holder) in all(rows)? {
                if lookup::above(rows, delegated)?.contains(&directory) {
                    found.push((delegated, holder));
                }
            }
        }
        None => {}
    }
    Ok(found)
}

/// Returns whether `session` has joined a holder that has a delegation.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn has_any(rows: &dyn Rows, session: SessionId) -> Result<bool, RowsError> {
    let Some(SessionHolder(holder)) = key::get(rows, &SessionHolderKey(session))? else {
        return Ok(false);
    };
    Ok(key::get(rows, &LockHolderKey(holder))?.is_some_and(|holder| holder.write_back.delegations > 0))
}

/// Returns all delegated directories with their holders.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn all(rows: &dyn Rows) -> Result<Vec<(Ino, HolderId)>, RowsError> {
    let all = key::scan_prefix::<DelegationKey>(rows, DelegationKey::ALL, usize::MAX)?;
    let delegated = |(DelegationKey(directory), row)| match row {
        Delegation::Here { holder, .. } => Some((directory, holder)),
        Delegation::Below(_) => None,
    };
    Ok(all.into_iter().filter_map(delegated).collect())
}

/// Returns the directories that are delegated to `holder`.
pub(super) fn of_holder(rows: &dyn Rows, holder: HolderId) -> Result<Vec<Ino>, RowsError> {
    let own = all(rows)?.into_iter().filter(|(_, other)| *other == holder);
    Ok(own.map(|(directory, _)| directory).collect())
}

/// Returns whether `directory` is delegated to `holder`.
pub(crate) fn is_held(rows: &dyn Rows, directory: Ino, holder: HolderId) -> Result<bool, RowsError> {
    let row = key::get(rows, &DelegationKey(directory))?;
    Ok(matches!(row, Some(Delegation::Here { holder: other, .. }) if other == holder))
}

/// Delegates `directory` to `holder`.
///
/// The root is never delegated, so that a dead mount cannot block the whole cluster. Neither is a tree with a versioned or
/// read-only part, because the holder could not predict which changes the masters refuse there.
pub(crate) fn grant(
    tx: &mut Tx<'_>,
    directory: Ino,
    (holder, process): (HolderId, Incarnation),
    allows_snapshots: bool,
) -> Result<(), ApplyError> {
    let path = names::absolute(tx.rows(), directory, &FsPath::root())?;
    let is_suitable = directory != Ino::ROOT
        && tx.require(&InodeKey(directory))?.is_directory()
        && !version_index::contains_versioned(tx.rows(), directory)?
        && Slot::of(tx.rows(), &path)?.is_none()
        && !mirror_guard::has_read_only_part(tx.rows(), directory)?
        && (allows_snapshots || !pins::exist_below(tx.rows(), directory)?);
    if !is_suitable || tx.get(&DelegationKey(directory))?.is_some() || !has_room(tx)? {
        return Err(Refusal::NotDelegable.into());
    }
    for ancestor in lookup::above(tx.rows(), directory)? {
        let count = match tx.get(&DelegationKey(ancestor))? {
            Some(Delegation::Here { .. }) => return Err(Refusal::NotDelegable.into()),
            Some(Delegation::Below(count)) => count + 1,
            None => 1,
        };
        at_most(count as usize, DELEGATIONS_MAX)?;
        tx.put(&DelegationKey(ancestor), &Delegation::Below(count));
    }
    tx.put(&DelegationKey(directory), &Delegation::Here { holder, process });
    Ok(())
}

/// Returns whether the sender's key may have another delegation. Without one, its mount only works more slowly.
fn has_room(tx: &Tx<'_>) -> Result<bool, RowsError> {
    let Some(Delegation::Below(used)) = tx.get(&DelegationKey(Ino::ROOT))? else {
        return Ok(true);
    };
    let used_up = room::used_up(tx, (used as usize, DELEGATIONS_MAX), |sender| {
        let holders = key::scan_prefix::<LockHolderKey>(tx.rows(), LockHolderKey::ALL, usize::MAX)?;
        let own = holders.iter().filter(|(_, holder)| holder.key == *sender);
        Ok(own.map(|(_, holder)| holder.write_back.delegations as usize).sum())
    });
    Ok(used_up?.is_none())
}

/// Returns what the holder of `directory` needs to know.
pub(crate) fn describe(tx: &Tx<'_>, directory: Ino) -> Result<Delegated, ApplyError> {
    let settings = tx.world.cluster.settings;
    Ok(Delegated {
        path: names::absolute(tx.rows(), directory, &FsPath::root())?,
        above: lookup::above(tx.rows(), directory)?.into_iter().rev().collect(),
        defaults: Defaults {
            replicas: settings.replicas,
            chunk_bytes: settings.chunk_bytes,
        },
    })
}

/// Ends the delegation of `directory`, which must exist.
pub(crate) fn end(tx: &mut Tx<'_>, directory: Ino) -> Result<(), RowsError> {
    let ancestors = lookup::above(tx.rows(), directory)?;
    end_below(tx, directory, ancestors)
}

/// Ends the delegation of `directory`, which was granted below `ancestors`.
pub(super) fn end_below(tx: &mut Tx<'_>, directory: Ino, ancestors: Vec<Ino>) -> Result<(), RowsError> {
    tx.delete(&DelegationKey(directory));
    for ancestor in ancestors.into_iter().map(DelegationKey) {
        match tx.require(&ancestor)? {
            Delegation::Below(count @ 2..) => tx.put(&ancestor, &Delegation::Below(count - 1)),
            Delegation::Below(_) | Delegation::Here { .. } => tx.delete(&ancestor),
        }
    }
    Ok(())
}

/// Ends all delegations of `holder`.
pub(crate) fn end_all(tx: &mut Tx<'_>, holder: HolderId) -> Result<(), RowsError> {
    of_holder(tx.rows(), holder)?
        .into_iter()
        .try_for_each(|directory| end(tx, directory))
}
