//! Whom a credential belongs to, and whether it still works.
//!
//! A *person* is a key's holder or a console user. An S3 key belongs to a person, to several jointly, or to another S3 key.
//!
//! Invariant: a credential works only while its owner does, and one that has ended never works again. [`fate`] decides that for the S3
//! keys of all sites, whenever they are listed.

use std::collections::BTreeSet;

use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, is_person_name, split_delegate};
use gabion_protocol::messages::master::{S3Owner, StoredS3Key, Tenures};

use super::keys::{self, Standing};
use super::s3_keys::{self, DEFAULT_ROOT, OwnKeys};
use super::{delegates, guest_grants, tenures};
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

/// What has become of an S3 key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It works.
    Works,
    /// A provider refuses an owner. That may be only because their password has changed, so the key waits for the next sign-in.
    Waits,
    /// It never works again.
    Ended,
}

/// Returns what has become of a key of `people`.
pub(crate) fn fate(rows: &dyn Rows, people: &Tenures) -> Result<Fate, RowsError> {
    let mut fate = Fate::Works;
    for (person, seen) in people {
        // The people whom a revoked key has signed in end with it.
        let console = split_delegate(&person.id).map(|(issuer, _)| client(issuer));
        for holder in console.iter().chain([person]) {
            if keys::restriction(rows, holder)?.is_revoked {
                return Ok(Fate::Ended);
            }
        }
        if tenures::is_over(rows, person, seen)? {
            return Ok(Fate::Ended);
        }
        if delegates::is_refused_anywhere(rows, person)? {
            fate = Fate::Waits;
        }
    }
    Ok(fate)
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

/// Returns the people of the key `name` that belongs to no other key. One from an earlier release ends with the person of its name, unless
/// they had left before.
pub(crate) fn people_of(rows: &dyn Rows, name: &str, stored: &StoredS3Key) -> Result<Tenures, RowsError> {
    let mut people = stored.people.clone();
    if stored.key.owner.is_none() && is_valid(rows, &client(name))? {
        people.entry(client(name)).or_default();
    }
    Ok(people)
}

/// Returns the name and the row of the topmost key above the key `name` of the gateway's `root`, or of that key itself. Returns `None` if a
/// key above it has been removed.
pub(crate) fn top(
    rows: &dyn Rows,
    root: Ino,
    name: &str,
    stored: &StoredS3Key,
) -> Result<Option<(String, StoredS3Key)>, RowsError> {
    let mut found = (name.to_owned(), stored.clone());
    for _ in 0..=PARENTS_MAX {
        let Some(S3Owner::Key { name, number }) = found.1.key.owner.clone() else {
            return Ok(Some(found));
        };
        match key::get(rows, &s3_keys::row(root, &name))? {
            Some(parent) if parent.number == number => found = (name, parent),
            _ => break,
        }
    }
    Ok(None)
}

/// Returns what has become of the key `name` of the gateway's `root`.
pub(crate) fn fate_of(rows: &dyn Rows, root: Ino, name: &str, stored: &StoredS3Key) -> Result<Fate, RowsError> {
    match top(rows, root, name, stored)? {
        Some((name, stored)) => fate(rows, &people_of(rows, &name, &stored)?),
        None => Ok(Fate::Ended),
    }
}

/// Returns the people who own an S3 key of this site or of another.
pub(crate) fn with_s3_keys(rows: &dyn Rows) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = guest_grants::s3_owners(rows)?;
    for (_, stored) in all_s3_keys(rows)? {
        found.extend(stored.people.into_keys());
    }
    Ok(found)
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

/// Deletes the S3 keys that have ended, which frees their names.
pub(crate) fn sweep(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (row, stored) in all_s3_keys(tx.rows())? {
        if fate_of(tx.rows(), row.root, &row.name, &stored)? == Fate::Ended {
            tx.delete(&row);
        }
    }
    Ok(())
}

/// Deletes the S3 keys that end with the revocation of `person`, including those of their name that have no owner yet.
pub(crate) fn end_credentials(tx: &mut Tx<'_>, person: &Identity) -> Result<(), RowsError> {
    for (row, stored) in all_s3_keys(tx.rows())? {
        if stored.key.owner.is_none() && client(&row.name) == *person {
            tx.delete(&row);
        }
    }
    sweep(tx)
}
