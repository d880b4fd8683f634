//! Reads the grants and revocations of keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::access::Rights;
use gabion_protocol::keys::{Identity, Role, guest_home, split_delegate, split_guest};
use gabion_protocol::messages::master::{DefaultAccess, KeyInfo, OwnRights};
use gabion_protocol::path::FsPath;

use super::{delegates, granted_directories, guest_grants};
use crate::history::lookup;
use crate::store::key::{
    self, AccessPolicy, AccessPolicyKey, AccountPinKey, Key as _, KeyRestriction, KeyRestrictionKey, KeyUsesKey,
    SuspensionKey,
};
use crate::store::rows::{Rows, RowsError};

/// What a key may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    /// Everything that its role allows.
    Full,
    /// Only what its grants allow.
    Confined(Arc<Rights>),
    /// Nothing.
    Revoked,
}

impl Standing {
    pub(super) fn of(rights: Rights) -> Self {
        match rights.is_full() {
            true => Self::Full,
            false => Self::Confined(Arc::new(rights)),
        }
    }
}

/// Returns the cluster's access policy; `None` if no key has ever been restricted.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn policy(rows: &dyn Rows) -> Result<Option<AccessPolicy>, RowsError> {
    key::get(rows, &AccessPolicyKey)
}

/// Returns whether a restore has suspended all client keys, and no operator has resumed them yet.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn are_clients_suspended(rows: &dyn Rows) -> Result<bool, RowsError> {
    Ok(key::get(rows, &SuspensionKey)?.is_some())
}

/// Returns the restrictions on the key of `holder`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn restriction(rows: &dyn Rows, holder: &Identity) -> Result<KeyRestriction, RowsError> {
    Ok(key::get(rows, &KeyRestrictionKey(holder.clone()))?.unwrap_or_default())
}

/// Returns what the key of `holder` may do. Only client keys can be confined, so an operator can always restore access.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn standing(rows: &dyn Rows, holder: &Identity) -> Result<Standing, RowsError> {
    if let Some((issuer, _)) = split_delegate(&holder.id).filter(|_| holder.role == Role::Client) {
        return delegates::standing(rows, holder, issuer);
    }
    let guest = split_guest(&holder.id).filter(|_| holder.role == Role::Client);
    let Some(policy) = policy(rows)?.or_else(|| guest.map(|_| AccessPolicy::default())) else {
        return Ok(Standing::Full);
    };
    let restriction = restriction(rows, holder)?;
    let (is_revoked, working) = (restriction.is_revoked, restriction.into_working_grants());
    let granted = match guest {
        Some((_, tag)) => Some(guest_grants::effective(rows, tag, working.unwrap_or_default())?),
        None => working,
    };
    let grants = match (granted, policy.default) {
        _ if is_revoked => return Ok(Standing::Revoked),
        _ if holder.role != Role::Client => return Ok(Standing::Full),
        (None, DefaultAccess::Full) => return Ok(Standing::Full),
        (None, DefaultAccess::None) => Vec::new(),
        (Some(grants), _) => grants,
    };
    let key = holder.id.clone();
    Ok(Standing::of(Rights { key, grants }))
}

/// Returns the guests from other clusters that have the name of the client key or delegate `holder` at home.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn namesakes(rows: &dyn Rows, holder: &Identity) -> Result<Vec<Identity>, RowsError> {
    let (name, is_upgraded) = (&holder.id, lookup::is_upgraded(rows)?);
    // A member of a group needs no row, so a person is found by the key that signs them in.
    let (issuer, delegate) = name.split_at(name.find('/').filter(|_| is_upgraded).unwrap_or(name.len()));
    let (role, id) = (holder.role, format!("{issuer}+"));
    let restricted =
        key::scan_prefix::<KeyRestrictionKey>(rows, &KeyRestrictionKey::prefix(Identity { role, id }), usize::MAX)?;
    let keys = restricted.into_iter().map(|(row, _)| row.0).filter(Identity::is_guest);
    let mut found = BTreeSet::from_iter(keys.map(|key| Identity {
        role,
        id: key.id + delegate,
    }));
    if is_upgraded {
        let is_namesake =
            |owner: &Identity| owner.role == role && guest_home(&owner.id).is_some_and(|(at_home, _)| at_home == *name);
        found.extend(guest_grants::s3_owners(rows)?.into_iter().filter(is_namesake));
        if role == Role::Client {
            for name in [issuer, name.as_str()] {
                found.extend(guest_grants::dormant_namesakes(rows, holder, name)?);
            }
        }
    }
    Ok(Vec::from_iter(found))
}

