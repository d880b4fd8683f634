//! Remembers what a key could once list, so that a backup program never takes a hidden directory for removed.
//!
//! A listing above a key's grants has only the names that lead to them. Programs ask for complete listings, which are refused wherever a lost
//! grant may have shown more. That lasts until the grant returns, or an operator accepts the loss.

use gabion_protocol::access::{Reach, Right, Rights, history_of};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::limits::{GRANT_PATH_BYTES_MAX, GRANTS_MAX};
use gabion_protocol::messages::master::DefaultAccess;
use gabion_protocol::path::FsPath;

use super::{granted_directories, keys};
use crate::store::key::{self, Key as _, KeyRestriction, KeyUsesKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Updates the lost grants of `holder`, whose restrictions change from `old` to `new`.
pub(crate) fn update(
    rows: &dyn Rows,
    holder: &Identity,
    old: &KeyRestriction,
    new: &mut KeyRestriction,
) -> Result<(), RowsError> {
    let Some(grants) = new.grants.as_ref().filter(|_| !holder.is_delegate()) else {
        return Ok(());
    };
    let is_open = keys::policy(rows)?.unwrap_or_default().default == DefaultAccess::Full;
    if is_open && has_used_default(rows, holder, old)? {
        new.lost.insert(FsPath::root());
    }
    for grant in old.grants.iter().flatten() {
        if granted_directories::present(rows, &grant.path)?.is_some() {
            new.lost.insert(grant.path.clone());
        }
    }
    new.lost.retain(|path| grants.iter().all(|grant| grant.path != *path));
    let bytes: usize = new.lost.iter().map(|path| path.as_str().len()).sum();
    // The root stands for every path.
    if new.lost.len() > GRANTS_MAX || bytes > GRANT_PATH_BYTES_MAX {
        new.lost = [FsPath::root()].into();
    }
    Ok(())
}

/// Records what `holder` has lost since it had the restrictions `old`.
pub(crate) fn record(tx: &mut Tx<'_>, holder: &Identity, old: &KeyRestriction) -> Result<(), RowsError> {
    if !tx.is_upgraded() {
        return Ok(());
    }
    let mut new = keys::restriction(tx.rows(), holder)?;
    update(tx.rows(), holder, old, &mut new)?;
    granted_directories::store(tx, holder, new)
}

/// Records that the keys which have relied on an open cluster lose everything.
pub(crate) fn close_cluster(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (KeyUsesKey(holder), _) in key::scan_prefix(tx.rows(), KeyUsesKey::ALL, usize::MAX)? {
        let mut restriction = keys::restriction(tx.rows(), &holder)?;
        if has_used_default(tx.rows(), &holder, &restriction)? {
            restriction.lost.insert(FsPath::root());
            granted_directories::store(tx, &holder, restriction)?;
        }
    }
    Ok(())
}

/// Returns whether `holder` has been used, and its `restriction` leaves it the cluster's default access.
fn has_used_default(rows: &dyn Rows, holder: &Identity, restriction: &KeyRestriction) -> Result<bool, RowsError> {
    Ok(holder.role == Role::Client
        && !holder.is_delegate()
        && !holder.is_guest()
        && restriction.grants.is_none()
        && key::get(rows, &KeyUsesKey(holder.clone()))?.is_some())
}

/// Refuses to list `ancestor`, which lies above the grants of the reader of `rows`, if a lost grant may have shown more names.
pub(crate) fn require_all_names(rows: &dyn Rows, ancestor: &FsPath) -> Result<(), ApplyError> {
    require(rows, |rights, lost| {
        let is_shown = |name| rights.names_below(ancestor).contains(name);
        let name = lost.names().nth(ancestor.names().count());
        lost.holds(ancestor) || ancestor.holds(lost) && !name.is_some_and(is_shown)
    })
}

/// As [`require_all_names`] for the list of snapshots at `path`, which includes those of the directories above.
pub(crate) fn require_all_snapshots(rows: &dyn Rows, path: &FsPath) -> Result<(), ApplyError> {
    require(rows, |rights, lost| match history_of(lost) {
        Some(top) => top.holds(path) && rights.history_reach(&top) != Reach::Inside,
        None => lost.holds(path) && !rights.allows(Right::Read, lost),
    })
}

fn require(rows: &dyn Rows, is_missed: impl Fn(&Rights, &FsPath) -> bool) -> Result<(), ApplyError> {
    let Some(rights) = rows
        .rights()
        .filter(|rights| !rights.allows(Right::Read, &FsPath::root()))
    else {
        return Ok(());
    };
    let (role, id) = (Role::Client, rights.key.clone());
    let own = keys::restriction(rows, &Identity { role, id })?;
    match own.lost.union(&own.suspended).any(|lost| is_missed(rights, lost)) {
        true => Err(Refusal::LostGrant {
            key: rights.key.clone(),
        }
        .into()),
        false => Ok(()),
    }
}
