//! The ranges that each holder may lock.
//!
//! A grant names a file by its inode number, and does not keep the file from being deleted. Numbers are never reused, so a
//! grant on a deleted file harms nobody, and programs that still have the file open keep excluding each other.

use gabion_protocol::access::Right;
use gabion_protocol::ids::HolderId;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{HOLDER_GRANTS_MAX, HOLDER_GRANTS_STEP, KEY_LOCK_GRANTS_MAX, LOCK_RANGES_MAX};
use gabion_protocol::locks::{LockRange, LockTarget};
use gabion_protocol::messages::master::GrantChange;

use super::holders;
use crate::access::inodes;
use crate::access::keys::{self, Standing};
use crate::migrate::levels::{Added, predates};
use crate::store::key::{self, HolderGrantKey, Key as _, KeyOnly, LockGrant, LockGrantKey, LockHolderKey};
use crate::store::refusal::{Refusal, SharedTable};
use crate::store::rows::{Confined, Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// The grants on one target, in the order of their holders.
pub type Grants = Vec<(HolderId, LockGrant)>;

/// Returns the grants on `target`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn on(rows: &dyn Rows, target: LockTarget) -> Result<Grants, RowsError> {
    let found = key::scan_prefix::<LockGrantKey>(rows, &LockGrantKey::prefix(target), usize::MAX)?;
    Ok(found.into_iter().map(|(key, grant)| (key.holder, grant)).collect())
}

/// Returns whether the grant of another holder keeps `holder` from being granted `range`.
#[must_use]
pub fn is_blocked(grants: &Grants, holder: HolderId, range: &LockRange) -> bool {
    let mut others = grants.iter().filter(|(other, _)| *other != holder);
    others.any(|(_, grant)| grant.ranges.conflict(range).is_some())
}

/// Refuses unless `key` has `right` on the file of `target`.
pub(crate) fn require(rows: &dyn Rows, key: &Identity, target: LockTarget, right: Right) -> Result<(), ApplyError> {
    match keys::standing(rows, key)? {
        Standing::Full => Ok(()),
        Standing::Confined(rights) => {
            let (rights, symlinks) = (Some(&*rights), rows.symlinks());
            inodes::require(&Confined { rows, rights, symlinks }, target.file, right)
        }
        Standing::Revoked => Err(Refusal::KeyRevoked { key: key.clone() }.into()),
    }
}

/// Returns the grants on the target before `change`, or `None` if the change would have no effect. Refuses a change that `key`
/// may not make.
pub(crate) fn plan(rows: &dyn Rows, key: &Identity, change: &GrantChange) -> Result<Option<Grants>, ApplyError> {
    let holder = holders::own(rows, key, change.holder)?;
    at_most(change.ranges.as_slice().len(), LOCK_RANGES_MAX)?;
    if !change.ranges.is_valid() {
        return Err(Refusal::Malformed.into());
    }
    let grants = on(rows, change.target)?;
    let old = grants.iter().find(|(id, _)| *id == change.holder).map(|(_, old)| old);
    match old {
        Some(old) if old.version >= change.version => return Ok(None),
        None if change.ranges.is_empty() => return Ok(None),
        None => require_room(rows, key, holder.grants)?,
        Some(_) => {}
    }
    // Giving ranges up needs no right, so a holder can release the locks on a file that has left its key's grants.
    let is_new = |range: &&LockRange| old.is_none_or(|old| !old.ranges.covers(range));
    let added: Vec<_> = change.ranges.as_slice().iter().filter(is_new).collect();
    if let Some(is_exclusive) = added.iter().map(|range| range.is_exclusive).max() {
        require(
            rows,
            key,
            change.target,
            if is_exclusive { Right::Write } else { Right::Read },
        )?;
    }
    if added.iter().any(|range| is_blocked(&grants, change.holder, range)) {
        return Err(Refusal::Locked.into());
    }
    Ok(Some(grants))
}

/// Refuses another grant for a holder of `key` that has `grants` already.
fn require_room(rows: &dyn Rows, key: &Identity, grants: u64) -> Result<(), ApplyError> {
    at_most(grants as usize + 1, HOLDER_GRANTS_MAX)?;
    let is_due = grants > 0 && grants.is_multiple_of(HOLDER_GRANTS_STEP);
    if is_due && !predates(rows, Added::SharedTables)? && matches!(keys::standing(rows, key)?, Standing::Confined(_)) {
        let all = holders::page(rows, None, usize::MAX)?;
        let own = all.iter().filter(|(_, holder)| holder.key == *key);
        let (table, held) = (SharedTable::LockedFiles, own.map(|(_, holder)| holder.grants).sum());
        if held >= KEY_LOCK_GRANTS_MAX {
            return Err(Refusal::KeyHasTooMany { table, held }.into());
        }
    }
    Ok(())
}

/// Makes `change`, which `key` has sent.
pub(super) fn change(tx: &mut Tx<'_>, key: &Identity, change: &GrantChange) -> Result<(), ApplyError> {
    let Some(grants) = plan(tx.rows(), key, change)? else {
        return Ok(());
    };
    let GrantChange {
        holder,
        target,
        version,
        ..
    } = *change;
    let (row, index) = (LockGrantKey { target, holder }, HolderGrantKey { holder, target });
    let mut counted = tx.require(&LockHolderKey(holder))?;
    if change.ranges.is_empty() {
        tx.delete(&row);
        tx.delete(&index);
        counted.grants -= 1;
    } else {
        let ranges = change.ranges.clone();
        tx.put(&row, &LockGrant { version, ranges });
        if grants.iter().any(|(id, _)| *id == holder) {
            return Ok(());
        }
        tx.put(&index, &KeyOnly);
        counted.grants += 1;
    }
    tx.put(&LockHolderKey(holder), &counted);
    Ok(())
}