/// Returns the guests whom an operator means by their usual name `holder`. That is ambiguous only if a key of this cluster has used it.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn guests_meant(rows: &dyn Rows, holder: &Identity) -> Result<Vec<Identity>, RowsError> {
    let name = split_delegate(&holder.id).map_or(holder.id.as_str(), |(issuer, _)| issuer);
    let (role, id) = (holder.role, name.to_owned());
    match key::get(rows, &KeyUsesKey(Identity { role, id }))? {
        Some(_) => Ok(Vec::new()),
        None => namesakes(rows, holder),
    }
}

/// Returns what `gabion whoami` shows to the key `identity`, for which `rows` are being read.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn own_rights(rows: &dyn Rows, identity: &Identity) -> Result<OwnRights, RowsError> {
    let holder = identity.holder();
    Ok(OwnRights {
        identity: identity.clone(),
        is_default: holder.role == Role::Client
            && !holder.is_guest()
            && !holder.is_delegate()
            && restriction(rows, &holder)?.grants.is_none(),
        rights: rows.rights().cloned().unwrap_or_else(|| Rights::full(holder.id)),
    })
}

/// Returns the first `limit` keys after `after` that have been used, restricted or pinned, sorted by role and name.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page(rows: &dyn Rows, after: Option<&Identity>, limit: usize) -> Result<Vec<KeyInfo>, RowsError> {
    let first = after.cloned().map(KeyRestrictionKey);
    let restricted = key::scan_after(rows, KeyRestrictionKey::ALL, first.as_ref(), limit)?;
    let first = after.cloned().map(KeyUsesKey);
    let used = key::scan_after(rows, KeyUsesKey::ALL, first.as_ref(), limit)?;
    let mut found = BTreeSet::from_iter(restricted.into_iter().map(|(row, _)| row.0));
    found.extend(used.into_iter().map(|(row, _)| row.0));
    let first = after.cloned().map(AccountPinKey);
    let pinned = key::scan_after(rows, AccountPinKey::ALL, first.as_ref(), limit)?;
    found.extend(pinned.into_iter().map(|(row, _)| row.0));
    found.into_iter().take(limit).map(|holder| info(rows, holder)).collect()
}

/// Returns what the masters know about the key of `identity`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn info(rows: &dyn Rows, identity: Identity) -> Result<KeyInfo, RowsError> {
    let KeyRestriction {
        is_revoked, mut grants, ..
    } = restriction(rows, &identity)?;
    // The cluster's default never applies to a person, whose grants mostly come from groups.
    if identity.is_delegate() && grants.is_none() {
        grants = Some(match standing(rows, &identity)? {
            Standing::Full => Rights::full(String::new()).grants,
            Standing::Confined(rights) => rights.grants.clone(),
            Standing::Revoked => Vec::new(),
        });
    }
    let uses = key::get(rows, &KeyUsesKey(identity.clone()))?.map_or_else(Vec::new, |uses| uses.0);
    Ok(KeyInfo {
        identity,
        is_revoked,
        grants,
        uses,
    })
}

/// Returns all keys that have been used or restricted.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn all(rows: &dyn Rows) -> Result<Vec<KeyInfo>, RowsError> {
    page(rows, None, usize::MAX)
}

/// Returns those of `keys` that have suspended grants and are not revoked, each with only those grants.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn only_suspended(rows: &dyn Rows, keys: Vec<KeyInfo>) -> Result<Vec<KeyInfo>, RowsError> {
    let mut found = Vec::new();
    for mut key in keys.into_iter().filter(|key| !key.is_revoked) {
        let suspended = granted_directories::suspended(rows, &key.identity)?;
        if let Some(grants) = key.grants.as_mut().filter(|_| !suspended.is_empty()) {
            grants.retain(|grant| suspended.contains(&grant.path));
            found.push(key);
        }
    }
    Ok(found)
}

/// Returns the last revision whose removals a new grant on `path` does not show, because the directory was not there yet.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn trash_hidden_until(rows: &dyn Rows, path: &FsPath) -> Result<u64, RowsError> {
    if !lookup::is_upgraded(rows)? {
        return Ok(0);
    }
    Ok(granted_directories::present_since(rows, path)?.map_or(0, |(_, since)| since))
}

/// Returns `key` without its suspended grants.
pub(crate) fn without_suspended(rows: &dyn Rows, mut key: KeyInfo) -> Result<KeyInfo, RowsError> {
    let suspended = restriction(rows, &key.identity)?.suspended;
    if let Some(grants) = &mut key.grants {
        grants.retain(|grant| !suspended.contains(&grant.path));
    }
    Ok(key)
}
