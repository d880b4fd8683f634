//! The people whom a client key signs in. [`gabion_protocol::keys::Delegate`] explains their names.
//!
//! A person has their own grants and those of their groups, but never more than the key that has signed them in. The masters cannot
//! check who belongs to a group. They take that key's word for it, because it could use those directories itself.

use gabion_protocol::access::Rights;
use gabion_protocol::keys::{Delegate, Identity, Role, guest_home, split_delegate, split_guest};
use gabion_protocol::limits::SIGN_IN_GROUPS_MAX;

use super::guest_grants;
use super::keys::{self, Standing};
use crate::store::key::{
    self, AccountPin, AccountPinKey, Key as _, KeyRestriction, KeyRestrictionKey, Membership, MembershipKey,
};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns what the delegate `holder` of the key `issuer` may do.
pub(super) fn standing(rows: &dyn Rows, holder: &Identity, issuer: &str) -> Result<Standing, RowsError> {
    let own = keys::restriction(rows, holder)?;
    if own.is_revoked || is_refused(rows, holder)? {
        return Ok(Standing::Revoked);
    }
    let rights = granted(rows, holder, own, issuer)?;
    Ok(match limit(rows, issuer)? {
        Standing::Revoked => Standing::Revoked,
        Standing::Full => Standing::of(rights.sorted()),
        Standing::Confined(limit) => Standing::of(rights.within(&limit)),
    })
}

/// Returns the rights that all have to allow what the delegate `name` of the key `issuer` does, each with the paths of its own grants.
pub(super) fn required_rights(rows: &dyn Rows, name: &str, issuer: &str) -> Result<Vec<Rights>, RowsError> {
    let (role, id) = (Role::Client, name.to_owned());
    let holder = Identity { role, id };
    let mut all = vec![granted(rows, &holder, keys::restriction(rows, &holder)?, issuer)?];
    if let Standing::Confined(limit) = limit(rows, issuer)? {
        all.push(Rights::clone(&limit));
    }
    Ok(all)
}

/// Returns what the key `issuer` may do itself.
fn limit(rows: &dyn Rows, issuer: &str) -> Result<Standing, RowsError> {
    let (role, id) = (Role::Client, issuer.to_owned());
    keys::standing(rows, &Identity { role, id })
}

/// Returns the working grants of `holder`, who has the restrictions `own`, and those of their groups.
fn granted(rows: &dyn Rows, holder: &Identity, own: KeyRestriction, issuer: &str) -> Result<Rights, RowsError> {
    let mut grants = own.into_working_grants().unwrap_or_default();
    for group in groups(rows, holder)? {
        grants.extend(
            of_group(rows, issuer, &group)?
                .into_working_grants()
                .unwrap_or_default(),
        );
    }
    if let Some((_, tag)) = split_guest(issuer) {
        grants = guest_grants::effective(rows, tag, grants)?;
    }
    let key = holder.id.clone();
    Ok(Rights { key, grants })
}

/// Returns the grants of `group`. A revoked one has none.
fn of_group(rows: &dyn Rows, issuer: &str, group: &str) -> Result<KeyRestriction, RowsError> {
    let group = Delegate::Group(group).of(issuer);
    let found = group.map(|group| keys::restriction(rows, &group)).transpose()?;
    Ok(found.filter(|found| !found.is_revoked).unwrap_or_default())
}

/// Returns the pin of the name of `person`, if it has one.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn pin(rows: &dyn Rows, person: &Identity) -> Result<Option<AccountPin>, RowsError> {
    key::get(rows, &AccountPinKey(person.clone()))
}

/// Returns whether the provider refuses `person`. They count as revoked until it confirms the same account again.
pub(crate) fn is_refused(rows: &dyn Rows, person: &Identity) -> Result<bool, RowsError> {
    Ok(pin(rows, person)?.is_some_and(|pin| pin.is_refused))
}

/// Returns what all keys and console users of one person share: their name, and the tag of their site if that is another one.
pub(crate) fn person_behind(holder: &Identity) -> (String, Option<u32>) {
    let (id, tag) = guest_home(&holder.id).map_or_else(|| (holder.id.clone(), None), |(id, tag)| (id, Some(tag)));
    match split_delegate(&id) {
        Some((_, Delegate::Person(name))) => (name.to_owned(), tag),
        _ => (id.clone(), tag),
    }
}

/// Returns the pins of the person behind `holder` at all consoles. It reads two rows for each console.
pub(crate) fn all_pins(rows: &dyn Rows, holder: &Identity) -> Result<Vec<(Identity, AccountPin)>, RowsError> {
    let (person, mut found, mut after) = (person_behind(holder), Vec::new(), None::<AccountPinKey>);
    while let Some((AccountPinKey(first), _)) = key::scan_after(rows, AccountPinKey::ALL, after.as_ref(), 1)?.pop() {
        let console = first.id.split('/').next().unwrap_or_default();
        if let Some(user) = Delegate::Person(&person.0).of(console)
            && person_behind(&user) == person
            && let Some(own) = pin(rows, &user)?
        {
            found.push((user, own));
        }
        // This character follows the slash, so the name comes after all users of the console.
        let (role, id) = (first.role, format!("{console}0"));
        after = Some(AccountPinKey(Identity { role, id }));
    }
    Ok(found)
}

/// Returns whether the provider of any console refuses the person behind `holder`. All their S3 keys then wait for a confirmation.
pub(crate) fn is_refused_anywhere(rows: &dyn Rows, holder: &Identity) -> Result<bool, RowsError> {
    Ok(all_pins(rows, holder)?.iter().any(|(_, pin)| pin.is_refused))
}

/// Returns whether an operator has made `holder` a console, by granting a directory to one of its people or groups.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_console(rows: &dyn Rows, holder: &Identity) -> Result<bool, RowsError> {
    let (role, id) = (holder.role, format!("{}/", holder.id));
    let prefix = KeyRestrictionKey::prefix(Identity { role, id });
    let delegates = key::scan_prefix::<KeyRestrictionKey>(rows, &prefix, usize::MAX)?;
    Ok(delegates.iter().any(|(_, own)| own.grants.is_some()))
}

/// Returns the groups that are stored for `person`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn groups(rows: &dyn Rows, person: &Identity) -> Result<Vec<String>, RowsError> {
    Ok(key::get(rows, &MembershipKey(person.clone()))?.unwrap_or_default().0)
}

/// Returns those of `groups` that have a grant for the people of the key `issuer`, sorted. Only these are stored, because each request
/// of a person reads all their groups.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn granted_groups(rows: &dyn Rows, issuer: &str, groups: Vec<String>) -> Result<Vec<String>, RowsError> {
    let mut granted = Vec::new();
    for group in groups {
        if of_group(rows, issuer, &group)?
            .grants
            .is_some_and(|grants| !grants.is_empty())
        {
            granted.push(group);
        }
    }
    granted.sort();
    granted.dedup();
    Ok(granted)
}

/// Replaces the groups of `person`.
pub(crate) fn set_groups(tx: &mut Tx<'_>, person: &Identity, groups: &[String]) -> Result<Outcome, ApplyError> {
    at_most(groups.len(), SIGN_IN_GROUPS_MAX)?;
    let row = MembershipKey(person.clone());
    if groups.is_empty() {
        tx.remove(&row)?;
    } else {
        tx.put(&row, &Membership(groups.to_vec()));
    }
    Ok(Outcome::Done)
}
