//! Finds all that a person has. The keys and the console users that share a name are one person.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::keys::{Delegate, Identity, Role, guest_home, is_person_name, split_delegate};
use gabion_protocol::messages::master::mirrors::Item;
use gabion_protocol::messages::master::{Credential, CredentialKind, S3Owner};
use gabion_protocol::path::FsPath;

use super::keys;
use super::owners::{self, Fate};
use crate::store::key::{self, AccountPinKey, Key as _, S3RootKey, TakenKey};
use crate::store::rows::{Rows, RowsError};

/// Returns the keys and console users that the masters know by `name`. Those from another site have their names at home.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn holders(rows: &dyn Rows, name: &str) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = BTreeSet::from_iter(keys::all(rows)?.into_iter().map(|key| key.identity));
    found.extend(credentials(rows)?.into_iter().map(|credential| credential.owner));
    for holder in std::mem::take(&mut found) {
        let id = guest_home(&holder.id).filter(|_| holder.id != name);
        found.insert(id.map_or(holder, |(at_home, _)| owners::client(&at_home)));
    }
    found.retain(|holder| match holder.role {
        Role::Master | Role::Chunkserver => false,
        Role::Client | Role::Operator => {
            holder.id == name || split_delegate(&holder.id).is_some_and(|(_, user)| user == Delegate::Person(name))
        }
    });
    Ok(found)
}

/// Returns the user `name` of each console that has groups. A member can sign in, although the masters have never heard of them.
pub(crate) fn possible_members(rows: &dyn Rows, name: &str) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = BTreeSet::new();
    if is_person_name(name) && guest_home(name).is_none() {
        for key in keys::all(rows)? {
            let id = guest_home(&key.identity.id).map_or(key.identity.id, |(at_home, _)| at_home);
            if let Some((console, Delegate::Group(_))) = split_delegate(&id) {
                found.extend(Delegate::Person(name).of(console));
            }
        }
    }
    Ok(found)
}

/// Returns the owner of the new S3 key `name` if its `sender` names none.
///
/// An operator adds keys for others, so these must not end when the operator leaves. They belong to the person of their name, who needs
/// no other key. What a client adds under an unknown name also ends with that client, because it may have made the name up.
pub(crate) fn default_owner(rows: &dyn Rows, name: &str, sender: &Identity) -> Result<S3Owner, RowsError> {
    let (creator, namesake) = (sender.holder(), owners::client(name));
    if !is_person_name(name) || creator == namesake {
        return Ok(S3Owner::Person(creator));
    }
    // A joint key of another gateway does not show that there is such a person.
    let is_made_up = owners::all_s3_keys(rows)?
        .iter()
        .any(|(row, stored)| row.name == name && matches!(stored.key.owner, Some(S3Owner::Joint { .. })));
    let is_for_namesake = sender.role == Role::Operator || !is_made_up && !holders(rows, name)?.is_empty();
    Ok(if is_for_namesake {
        S3Owner::Person(namesake)
    } else {
        S3Owner::Joint { creator, namesake }
    })
}

/// Returns the S3 keys and the sign-ins of all people. A joint key appears once for each owner.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn credentials(rows: &dyn Rows) -> Result<Vec<Credential>, RowsError> {
    let mut found = Vec::new();
    for (row, stored) in owners::all_s3_keys(rows)? {
        let Some((name, top)) = owners::top(rows, row.root, &row.name, &stored)? else {
            continue;
        };
        let mut people = BTreeSet::from_iter(top.people.into_keys());
        people.extend(top.key.owner.is_none().then(|| owners::client(&name)));
        let root = key::get(rows, &S3RootKey(row.root))?.map(|root| root.path);
        let parent = stored.key.owner.as_ref().and_then(parent_of);
        for owner in people {
            found.push(s3_key(row.name.clone(), owner, parent.clone(), root.clone()));
        }
    }
    found.extend(guest_s3_keys(rows)?);
    for (AccountPinKey(owner), pin) in key::scan_prefix::<AccountPinKey>(rows, AccountPinKey::ALL, usize::MAX)? {
        if owners::is_valid(rows, &owner)? {
            found.push(Credential {
                kind: CredentialKind::SignIn,
                name: Some(pin.account.subject),
                owner,
                parent: Some(pin.account.issuer),
                path: None,
                expires_ms: None,
            });
        }
    }
    Ok(found)
}

/// Returns the S3 keys that mirrors have taken over, and that have not ended.
fn guest_s3_keys(rows: &dyn Rows) -> Result<Vec<Credential>, RowsError> {
    let mut owned = BTreeMap::new();
    for (row, taken) in key::scan_prefix::<TakenKey>(rows, TakenKey::ALL, usize::MAX)? {
        if let Some(Item::OwnedS3Key { owner, people, .. }) = taken.item.filter(|_| !taken.is_withdrawn) {
            owned.insert((row.root, row.tag, row.name), (owner, people));
        }
    }
    let mut found = Vec::new();
    for ((root, tag, name), own @ (owner, _)) in &owned {
        let top = parent_of(owner).map_or(Some(own), |parent| owned.get(&(*root, *tag, parent)));
        if let Some((_, people)) = top
            && owners::fate(rows, people)? != Fate::Ended
        {
            for person in people.keys().cloned() {
                found.push(s3_key(name.clone(), person, parent_of(owner), None));
            }
        }
    }
    Ok(found)
}

fn parent_of(owner: &S3Owner) -> Option<String> {
    match owner {
        S3Owner::Person(_) | S3Owner::Joint { .. } => None,
        S3Owner::Key { name, .. } => Some(name.clone()),
    }
}

fn s3_key(name: String, owner: Identity, parent: Option<String>, path: Option<FsPath>) -> Credential {
    Credential {
        kind: match parent {
            Some(_) => CredentialKind::ServiceAccount,
            None => CredentialKind::S3Key,
        },
        name: Some(name),
        owner,
        parent,
        path,
        expires_ms: None,
    }
}
