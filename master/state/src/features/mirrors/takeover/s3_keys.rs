//! The S3 access keys of both sites. Those of the other site never become files, so no copy or backup of the tree has them.

use std::collections::BTreeMap;

use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::access::s3::{KEYS_DIRECTORY, POLICY};
use gabion_protocol::access::{Right, S3_SECRET_ATTRIBUTE};
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::{Identity, Role, Secret};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::mirrors::{GuestS3Key, Item, ItemKind, Omission, S3Place};
use gabion_protocol::path::FsPath;

use super::source::{BATCH, Candidates, Source};
use super::{buckets, table};
use crate::access::{guest_grants, inodes};
use crate::cluster::events;
use crate::history::lookup;
use crate::namespace::names;
use crate::store::key::{self, AttributesKey, Dentry, DentryKey, Key as _, Takeover, TakeoverKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The most keys in one page.
const PAGE_KEYS_MAX: usize = 1000;

/// Returns the entry of the directory with the keys, for the mirror at `root`.
fn directory(rows: &dyn Rows, root: Ino, takeover: &Takeover) -> Result<Option<Dentry>, RowsError> {
    match buckets::s3_root(rows, root, takeover, None)? {
        Some(s3_root) => key::get(rows, &DentryKey::new(s3_root, KEYS_DIRECTORY)),
        None => Ok(None),
    }
}

/// Returns the key in the `file` called `name`, unless the gateway would treat it as void.
fn text(rows: &dyn Rows, directory: &Dentry, name: &str, file: &Dentry) -> Result<Option<Vec<u8>>, RowsError> {
    let attributes = key::get(rows, &AttributesKey(file.ino))?.unwrap_or_default();
    let arrival = directory.since.max(file.since).0;
    let has_stayed = buckets::stamp(&attributes, S3_SECRET_ATTRIBUTE).is_none_or(|stamp| arrival <= stamp);
    let record = buckets::record(&attributes, S3_SECRET_ATTRIBUTE).filter(|_| has_stayed);
    Ok(record.and_then(|record| Some(record.strip_prefix(name.as_bytes())?.strip_prefix(b"\n")?.to_vec())))
}

/// Returns this site's own key `name` with its number, if it has a valid one.
pub(super) fn find_own(
    rows: &dyn Rows,
    (row, takeover): (&TakeoverKey, &Takeover),
    name: &str,
) -> Result<Option<(Ino, Vec<u8>)>, RowsError> {
    let Some(directory) = directory(rows, row.root, takeover)? else {
        return Ok(None);
    };
    match key::get(rows, &DentryKey::new(directory.ino, name))? {
        Some(file) => Ok(text(rows, &directory, name, &file)?.map(|text| (file.ino, text))),
        None => Ok(None),
    }
}

fn contains(text: &[u8], part: &str) -> bool {
    text.windows(part.len()).any(|window| window == part.as_bytes())
}

/// Lists this site's keys whose names come `after` one.
pub(super) fn own(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let Some(directory) = directory(source.rows, source.row.root, &source.takeover)? else {
        return Ok(Vec::new());
    };
    let bucket = source
        .path
        .name()
        .filter(|_| source.takeover.s3 == Some(S3Place::Parent));
    let settings = key::get(source.rows, &AttributesKey(source.row.root))?.unwrap_or_default();
    let policy = buckets::record(&settings, POLICY).unwrap_or_default();
    let (prefix, first) = (DentryKey::prefix(directory.ino), DentryKey::new(directory.ino, after));
    let mut found = Vec::new();
    for (DentryKey { name, .. }, file) in key::scan_after(source.rows, &prefix, Some(&first), BATCH)? {
        // A key that is newer than the snapshot may be meant for later files.
        let changed = key::get(source.rows, &AttributesKey(file.ino))?
            .unwrap_or_default()
            .since;
        let text = text(source.rows, &directory, &name, &file)?.filter(|_| changed <= source.at);
        let item = text.and_then(|text| {
            let verdict = bucket.map_or(Some(true), |bucket| is_confined(&text, &name, bucket, policy))?;
            let (number, text) = (file.ino.0, Secret(text));
            Some(if verdict {
                Item::S3Key { number, text }
            } else {
                Item::Omitted(Omission::WideS3Key)
            })
        });
        found.push((name, item));
    }
    Ok(found)
}

/// Returns `None` if the key `name` cannot use `bucket`, and otherwise whether it was created without access to another one.
/// The gateway writes `text` as compact JSON. Its strings escape their quotes, so they cannot imitate a field.
fn is_confined(text: &[u8], name: &str, bucket: &str, policy: &[u8]) -> Option<bool> {
    let is_named = contains(policy, &format!(":user/{name}\""));
    if contains(text, "\"policy\":") {
        // Its own policy can name any bucket, and would open that bucket's namesake at the other site.
        Some(false)
    } else if contains(text, "\"policy_only\":true") {
        is_named.then_some(true)
    } else if contains(text, &format!("\"bucket\":\"{bucket}\"")) {
        Some(true)
    } else {
        (is_named || contains(text, "\"bucket\":null")).then_some(false)
    }
}

/// Lists the other site's keys `after` a name that were removed here.
pub(super) fn withdrawals(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let found = table::items_after(source.rows, &source.row, ItemKind::S3Key, after, BATCH)?.into_iter();
    Ok(Vec::from_iter(found.map(|(place, taken)| match taken.item {
        Some(Item::S3Key { number, .. }) if taken.is_withdrawn => (place.name, Some(Item::S3Withdrawal(number))),
        _ => (place.name, None),
    })))
}

/// Makes this site's key `name` void, because the other site has removed it.
pub(super) fn apply_withdrawal(
    tx: &mut Tx<'_>,
    takeover: (&TakeoverKey, &Takeover),
    name: &str,
    number: u64,
    wall_ms: i64,
) -> Result<(), RowsError> {
    let Some((file, _)) = find_own(tx.rows(), takeover, name)?.filter(|(file, _)| file.0 == number) else {
        return Ok(());
    };
    buckets::edit(tx, file, |extended| {
        extended.insert(format!("{HIDDEN_PREFIX}{S3_SECRET_ATTRIBUTE}"), Vec::new());
    })?;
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

/// Returns the takeovers that serve the gateway at `s3_root` for the key `asker`. It must be allowed to read that gateway's own secrets,
/// and must not belong to the mirror. A rehearsal serves only operators, because the source is in use meanwhile.
fn served(rows: &dyn Rows, s3_root: Ino, asker: &Identity) -> Result<Vec<Served>, RowsError> {
    let (all, mut found) = (table::all(rows)?, Vec::new());
    if all.is_empty() || !inodes::allows(rows, s3_root, Right::Write)? {
        return Ok(found);
    }
    let wanted = lookup::parsed_path_of(rows, s3_root)?;
    for (row, takeover) in all {
        let Some(path) = lookup::parsed_path_of(rows, row.root)? else {
            continue;
        };
        let (own, bucket) = match &takeover.s3 {
            Some(S3Place::Inside(inside)) => (guest_grants::below(&path, inside), None),
            Some(S3Place::Parent) => path
                .parent_and_name()
                .map(|(above, name)| (above, name.to_owned()))
                .unzip(),
            None => continue,
        };
        let top = takeover
            .rehearsal
            .as_ref()
            .map(|rehearsal| lookup::parsed_path_of(rows, rehearsal.top));
        let rehearsed = top
            .transpose()?
            .flatten()
            .and_then(|top| guest_grants::below(&top, own.as_ref()?));
        let is_rehearsal = rehearsed == wanted;
        let is_trusted = asker.role == Role::Operator || !is_rehearsal && !takeover.excluded.contains(&asker.id);
        if is_trusted && wanted.is_some() && (is_rehearsal || takeover.is_active && own == wanted) {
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

/// Returns the other sites' keys for the gateway at `s3_root` whose names come `after` one, up to about `bytes_max`. If two sites use
/// one name, only the first counts.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn guests(
    rows: &dyn Rows,
    asker: &Identity,
    s3_root: &FsPath,
    after: &str,
    bytes_max: usize,
) -> Result<Vec<GuestS3Key>, RowsError> {
    let Some(s3_root) = if_allowed(names::find_directory(rows, s3_root))? else {
        return Ok(Vec::new());
    };
    let mut found = BTreeMap::<String, GuestS3Key>::new();
    for served in served(rows, s3_root, asker)? {
        let rehearsal = served.takeover.rehearsal.as_ref().filter(|_| served.is_rehearsal);
        for (place, taken) in table::items_after(rows, &served.row, ItemKind::S3Key, after, usize::MAX)? {
            let is_withdrawn = rehearsal.is_some_and(|rehearsal| rehearsal.withdrawn.contains(&place.name));
            let item = taken.admitted().filter(|_| !taken.is_withdrawn && !is_withdrawn);
            let Some(Item::S3Key { number, text }) = item.cloned() else {
                continue;
            };
            let key = found.entry(place.name.clone()).or_insert_with(|| GuestS3Key {
                name: place.name,
                number,
                text: text.clone(),
                buckets: served.bucket.as_ref().map(|_| Vec::new()),
            });
            if let Some(buckets) = key.buckets.as_mut().filter(|_| key.text == text) {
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
pub(in crate::features::mirrors) fn withdraw(tx: &mut Tx<'_>, s3_root: Ino, name: &str) -> Result<u32, ApplyError> {
    inodes::require(tx.rows(), s3_root, Right::Write)?;
    let (mut count, sender) = (0, tx.command.sender().ok_or(Refusal::SenderUnknown)?);
    for mut served in served(tx.rows(), s3_root, &sender.key)? {
        let place = table::item_key(&served.row, ItemKind::S3Key, name);
        let is_valid = |taken: &key::Taken| !taken.is_withdrawn && matches!(taken.item, Some(Item::S3Key { .. }));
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
