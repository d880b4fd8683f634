//! Whom a credential belongs to, and whether it still works.
//!
//! A *person* is a key's holder or a console user. An S3 key belongs to a person, to several jointly, or to another S3 key.
//!
//! Invariant: a credential works only while its owner does, and one that has ended never works again.

use std::collections::BTreeSet;

use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, is_person_name};
use gabion_protocol::messages::master::{S3Owner, StoredS3Key};

use super::keys::{self, Standing};
use super::s3_keys::{self, DEFAULT_ROOT, OwnKeys};
use super::{delegates, guest_grants};
use crate::store::key::{self, DentryKey, Key as _, KeyUsesKey, S3KeyKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// How many S3 keys may stand above another.
pub(crate) const PARENTS_MAX: usize = 2;

/// Returns whether the credentials of `person` work.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn is_valid(rows: &dyn Rows, person: &Identity) -> Result<bool, RowsError> {
    Ok(keys::standing(rows, person)? != Standing::Revoked)
}

/// Who stands behind an S3 key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Behind {
    /// These people own it, or the topmost key above it.
    People(Vec<Identity>),
    /// The topmost key comes from an earlier release, and has no owner yet. It ends with the person of its name, which is given here if
    /// that is another key.
    Nobody(Option<String>),
    /// A key above it has been removed.
    Removed,
}

/// Returns the first of `people` whose credentials do not work.
pub(crate) fn first_invalid(rows: &dyn Rows, people: Vec<Identity>) -> Result<Option<Identity>, RowsError> {
    for person in people {
        if !is_valid(rows, &person)? {
            return Ok(Some(person));
        }
    }
    Ok(None)
}

