//! Lists and changes the access keys of S3 gateways. `access::s3_keys` says which keys are valid at a root.

use std::collections::BTreeMap;

use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use gabion_protocol::access::hidden::STAMP_PREFIX;
use gabion_protocol::access::s3::{CREATED, POLICY};
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{ATTRIBUTES_BYTES_MAX, NAME_BYTES_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{
    ListedS3Key, S3KeyChange, S3KeyPage, S3Owner, S3RootState, S3Scope, StoredS3Key, Tenure, Tenures,
};
use gabion_protocol::path::FsPath;

use super::mirrors::takeover::{self, s3_keys::PAGE_KEYS_MAX};
use super::{mirror_guard, s3_buckets};
use crate::access;
use crate::access::owners::{self, Fate};
use crate::access::s3_keys::{self, DEFAULT_ROOT, OwnKeys};
use crate::access::{people, tenures};
use crate::cluster::events;
use crate::history::lookup;
use crate::migrate::s3_keys::make_void;
use crate::namespace::{entries, names};
use crate::store::key::{self, AttributesKey, DentryKey, Key as _, S3Path, S3PathKey, S3Root, S3RootKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most, if_allowed};

const UNEXPECTED: Refusal = Refusal::PreconditionFailed { found: None };
/// How many entries of a root show whether it is a copy.
const ENTRIES_EXAMINED: usize = 1000;

/// Returns the keys of `directory`, which is at `root`. If it was moved there, the reader must also manage the keys of its former path.
fn own_keys(rows: &dyn Rows, root: &FsPath, directory: Ino) -> Result<OwnKeys, ApplyError> {
    let own = OwnKeys::of(rows, root, directory)?;
    match &own {
        OwnKeys::Rows { path, .. } => s3_keys::require(rows, path)?,
        // The files do not say where they were, so it may have been anywhere.
        OwnKeys::Files(files) if !files.has_stayed(rows, root, directory)? => {
            s3_keys::require_manage(rows, &FsPath::root())?;
        }
        _ => {}
    }
    Ok(own)
}

/// Returns whether `directory` has buckets that a mirror or a copy has brought from another root. A bucket with a mirror of its own does
/// not count, because the root around it belongs to this site.
fn is_copy(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    let mut is_mirrored = false;
    for ino in lookup::above(rows, directory)?.into_iter().chain([directory]) {
        is_mirrored |= lookup::mirrors_at(rows, ino)?.any(|mirror| mirror.state.received.is_some());
    }
    // A gateway or an import gives each bucket that it creates a row, or a stamp before the upgrade. No copy has either.
    let stamp = format!("{STAMP_PREFIX}{POLICY}");
    for (place, entry) in key::scan_prefix::<DentryKey>(rows, &DentryKey::prefix(directory), ENTRIES_EXAMINED)? {
        let found = key::get(rows, &AttributesKey(entry.ino))?.unwrap_or_default().extended;
        let bucket = key::get(rows, &access::s3_buckets::row(directory, &place.name))?.unwrap_or_default();
        let is_original = bucket.directory == Some(entry.ino) || found.contains_key(&stamp);
        let has_arrived = is_mirrored || found.contains_key(CREATED) && !is_original;
        if entry.directory && has_arrived && lookup::mirrors_at(rows, entry.ino)?.next().is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the keys that are valid at `root` and whose names come `after` one. A key of this site hides a guest of the same name.
///
/// # Errors
/// A refusal unless `asker`, for whom `rows` are being read, may manage the keys.
pub fn page(rows: &dyn Rows, asker: &Identity, root: &FsPath, after: &str) -> Result<S3KeyPage, ApplyError> {
    s3_keys::require(rows, root)?;
    let (mut found, mut state) = (BTreeMap::new(), S3RootState::Settled);
    if let Some(directory) = if_allowed(names::find_directory(rows, root))? {
        let own = own_keys(rows, root, directory)?;
        for (guest, owner) in takeover::s3_keys::guests(rows, asker, root, after, usize::MAX)? {
            found.insert(guest.name.clone(), ListedS3Key::Guest(guest, owner));
        }
        for (name, stored) in own.list(rows, after, usize::MAX)? {
            match owners::fate_of(rows, directory, &name, &stored)? {
                Fate::Works => found.insert(name.clone(), ListedS3Key::Own(name, stored)),
                Fate::Waits => found.insert(name.clone(), ListedS3Key::Suspended(name, stored)),
                Fate::Ended => None,
            };
        }
        state = match own {
            OwnKeys::Rows { path, .. } if path == *root => S3RootState::Settled,
            OwnKeys::Rows { .. } | OwnKeys::Files(_) => S3RootState::Inherited,
            OwnKeys::Replaced if !OwnKeys::at_any_path(rows, directory)?.list(rows, "", 1)?.is_empty() => {
                S3RootState::Displaced
            }
            // A first key of this site would hide the other site's.
            _ if mirror_guard::is_read_only(rows, directory)? || takeover::s3_keys::are_expected(rows, root)? => {
                S3RootState::Settled
            }
            OwnKeys::New if !is_copy(rows, directory)? => S3RootState::New,
            OwnKeys::New | OwnKeys::Replaced => S3RootState::Replaced,
        };
    }
    let keys = Vec::from_iter(found.into_values().take(PAGE_KEYS_MAX));
    let more = keys.len() == PAGE_KEYS_MAX;
    Ok(S3KeyPage { keys, more, state })
}

/// Returns a page of the names `after` one that keys have ever had, at `root` or at another root whose keys the reader may manage.
///
/// # Errors
/// A refusal unless the reader of `rows` may manage the keys.
pub fn names_page(rows: &dyn Rows, root: &FsPath, after: &str) -> Result<Vec<String>, ApplyError> {
    s3_keys::require(rows, root)?;
    let all = s3_keys::remembered_anywhere(rows)?.into_iter();
    Ok(Vec::from_iter(
        all.filter(|name| name.as_str() > after).take(PAGE_KEYS_MAX),
    ))
}

/// Makes `change` to the keys of the gateway at `root`.
pub(crate) fn change(
    tx: &mut Tx<'_>,
    root: &FsPath,
    change: &S3KeyChange,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    s3_keys::require(tx.rows(), root)?;
    let (verb, name) = match change {
        S3KeyChange::Adopt => {
            let directory = names::find_directory(tx.rows(), root)?;
            if let own @ (OwnKeys::Files(_) | OwnKeys::Rows { .. }) = own_keys(tx.rows(), root, directory)? {
                settle(tx, root, directory, &own)?;
            }
            return Ok(Outcome::Done);
        }
        S3KeyChange::Reclaim => {
            let directory = names::find_directory(tx.rows(), root)?;
            if tx.get(&S3RootKey(directory))?.is_none_or(|bound| bound.path != *root) {
                return Err(UNEXPECTED.into());
            }
            tx.put(&S3PathKey(root.to_string()), &S3Path { directory });
            events::record_for_sender(tx, &format!("reclaimed the S3 keys of {root}"), wall_ms)?;
            return Ok(Outcome::Done);
        }
        S3KeyChange::Put { name, key, replaces } => {
            at_most(encode(key).len(), ATTRIBUTES_BYTES_MAX)?;
            if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
                return Err(Refusal::KeyName.into());
            }
            let directory = names::find_directory(tx.rows(), root)?;
            let own = own_keys(tx.rows(), root, directory)?;
            settle(tx, root, directory, &own)?;
            let row = s3_keys::row(directory, name);
            let old = tx.get(&row)?;
            if old.as_ref().map(|old| old.revision) != *replaces {
                return Err(UNEXPECTED.into());
            }
            let mut key = key.clone();
            key.owner = match (key.owner, &old) {
                (None, Some(old)) => old.key.owner.clone(),
                (None, None) => {
                    let sender = tx.command.sender().ok_or(Refusal::SenderUnknown)?;
                    Some(people::default_owner(tx.rows(), name, &sender.key)?)
                }
                (named, _) => named,
            };
            let has_new_owner = old.as_ref().is_none_or(|old| old.key.owner != key.owner);
            let people = match &old {
                Some(old) if !has_new_owner => old.people.clone(),
                _ => tenures::of_all(tx.rows(), key.owner.iter().flat_map(S3Owner::people).collect())?,
            };
            // Bucket policies compare these numbers with those of keys that were files.
            let number = match &old {
                Some(old) => old.number,
                None => tx.next_ino()?.0,
            };
            let revision = tx.moment().0;
            let mut stored = StoredS3Key {
                key,
                number,
                revision,
                people,
            };
            takeover::s3_keys::add_guests(tx.rows(), root, name, &mut stored)?;
            tx.put(&row, &stored);
            s3_keys::remember(tx, root, name)?;
            if let S3Scope::Bucket(bucket) = &stored.key.scope {
                s3_buckets::bind_new_keys(tx, directory, bucket)?;
            }
            let (_, top) = owners::top(tx.rows(), directory, name, &stored)?.ok_or(UNEXPECTED)?;
            // A suspended key can still be changed.
            if has_new_owner && let Some(owner) = owners::first_invalid(tx.rows(), top.people.into_keys().collect())? {
                return Err(Refusal::OwnerRevoked { owner }.into());
            }
            // The keys below it may now have too many parents.
            if old.is_some() && has_new_owner {
                owners::sweep(tx)?;
            }
            (if replaces.is_some() { "changed" } else { "added" }, name)
        }
        S3KeyChange::Remove(name) => {
            remove(tx, root, name)?;
            // A key of another site may have no record yet.
            s3_keys::remember(tx, root, name)?;
            owners::sweep(tx)?;
            ("removed", name)
        }
    };
    events::record_for_sender(tx, &format!("{verb} the S3 key {name} of {root}"), wall_ms)?;
    Ok(Outcome::Done)
}

/// Adopts the key files of the default root while the upgrade is being finished, so that nobody can make them void first. The masters
/// do not know the other roots, whose gateways ask for the adoption.
pub(crate) fn adopt_default_root(tx: &mut Tx<'_>) -> Result<(), ApplyError> {
    let root = entries::join(&FsPath::root(), DEFAULT_ROOT)?;
    if let Some(entry) = tx.get(&DentryKey::new(Ino::ROOT, DEFAULT_ROOT))?
        && let own @ OwnKeys::Files(_) = OwnKeys::of(tx.rows(), &root, entry.ino)?
    {
        settle(tx, &root, entry.ino, &own)?;
    }
    Ok(())
}

/// Removes the key `name`, also from the directories that have had `root` before. The key would otherwise return with one of them.
fn remove(tx: &mut Tx<'_>, root: &FsPath, name: &str) -> Result<(), ApplyError> {
    let mut is_removed = false;
    if let Some(directory) = if_allowed(names::find_directory(tx.rows(), root))? {
        match own_keys(tx.rows(), root, directory)? {
            OwnKeys::Replaced => {}
            own => settle(tx, root, directory, &own)?,
        }
        is_removed = takeover::s3_keys::withdraw(tx, directory, name)? > 0;
    }
    let roots = key::scan_prefix::<S3RootKey>(tx.rows(), S3RootKey::ALL, usize::MAX)?;
    for (S3RootKey(directory), bound) in roots {
        if bound.path == *root {
            is_removed |= tx.remove(&s3_keys::row(directory, name))?;
        }
    }
    if is_removed { Ok(()) } else { Err(UNEXPECTED.into()) }
}

/// Ties `directory` to the path `root`, and stores the keys `own` that are valid there as its only rows.
fn settle(tx: &mut Tx<'_>, root: &FsPath, directory: Ino, own: &OwnKeys) -> Result<(), ApplyError> {
    match own {
        OwnKeys::Rows { path, .. } if path != root => {
            s3_buckets::follow_root(tx, directory)?;
            for name in s3_keys::remembered(tx.rows(), path, "", usize::MAX)? {
                s3_keys::remember(tx, root, &name)?;
            }
        }
        OwnKeys::New | OwnKeys::Rows { .. } => {}
        OwnKeys::Replaced => s3_keys::forget(tx, directory)?,
        OwnKeys::Files(files) => {
            for (name, mut key) in files.list(tx.rows(), "", usize::MAX)? {
                let namesake = owners::known_namesake(tx.rows(), &name)?;
                key.people = Tenures::from_iter(namesake.clone().map(|person| (person, Tenure::new())));
                key.key.owner = namesake.map(S3Owner::Person);
                let file = Ino(key.number);
                let mut attributes = tx.require(&AttributesKey(file))?;
                make_void(&mut attributes.extended);
                // Only its rounds change the target of a mirror. No request returns the secret either way.
                if !mirror_guard::is_read_only(tx.rows(), file)? {
                    attributes.extended.remove(S3_SECRET_ATTRIBUTE);
                }
                tx.put_attributes(file, attributes);
                tx.put(&s3_keys::row(directory, &name), &key);
                s3_keys::remember(tx, root, &name)?;
            }
            owners::sweep(tx)?;
        }
    }
    tx.put(&S3RootKey(directory), &S3Root { path: root.clone() });
    tx.put(&S3PathKey(root.to_string()), &S3Path { directory });
    Ok(())
}
