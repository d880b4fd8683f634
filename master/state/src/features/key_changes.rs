//! An operator's changes to what keys may do.

use std::collections::BTreeSet;

use gabion_protocol::access::{DirectoryGrant, Right, history_of};
use gabion_protocol::health::Event;
use gabion_protocol::keys::{
    Delegate, Identity, Role, guest_home, is_key_name, is_person_name, split_delegate, split_guest,
};
use gabion_protocol::limits::{GRANT_PATH_BYTES_MAX, GRANTS_MAX, KEYS_PER_CHANGE_MAX};
use gabion_protocol::messages::master::{DefaultAccess, KeyChange};

use crate::access::{granted_directories, guest_grants, keys, lost_grants, owners, people};
use crate::cluster::events::{self, HealthChange};
use crate::features::locks::holders;
use crate::history::lookup;
use crate::migrate::levels::{Added, predates};
use crate::store::key::{
    self, AccessPolicyKey, Key as _, KeyOnly, KeyRestriction, RevokedPersonKey, SuspensionKey, Taken, TakenKey,
};
use crate::store::reply::{MirrorRefusal, Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// What a change does to one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEffect {
    /// The holder of the key.
    pub holder: Identity,
    /// The restrictions before the change.
    pub old: KeyRestriction,
    /// The restrictions after it.
    pub new: KeyRestriction,
    /// The changed rows of a guest's grants that do not apply yet.
    pub items: Vec<(TakenKey, Taken)>,
}

/// Makes `change` for the operator `by`, and stores `event` if anything has changed.
pub(crate) fn apply(tx: &mut Tx<'_>, by: &Identity, change: &KeyChange, event: &Event) -> Result<Outcome, ApplyError> {
    let old_policy = keys::policy(tx.rows())?.unwrap_or_default();
    let (mut policy, mut has_changed) = (old_policy, false);
    let is_revocation = matches!(change, KeyChange::Revoke(_) | KeyChange::RevokePerson(_));
    for effect in effects(tx.rows(), by, change)? {
        let KeyEffect { holder, old, new, .. } = effect;
        for (row, taken) in &effect.items {
            tx.put(row, taken);
            has_changed = true;
        }
        if is_revocation {
            holders::end_all(tx, |mount| mount.key == holder)?;
        }
        if new != old {
            policy.confined_keys += u64::from(old.grants.is_none() && new.grants.is_some());
            granted_directories::store(tx, &holder, new.clone())?;
            has_changed = true;
        }
        if is_revocation {
            owners::end_credentials(tx, &holder)?;
        }
    }
    match change {
        KeyChange::Default(default) => {
            if tx.is_upgraded() && (policy.default, *default) == (DefaultAccess::Full, DefaultAccess::None) {
                lost_grants::close_cluster(tx)?;
            }
            policy.default = *default;
        }
        KeyChange::RevokePerson(name) if is_person_name(name) => tx.put(&RevokedPersonKey(name.clone()), &KeyOnly),
        KeyChange::Grant { names, .. } => has_changed |= revoke_former_members(tx, names)?,
        KeyChange::Withdraw { .. } | KeyChange::Forget { .. } | KeyChange::Revoke(_) | KeyChange::RevokePerson(_) => {}
    }
    if !has_changed && policy == old_policy {
        return Ok(Outcome::Done);
    }
    policy.version = tx.moment().0;
    tx.put(&AccessPolicyKey, &policy);
    events::record(tx, event, &HealthChange::Nothing)
}

/// Revokes the people who have left at the consoles of the groups among `names`, and returns whether that is a change. A console that had
/// no groups when they left would let them in. Whoever has been granted a directory there by name has an operator's consent.
fn revoke_former_members(tx: &mut Tx<'_>, names: &[String]) -> Result<bool, RowsError> {
    let consoles = BTreeSet::from_iter(names.iter().filter_map(|name| match split_delegate(name) {
        Some((console, Delegate::Group(_))) => Some(console),
        _ => None,
    }));
    let mut has_changed = false;
    for console in consoles {
        for (row, _) in key::scan_prefix::<RevokedPersonKey>(tx.rows(), RevokedPersonKey::ALL, usize::MAX)? {
            let Some(member) = Delegate::Person(&row.0).of(console) else {
                continue;
            };
            let mut restriction = keys::restriction(tx.rows(), &member)?;
            if restriction == KeyRestriction::default() {
                restriction.is_revoked = true;
                granted_directories::store(tx, &member, restriction)?;
                has_changed = true;
            }
        }
    }
    Ok(has_changed)
}

/// Ends the suspension of the client keys for the operator `by`, and stores `event` if there was one.
pub(crate) fn resume(tx: &mut Tx<'_>, by: &Identity, event: &Event) -> Result<Outcome, ApplyError> {
    if keys::restriction(tx.rows(), by)?.is_revoked {
        return Err(Refusal::KeyRevoked { key: by.clone() }.into());
    }
    if !keys::are_clients_suspended(tx.rows())? {
        return Ok(Outcome::Done);
    }
    tx.delete(&SuspensionKey);
    events::record(tx, event, &HealthChange::Nothing)
}

