//! Hands this site's S3 keys to the other one, and serves the other site's as guests.

use std::collections::BTreeMap;

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, guest_home, split_delegate};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::mirrors::{GuestS3Key, Item, ItemKind, Omission, S3Place};
use gabion_protocol::messages::master::{S3Owner, S3Scope, StoredS3Key, Tenures};
use gabion_protocol::path::FsPath;

use super::source::{BATCH, Candidates, Source};
use super::{buckets, people, table};
use crate::access::owners::{self, Fate};
use crate::access::s3_keys::{self, OwnKeys};
use crate::access::{guest_grants, inodes, tenures};
use crate::cluster::events;
use crate::history::lookup;
use crate::migrate::s3_keys::make_void;
use crate::namespace::names;
use crate::store::key::{self, KeyUsesKey, Rehearsal, S3PathKey, S3RootKey, Takeover, TakeoverKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The most keys in one page.
pub(in crate::features) const PAGE_KEYS_MAX: usize = 500;

/// Returns this site's own keys for the gateway of a mirror.
pub(super) fn own_keys(rows: &dyn Rows, (row, takeover): (&TakeoverKey, &Takeover)) -> Result<OwnKeys, RowsError> {
    let Some(directory) = buckets::s3_root(rows, row.root, takeover, None)? else {
        return Ok(OwnKeys::New);
    };
    match lookup::parsed_path_of(rows, directory)? {
        Some(path) => OwnKeys::of(rows, &path, directory),
        None => Ok(OwnKeys::New),
    }
}

/// Returns the keys that `source` lists. The rounds may move the root of a target's gateway, which removes none of its keys.
fn listed_keys(source: &Source<'_>) -> Result<OwnKeys, RowsError> {
    if source.is_target
        && let Some(root) = roots(source.rows, &source.row, &source.takeover)?.promoted
        && let Some(last) = key::get(source.rows, &S3PathKey(root.to_string()))?
    {
        return OwnKeys::at_any_path(source.rows, last.directory);
    }
    own_keys(source.rows, (&source.row, &source.takeover))
}

/// Lists this site's keys whose names come `after` one.
pub(super) fn own(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let only_bucket = source
        .path
        .name()
        .filter(|_| source.takeover.s3 == Some(S3Place::Parent));
    let named = buckets::named_keys(source.rows, source.row.root)?;
    let (own, mut found) = (listed_keys(source)?, Vec::new());
    for (name, stored) in own.list(source.rows, after, BATCH)? {
        let there = |person| people::name_there(source, person);
        let people = owners::people_of(source.rows, &name, &stored)?.into_iter();
        let people = Tenures::from_iter(people.map(|(person, seen)| (there(person), seen)));
        // A service account reaches only the buckets of its parent.
        let (principal, scope) = match (&stored.key.owner, stored.key.scope) {
            (Some(S3Owner::Key { name: parent, .. }), S3Scope::OwnPolicy) => {
                let found = own.find(source.rows, parent)?;
                (
                    parent.clone(),
                    found.map_or(S3Scope::OwnPolicy, |found| found.key.scope),
                )
            }
            (_, scope) => (name.clone(), scope),
        };
        let (number, text) = (stored.number, stored.key.value);
        // A key from an earlier release ends with the person of its name.
        let namesake = owners::client(&name);
        let namesake = owners::is_valid(source.rows, &namesake)?.then_some(S3Owner::Person(namesake));
        let owner = stored.key.owner.or(namesake).map(|owner| match owner {
            S3Owner::Person(person) => S3Owner::Person(there(person)),
            S3Owner::Joint { creator, namesake } => S3Owner::Joint {
                creator: there(creator),
                namesake: there(namesake),
            },
            parent @ S3Owner::Key { .. } => parent,
        });
        let item = match owner {
            Some(owner) if source.has_people => Some(Item::OwnedS3Key {
                number,
                text,
                owner,
                people,
            }),
            // The previous release would not end a key together with the one above it.
            Some(S3Owner::Key { .. }) => None,
            _ => Some(Item::S3Key { number, text }),
        };
        let item = match (only_bucket, scope) {
            // A key that is newer than the snapshot may be meant for later files.
            _ if stored.revision > source.at.0 && !source.is_target => None,
            (None, _) => item,
            (Some(bucket), S3Scope::Bucket(own)) if own == bucket => item,
            (_, S3Scope::BucketPolicies | S3Scope::Bucket(_)) if !named.contains(&principal) => None,
            (_, S3Scope::BucketPolicies) => item,
            // The secret would also open the buckets that the mirror lacks.
            (_, S3Scope::AllBuckets | S3Scope::Bucket(_) | S3Scope::OwnPolicy) => {
                Some(Item::Omitted(Omission::WideS3Key))
            }
        };
        found.push((name, item));
    }
    Ok(found)
}

/// Returns the root of a mirror's gateway, unless the mirror is only one of its buckets.
fn whole_root(rows: &dyn Rows, (row, takeover): (&TakeoverKey, &Takeover)) -> Result<Option<FsPath>, RowsError> {
    let roots = roots(rows, row, takeover)?;
    Ok(roots.promoted.filter(|_| roots.bucket.is_none()))
}

/// Lists the names `after` one that this site's keys have ever had.
pub(super) fn key_names(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    // The previous release cannot read these items.
    let Some(root) = whole_root(source.rows, (&source.row, &source.takeover))?.filter(|_| source.has_people) else {
        return Ok(Vec::new());
    };
    let names = s3_keys::remembered(source.rows, &root, after, BATCH)?;
    Ok(Vec::from_iter(
        names.into_iter().map(|name| (name, Some(Item::S3KeyName))),
    ))
}

/// Records that the other site has had a key `name`, so that an import does not bring it back here either.
pub(super) fn remember(tx: &mut Tx<'_>, takeover: (&TakeoverKey, &Takeover), name: &str) -> Result<(), RowsError> {
    whole_root(tx.rows(), takeover)?.map_or(Ok(()), |root| s3_keys::remember(tx, &root, name))
}

/// Lists the other site's keys `after` a name that were removed here.
pub(super) fn withdrawals(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let found = table::items_after(source.rows, &source.row, ItemKind::S3Key, after, BATCH)?.into_iter();
    Ok(Vec::from_iter(found.map(
        |(place, taken)| match taken.item.as_ref().and_then(Item::s3_key) {
            Some((number, _)) if taken.is_withdrawn => (place.name, Some(Item::S3Withdrawal(number))),
            _ => (place.name, None),
        },
    )))
}

/// Removes this site's key `name`, because the other site has removed it.
pub(super) fn apply_withdrawal(
    tx: &mut Tx<'_>,
    takeover: (&TakeoverKey, &Takeover),
    name: &str,
    number: u64,
    wall_ms: i64,
) -> Result<(), RowsError> {
    let mut own = own_keys(tx.rows(), takeover)?;
    // Keys that are not valid at present can be reclaimed.
    if matches!(own, OwnKeys::Replaced)
        && let Some(directory) = buckets::s3_root(tx.rows(), takeover.0.root, takeover.1, None)?
    {
        own = OwnKeys::at_any_path(tx.rows(), directory)?;
    }
    if own.find(tx.rows(), name)?.is_none_or(|key| key.number != number) {
        return Ok(());
    }
    match own {
        OwnKeys::Rows { directory, .. } => tx.delete(&s3_keys::row(directory, name)),
        _ => buckets::edit(tx, Ino(number), make_void)?,
    }
    owners::sweep(tx)?;
    events::record_for_sender(tx, "withdrew an S3 key, as the mirror's other site has", wall_ms)
}

/// A takeover whose keys work at a gateway.
struct Served {
    row: TakeoverKey,
    takeover: Takeover,
    is_rehearsal: bool,
    /// The only bucket, if the mirror is one.
    bucket: Option<String>,
}

/// Where the keys of a takeover can work.
#[derive(Default)]
struct Roots {
    /// The gateway's root after a promotion.
    promoted: Option<FsPath>,
    /// Its root in the rehearsal.
    rehearsed: Option<FsPath>,
    /// The only bucket, if the mirror is one.
    bucket: Option<String>,
}

fn roots(rows: &dyn Rows, row: &TakeoverKey, takeover: &Takeover) -> Result<Roots, RowsError> {
    let (promoted, bucket) = match (lookup::parsed_path_of(rows, row.root)?, &takeover.s3) {
        (Some(path), Some(S3Place::Inside(inside))) => (guest_grants::below(&path, inside), None),
        (Some(path), Some(S3Place::Parent)) => path
            .parent_and_name()
            .map(|(above, name)| (above, name.to_owned()))
            .unzip(),
        _ => return Ok(Roots::default()),
    };
    let top = takeover
        .rehearsal
        .as_ref()
        .map(|rehearsal| lookup::parsed_path_of(rows, rehearsal.top));
    let rehearsed = top
        .transpose()?
        .flatten()
        .and_then(|top| guest_grants::below(&top, promoted.as_ref()?));
    Ok(Roots {
        promoted,
        rehearsed,
        bucket,
    })
}

/// Returns whether the gateway at `s3_root` is to get all keys of another site.
pub(in crate::features) fn are_expected(rows: &dyn Rows, s3_root: &FsPath) -> Result<bool, RowsError> {
    for (row, takeover) in table::all(rows)? {
        let roots = roots(rows, &row, &takeover)?;
        let is_there = [&roots.promoted, &roots.rehearsed]
            .map(Option::as_ref)
            .contains(&Some(s3_root));
        if takeover.accepts_keys && roots.bucket.is_none() && is_there {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Ties this site's key `name` at `s3_root` to the guests who have the names of its owners, as far as it reaches their sites' files. As for
/// grants, a name means only this site's person if they have used a client key here.
pub(in crate::features) fn add_guests(
    rows: &dyn Rows,
    s3_root: &FsPath,
    name: &str,
    stored: &mut StoredS3Key,
) -> Result<(), RowsError> {
    let top = match &stored.key.scope {
        S3Scope::Bucket(bucket) => s3_root.join(bucket).unwrap_or_else(|_| s3_root.clone()),
        _ => s3_root.clone(),
    };
    for (row, takeover) in table::all(rows)? {
        let path = lookup::parsed_path_of(rows, row.root)?;
        if !takeover.accepts_keys || path.is_none_or(|path| !path.holds(&top) && !top.holds(&path)) {
            continue;
        }
        for person in owners::people_of(rows, name, stored)?.into_keys() {
            let key_name = split_delegate(&person.id).map_or(person.id.as_str(), |(issuer, _)| issuer);
            let is_ambiguous = person.role == Role::Client
                && guest_home(&person.id).is_none()
                && key::get(rows, &KeyUsesKey(owners::client(key_name)))?.is_none();
            if is_ambiguous {
                let guest = person.as_guest(takeover.cluster);
                let tenure = tenures::present(rows, &guest)?;
                stored.people.entry(guest).or_insert(tenure);
            }
        }
    }
    Ok(())
}

/// Calls [`add_guests`] for all keys, which may be older than the takeover.
pub(super) fn add_guests_to_all(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    let mut has_changed = false;
    for (row, mut stored) in owners::all_s3_keys(tx.rows())? {
        let before = stored.people.len();
        if let Some(root) = tx.get(&S3RootKey(row.root))? {
            add_guests(tx.rows(), &root.path, &row.name, &mut stored)?;
        }
        if stored.people.len() > before {
            tx.put(&row, &stored);
            has_changed = true;
        }
    }
    if has_changed { owners::sweep(tx) } else { Ok(()) }
}

/// Returns the takeovers that serve the gateway at `s3_root` for the key `asker`. It must be allowed to read that gateway's own secrets,
/// and must not belong to the mirror. A rehearsal serves only operators, because the source is in use meanwhile.
fn served(rows: &dyn Rows, s3_root: Ino, asker: &Identity) -> Result<Vec<Served>, RowsError> {
    let (all, mut found) = (table::all(rows)?, Vec::new());
    if all.is_empty() {
        return Ok(found);
    }
    let wanted = lookup::parsed_path_of(rows, s3_root)?;
    let may_read = match lookup::is_upgraded(rows)? {
        true => wanted.as_ref().is_some_and(|root| s3_keys::require(rows, root).is_ok()),
        false => inodes::allows(rows, s3_root, Right::Write)?,
    };
    for (row, takeover) in all {
        let Roots {
            promoted,
            rehearsed,
            bucket,
        } = roots(rows, &row, &takeover)?;
        let is_rehearsal = rehearsed == wanted;
        let is_trusted = asker.role == Role::Operator || !is_rehearsal && !takeover.excluded.contains(&asker.id);
        if may_read && is_trusted && wanted.is_some() && (is_rehearsal || takeover.is_active && promoted == wanted) {
            found.push(Served {
                row,
                takeover,
                is_rehearsal,
                bucket,
            });
        }
    }
    Ok(found)
}

/// Returns whether the other site's key `name` and all its owners work, in the `rehearsal` or after a promotion.
pub(super) fn works(
    rows: &dyn Rows,
    row: &TakeoverKey,
    rehearsal: Option<&Rehearsal>,
    name: &str,
) -> Result<bool, RowsError> {
    let (mut name, mut expected) = (name.to_owned(), None::<u64>);
    for _ in 0..=owners::PARENTS_MAX {
        let taken = key::get(rows, &table::item_key(row, ItemKind::S3Key, &name))?.unwrap_or_default();
        let is_withdrawn = taken.is_withdrawn || rehearsal.is_some_and(|rehearsal| rehearsal.withdrawn.contains(&name));
        let found = taken.admitted().and_then(Item::s3_key);
        if is_withdrawn || found.is_none_or(|(number, _)| expected.is_some_and(|expected| expected != number)) {
            break;
        }
        match taken.admitted() {
            Some(Item::OwnedS3Key {
                owner: S3Owner::Key { name: parent, number },
                ..
            }) => (name, expected) = (parent.clone(), Some(*number)),
            Some(Item::OwnedS3Key { people, .. }) => return Ok(owners::fate(rows, people)? == Fate::Works),
            _ => return Ok(true),
        }
    }
    Ok(false)
}

fn owner(item: Option<&Item>) -> Option<S3Owner> {
    match item {
        Some(Item::OwnedS3Key { owner, .. }) => Some(owner.clone()),
        _ => None,
    }
}

/// Returns the other sites' keys for the gateway at `s3_root` whose names come `after` one, with their owners, up to about `bytes_max`.
/// If two sites use one name, only the first counts.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn guests(
    rows: &dyn Rows,
    asker: &Identity,
    s3_root: &FsPath,
    after: &str,
    bytes_max: usize,
) -> Result<Vec<(GuestS3Key, Option<S3Owner>)>, RowsError> {
    let Some(s3_root) = if_allowed(names::find_directory(rows, s3_root))? else {
        return Ok(Vec::new());
    };
    let mut found = BTreeMap::new();
    for served in served(rows, s3_root, asker)? {
        let rehearsal = served.takeover.rehearsal.as_ref().filter(|_| served.is_rehearsal);
        for (place, taken) in table::items_after(rows, &served.row, ItemKind::S3Key, after, usize::MAX)? {
            let is_valid = works(rows, &served.row, rehearsal, &place.name)?;
            let Some((number, text)) = taken.admitted().and_then(Item::s3_key).filter(|_| is_valid) else {
                continue;
            };
            let new = GuestS3Key {
                name: place.name.clone(),
                number,
                text: text.clone(),
                buckets: served.bucket.as_ref().map(|_| Vec::new()),
            };
            let (key, _) = found
                .entry(place.name)
                .or_insert_with(|| (new, owner(taken.admitted())));
            if let Some(buckets) = key.buckets.as_mut().filter(|_| key.text == *text) {
                buckets.extend(served.bucket.clone());
            }
        }
    }
    let mut bytes = 0;
    let fitting = found.into_values().take(PAGE_KEYS_MAX).take_while(|key| {
        let fits = bytes < bytes_max;
        bytes += encode(key).len();
        fits
    });
    Ok(fitting.collect())
}

/// Withdraws the other sites' key `name` at the gateway whose root is `s3_root`. Returns how many mirrors had it.
pub(in crate::features) fn withdraw(tx: &mut Tx<'_>, s3_root: Ino, name: &str) -> Result<u32, ApplyError> {
    let (mut count, sender) = (0, tx.command.sender().ok_or(Refusal::SenderUnknown)?);
    for mut served in served(tx.rows(), s3_root, &sender.key)? {
        let place = table::item_key(&served.row, ItemKind::S3Key, name);
        let is_valid = |taken: &key::Taken| !taken.is_withdrawn && taken.item.as_ref().and_then(Item::s3_key).is_some();
        let Some(mut taken) = tx.get(&place)?.filter(is_valid) else {
            continue;
        };
        if let Some(rehearsal) = served.takeover.rehearsal.as_mut().filter(|_| served.is_rehearsal) {
            count += u32::from(rehearsal.withdrawn.insert(name.to_owned()));
            tx.put(&served.row, &served.takeover);
        } else {
            taken.is_withdrawn = true;
            tx.put(&place, &taken);
            count += 1;
        }
    }
    Ok(count)
}