/// Returns whether a provider refuses one of `people`.
pub(crate) fn is_any_refused(rows: &dyn Rows, people: &[Identity]) -> Result<bool, RowsError> {
    for person in people {
        if delegates::is_refused_anywhere(rows, person)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns who stands behind a key of `owner` at the gateway's `root`.
pub(crate) fn behind(rows: &dyn Rows, root: Ino, owner: Option<&S3Owner>) -> Result<Behind, RowsError> {
    let (mut owner, mut top) = (owner.cloned(), None);
    for _ in 0..=PARENTS_MAX {
        owner = match owner {
            None => return Ok(Behind::Nobody(top)),
            Some(owner @ (S3Owner::Person(_) | S3Owner::Joint { .. } | S3Owner::JointAtBothSites(_))) => {
                return Ok(Behind::People(owner.people()));
            }
            Some(S3Owner::Key { name, number }) => match key::get(rows, &s3_keys::row(root, &name))? {
                Some(parent) if parent.number == number => {
                    top = Some(name);
                    parent.key.owner
                }
                _ => break,
            },
        };
    }
    Ok(Behind::Removed)
}

/// Returns whether a key of `owner` works at the gateway's `root`.
pub(crate) fn works(rows: &dyn Rows, root: Ino, owner: Option<&S3Owner>) -> Result<bool, RowsError> {
    match behind(rows, root, owner)? {
        Behind::People(people) => Ok(first_invalid(rows, people)?.is_none()),
        Behind::Nobody(_) => Ok(true),
        Behind::Removed => Ok(false),
    }
}

/// Returns whether the key `name` of `owner` at the gateway's `root` waits for a provider to confirm its person again.
pub(crate) fn is_suspended(rows: &dyn Rows, root: Ino, name: &str, owner: Option<&S3Owner>) -> Result<bool, RowsError> {
    match behind(rows, root, owner)? {
        Behind::People(people) => is_any_refused(rows, &people),
        Behind::Nobody(top) => delegates::is_refused_anywhere(rows, &client(top.as_deref().unwrap_or(name))),
        Behind::Removed => Ok(false),
    }
}

/// Returns the people who own an S3 key of this site or of another.
pub(crate) fn with_s3_keys(rows: &dyn Rows) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = BTreeSet::from_iter(guest_grants::s3_owners(rows)?.into_keys());
    for (row, stored) in all_s3_keys(rows)? {
        found.extend(direct_owners(&row.name, &stored));
    }
    Ok(found)
}

/// Returns the owners of S3 keys who are the same person as `holder`.
pub(crate) fn same_person(rows: &dyn Rows, holder: &Identity) -> Result<BTreeSet<Identity>, RowsError> {
    let (person, mut found) = (delegates::person_behind(holder), with_s3_keys(rows)?);
    found.retain(|owner| delegates::person_behind(owner) == person);
    Ok(found)
}

/// Returns the people with whom the S3 key `name` ends, unless it belongs to another key.
fn direct_owners(name: &str, stored: &StoredS3Key) -> Vec<Identity> {
    let owner = stored.key.owner.as_ref();
    owner.map_or_else(|| vec![client(name)], S3Owner::people)
}

/// Returns the holder of the client key that has the `name` of an S3 key, if that key is valid and has been granted or used.
pub(crate) fn known_namesake(rows: &dyn Rows, name: &str) -> Result<Option<Identity>, RowsError> {
    let person = client(name);
    let restriction = keys::restriction(rows, &person)?;
    let is_known = restriction.grants.is_some() || key::get(rows, &KeyUsesKey(person.clone()))?.is_some();
    Ok((is_person_name(name) && is_known && !restriction.is_revoked).then_some(person))
}

/// Returns the holder of the client key `name`.
pub(crate) fn client(name: &str) -> Identity {
    let (role, id) = (Role::Client, name.to_owned());
    Identity { role, id }
}

/// Returns the S3 keys of all gateways.
pub(crate) fn all_s3_keys(rows: &dyn Rows) -> Result<Vec<(S3KeyKey, StoredS3Key)>, RowsError> {
    key::scan_prefix(rows, S3KeyKey::ALL, usize::MAX)
}

/// Returns the names of the S3 keys that have no owner. Until the upgrade is finished, those are the key files of the default root.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn unowned_s3_keys(rows: &dyn Rows) -> Result<Vec<String>, RowsError> {
    let unowned = all_s3_keys(rows)?
        .into_iter()
        .filter(|(_, stored)| stored.key.owner.is_none());
    let mut names = Vec::from_iter(unowned.map(|(row, _)| row.name));
    if let Some(root) = key::get(rows, &DentryKey::new(Ino::ROOT, DEFAULT_ROOT))?
        && let OwnKeys::Files(files) = OwnKeys::at_any_path(rows, root.ino)?
    {
        names.extend(files.list(rows, "", usize::MAX)?.into_iter().map(|(name, _)| name));
    }
    Ok(names)
}

/// Deletes the S3 keys whose owners have ended. Call it after a revocation, and after the removal of an S3 key.
pub(crate) fn sweep(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (row, stored) in all_s3_keys(tx.rows())? {
        let found = behind(tx.rows(), row.root, stored.key.owner.as_ref())?;
        let mut has_ended = found == Behind::Removed;
        if let Behind::People(people) = found {
            for person in &people {
                // A provider may refuse somebody only because their password has changed, so their keys wait for the next sign-in.
                has_ended |= !delegates::is_refused(tx.rows(), person)? && !is_valid(tx.rows(), person)?;
            }
        }
        if has_ended {
            tx.delete(&row);
        }
    }
    Ok(())
}

/// Deletes this site's S3 keys of `person`, so that the next holder of the name gets none of them.
pub(crate) fn end_credentials(tx: &mut Tx<'_>, person: &Identity) -> Result<(), RowsError> {
    for (row, stored) in all_s3_keys(tx.rows())? {
        if direct_owners(&row.name, &stored).contains(person) {
            tx.delete(&row);
        }
    }
    sweep(tx)
}

/// Withdraws the S3 keys that `person` has from another site, so that a failback removes them there too. That site may have given them
/// another owner meanwhile, so its own revocations must not do this.
pub(crate) fn withdraw_guest_keys(tx: &mut Tx<'_>, person: &Identity) -> Result<(), RowsError> {
    for row in guest_grants::s3_owners(tx.rows())?.remove(person).unwrap_or_default() {
        let mut taken = tx.require(&row)?;
        taken.is_withdrawn = true;
        tx.put(&row, &taken);
    }
    Ok(())
}