/// Returns what `change` would do to each key that it names, or refuses it.
pub fn effects(rows: &dyn Rows, by: &Identity, change: &KeyChange) -> Result<Vec<KeyEffect>, ApplyError> {
    // Two operators must not both succeed in revoking each other.
    if keys::restriction(rows, by)?.is_revoked {
        return Err(Refusal::KeyRevoked { key: by.clone() }.into());
    }
    let mut holders: BTreeSet<Identity> = match change {
        KeyChange::Grant { names, .. } | KeyChange::Withdraw { names, .. } | KeyChange::Forget { names, .. } => {
            at_most(names.len(), KEYS_PER_CHANGE_MAX)?;
            let role = Role::Client;
            names.iter().cloned().map(|id| Identity { role, id }).collect()
        }
        KeyChange::Revoke(key) if key == by || key.role == Role::Master => return Err(Refusal::NotRevocable.into()),
        KeyChange::Revoke(key) => [key.clone()].into(),
        KeyChange::RevokePerson(name) => {
            let mut found = people::holders(rows, name)?;
            // The masters do not know a key that has only been issued.
            let (role, id) = (Role::Operator, name.clone());
            found.extend(is_key_name(name).then_some(Identity { role, id }));
            if found.contains(by) {
                return Err(Refusal::NotRevocable.into());
            }
            found.insert(owners::client(name));
            found.extend(people::possible_members(rows, name)?);
            found
        }
        KeyChange::Default(_) => BTreeSet::new(),
    };
    for holder in holders.clone() {
        for guest in keys::guests_meant(rows, &holder)? {
            if fits(rows, &guest, change)? {
                holders.insert(guest);
            }
        }
    }
    let has_guests = !predates(rows, Added::Takeover)?;
    let has_delegates = !predates(rows, Added::SignIn)?;
    let has_histories = !predates(rows, Added::TreeRestores)?;
    let is_upgraded = lookup::is_upgraded(rows)?;
    let effect = |holder: Identity| {
        let is_guest = has_guests && holder.role == Role::Client && split_guest(&holder.id).is_some();
        let is_delegate = has_delegates
            && holder.role == Role::Client
            && split_delegate(&holder.id).is_some()
            && (is_upgraded || guest_home(&holder.id).is_none());
        let is_revocation = matches!(change, KeyChange::Revoke(_) | KeyChange::RevokePerson(_));
        let is_person = is_upgraded
            && is_revocation
            && holder.role == Role::Client
            && (is_person_name(&holder.id) || guest_home(&holder.id).is_some());
        if !is_key_name(&holder.id) && !is_guest && !is_delegate && !is_person {
            return Err(Refusal::KeyName.into());
        }
        if !fits(rows, &holder, change)? {
            return Err(MirrorRefusal::OutsideMirror.into());
        }
        let old = keys::restriction(rows, &holder)?;
        let mut new = changed(&holder, old.clone(), change, has_histories)?;
        let decision = match change {
            KeyChange::Grant { path, right, .. } => Some((path, Some(*right))),
            KeyChange::Withdraw { path, .. } => Some((path, None)),
            KeyChange::Revoke(_) | KeyChange::RevokePerson(_) | KeyChange::Default(_) | KeyChange::Forget { .. } => {
                None
            }
        };
        let items = match decision.filter(|_| is_upgraded) {
            Some(decision) => guest_grants::limit_later_grants(rows, &holder.id, decision, &mut new)?,
            None => Vec::new(),
        };
        if is_upgraded {
            lost_grants::update(rows, &holder, &old, &mut new)?;
        }
        Ok(KeyEffect {
            holder,
            old,
            new,
            items,
        })
    };
    holders.into_iter().map(effect).collect()
}

/// Returns `false` if `holder` is a guest, and `change` would grant it a directory outside its mirrors.
fn fits(rows: &dyn Rows, holder: &Identity, change: &KeyChange) -> Result<bool, RowsError> {
    match (change, guest_home(&holder.id)) {
        (KeyChange::Grant { path, .. }, Some((_, tag))) => Ok(guest_grants::covering(rows, tag, path)?.is_some()),
        _ => Ok(true),
    }
}

/// Returns the restrictions of `holder` after `change`. `has_histories` says whether a history can be granted.
fn changed(
    holder: &Identity,
    mut row: KeyRestriction,
    change: &KeyChange,
    has_histories: bool,
) -> Result<KeyRestriction, Refusal> {
    match change {
        KeyChange::Grant { path, right, .. } => {
            let is_history = has_histories && *right == Right::Read && history_of(path).is_some();
            if path.is_in_snapshot() && !is_history {
                return Err(Refusal::InSnapshot { path: path.clone() });
            }
            row.suspended.remove(path);
            let grants = row.grants.get_or_insert_default();
            grants.retain(|grant| grant.path != *path);
            let (path, right) = (path.clone(), *right);
            grants.push(DirectoryGrant { path, right });
            grants.sort_by(|one, other| one.path.cmp(&other.path));
            let bytes: usize = grants.iter().map(|grant| grant.path.as_str().len()).sum();
            if grants.len() > GRANTS_MAX || bytes > GRANT_PATH_BYTES_MAX {
                return Err(Refusal::TooManyGrants { key: holder.id.clone() });
            }
        }
        KeyChange::Withdraw { path, .. } => {
            if let Some(grants) = &mut row.grants {
                grants.retain(|grant| grant.path != *path && history_of(&grant.path).as_ref() != Some(path));
            }
        }
        KeyChange::Forget { path, .. } => row.lost.retain(|lost| !path.holds(lost)),
        KeyChange::Revoke(_) | KeyChange::RevokePerson(_) => row.is_revoked = true,
        KeyChange::Default(_) => {}
    }
    Ok(row)
}
