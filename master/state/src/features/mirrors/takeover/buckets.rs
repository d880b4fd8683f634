//! What decides the access to S3 buckets: their rows, and the hidden attributes of earlier releases. A round copies neither, and their
//! revisions and key numbers have a meaning only in their own cluster. They are therefore sent separately, and translated.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::access::hidden::{HIDDEN_PREFIX, STAMP_PREFIX};
use gabion_protocol::access::s3::{
    ACL, BUCKET_ID, BUCKET_PREFIX, CREATED, FIRST_STAMP, NEWEST_GUEST, NEWEST_KEY, POLICY,
};
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::{Item, S3Place};
use gabion_protocol::messages::master::{S3KeyId, S3Settings};
use gabion_protocol::messages::{decode, encode};
use gabion_protocol::path::FsPath;

use super::source::{BATCH, Candidates, Source};
use crate::access::s3_buckets;
use crate::history::{self, lookup};
use crate::migrate::levels::Added;
use crate::migrate::s3_buckets::{self as old_records, record, stamp};
use crate::store::key::{self, AttributesKey, Dentry, DentryKey, InodeKey, Revision, S3Bucket, S3BucketKey, Takeover};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

type Extended = BTreeMap<String, Vec<u8>>;

/// The record of an [`Item::Bucket`] that holds the bucket's row **[format]**. The row has a directory only if its settings are current.
/// A site of the previous release ignores it, and keeps the bucket closed.
const ROW: &str = "s3-bucket.row";

fn row_of(rows: &dyn Rows, ino: Ino) -> Result<S3BucketKey, RowsError> {
    let place = key::require(rows, &InodeKey(ino))?.parent;
    Ok(s3_buckets::row(place.ino, &place.name))
}

/// Returns the access keys that the policy of the bucket `ino` names as principals.
pub(super) fn named_keys(rows: &dyn Rows, ino: Ino) -> Result<BTreeSet<String>, RowsError> {
    Ok(
        match key::get(rows, &row_of(rows, ino)?)?.and_then(|bucket| bucket.settings) {
            Some(settings) => settings.named_keys.into_iter().collect(),
            None => old_records::named_keys(&key::get(rows, &AttributesKey(ino))?.unwrap_or_default()),
        },
    )
}

/// Changes the extended attributes of the inode `ino`.
pub(super) fn edit(tx: &mut Tx<'_>, ino: Ino, change: impl FnOnce(&mut Extended)) -> Result<(), RowsError> {
    let old = tx.get(&AttributesKey(ino))?.unwrap_or_default();
    let mut new = old.clone();
    change(&mut new.extended);
    if new != old {
        tx.put_attributes(ino, new);
        let mut inode = tx.require(&InodeKey(ino))?;
        tx.put_changed(ino, &mut inode);
    }
    Ok(())
}

/// Returns the gateway's root for the mirror at `root`. Inside the mirror, it is looked up as of the revision `at`.
pub(super) fn s3_root(
    rows: &dyn Rows,
    root: Ino,
    takeover: &Takeover,
    at: Option<Revision>,
) -> Result<Option<Ino>, RowsError> {
    match &takeover.s3 {
        None => Ok(None),
        Some(S3Place::Parent) => Ok(key::get(rows, &InodeKey(root))?.map(|inode| inode.parent.ino)),
        Some(S3Place::Inside(path)) => lookup::descend(rows, root, path.names(), at),
    }
}

/// Returns the first `limit` entries `after` a name that may be buckets of the mirror at `root`, each with its path from there.
fn entries(
    rows: &dyn Rows,
    (root, takeover): (Ino, &Takeover),
    at: Revision,
    (after, limit): (&str, usize),
) -> Result<Vec<(String, Option<FsPath>, Dentry)>, RowsError> {
    let Some(s3_root) = s3_root(rows, root, takeover, Some(at))? else {
        return Ok(Vec::new());
    };
    let Some(S3Place::Inside(inside)) = &takeover.s3 else {
        let name = key::require(rows, &InodeKey(root))?.parent.name;
        let dentry = key::get(rows, &DentryKey::new(s3_root, &name))?.filter(|_| name.as_str() > after);
        return Ok(Vec::from_iter(
            dentry.map(|dentry| (name, Some(FsPath::root()), dentry)),
        ));
    };
    let (from, to) = DentryKey::range_after(s3_root, after);
    let found = history::scan::<DentryKey>(rows, &from, &to, limit, Some(at))?.into_iter();
    Ok(Vec::from_iter(found.map(|(row, dentry)| {
        let path = inside.join(&row.name).ok().filter(|_| dentry.directory);
        (row.name, path, dentry)
    })))
}

/// Lists the buckets whose names come `after` one, as the snapshot has them.
pub(super) fn list(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let (rows, mirror) = (source.rows, (source.row.root, &source.takeover));
    let Some(s3_root) = s3_root(rows, mirror.0, mirror.1, Some(source.at))? else {
        return Ok(Vec::new());
    };
    let first = stamp(
        &key::get(rows, &AttributesKey(s3_root))?.unwrap_or_default(),
        FIRST_STAMP,
    );
    let mut found = Vec::new();
    for (name, path, dentry) in entries(rows, mirror, source.at, (after, BATCH))? {
        let attributes = history::get(rows, &AttributesKey(dentry.ino), Some(source.at))?.unwrap_or_default();
        let hidden = attributes.extended.iter().filter_map(|(name, value)| {
            let name = name.strip_prefix(HIDDEN_PREFIX)?;
            (name.starts_with(BUCKET_PREFIX) && name != ROW).then(|| (name.to_owned(), value.clone()))
        });
        // A stamp marks a directory as a former bucket, so a plain one must not get any.
        let stamps = [POLICY, ACL].into_iter().filter_map(|setting| {
            let (own, has) = (stamp(&attributes, setting), |name| {
                attributes.extended.contains_key(name)
            });
            let counts = own.or(first).is_none_or(|stamp| dentry.since.0 <= stamp);
            (own.is_some() || has(setting) || setting == POLICY && has(CREATED)).then(|| (setting.to_owned(), counts))
        });
        let (mut records, mut stamps) = (Vec::from_iter(hidden), Vec::from_iter(stamps));
        if let Some(mut bucket) = key::get(rows, &s3_buckets::row(s3_root, &name))? {
            if bucket.settings.is_some() {
                stamps = vec![(POLICY.to_owned(), false)];
            }
            bucket.directory = s3_buckets::is_current(rows, &bucket, dentry.ino)?.then_some(dentry.ino);
            records.push((ROW.to_owned(), encode(&bucket)));
        }
        let path = path.filter(|_| !records.is_empty() || !stamps.is_empty());
        found.push((name, path.map(|path| Item::Bucket { path, records, stamps })));
    }
    Ok(found)
}

/// Returns the buckets of the mirror at `root` whose access settings have changed since its snapshot at the revision `at`.
pub(super) fn changed_since(
    rows: &dyn Rows,
    root: Ino,
    takeover: &Takeover,
    at: Revision,
) -> Result<BTreeSet<Ino>, RowsError> {
    let mut found = BTreeSet::new();
    let s3_root = s3_root(rows, root, takeover, Some(at))?.unwrap_or(root);
    for (name, _, Dentry { ino, .. }) in entries(rows, (root, takeover), at, ("", usize::MAX))? {
        // A gateway that starts adds empty records for the settings that a bucket lacks.
        let hidden = |at| {
            let mut hidden = history::get(rows, &AttributesKey(ino), at)?
                .unwrap_or_default()
                .only_hidden();
            hidden.retain(|_, value| !value.is_empty());
            Ok::<_, RowsError>(hidden)
        };
        let bucket = key::get(rows, &s3_buckets::row(s3_root, &name))?;
        if bucket.is_some_and(|bucket| bucket.revision > at.0) || hidden(Some(at))? != hidden(None)? {
            found.insert(ino);
        }
    }
    Ok(found)
}

/// Gives the bucket `ino` the other site's `records` and `stamps`.
pub(super) fn install(
    tx: &mut Tx<'_>,
    ino: Ino,
    records: &[(String, Vec<u8>)],
    stamps: &[(String, bool)],
) -> Result<(), RowsError> {
    let (now, is_upgraded) = (tx.moment().0, tx.is_upgraded());
    let sent = records.iter().find(|(name, _)| name == ROW);
    let sent: S3Bucket = sent.and_then(|(_, bytes)| decode(bytes).ok()).unwrap_or_default();
    let has_row = is_upgraded && sent.settings.is_some();
    if is_upgraded {
        install_row(tx, ino, sent)?;
    }
    edit(tx, ino, |extended| {
        let is_setting = |name: &str, prefix| {
            name.strip_prefix(prefix)
                .is_some_and(|rest| rest.starts_with(BUCKET_PREFIX))
        };
        extended.retain(|name, _| !is_setting(name, HIDDEN_PREFIX) && !is_setting(name, STAMP_PREFIX));
        let mut records = Extended::from_iter(
            records
                .iter()
                .filter(|(name, _)| name.starts_with(BUCKET_PREFIX))
                .cloned(),
        );
        if is_upgraded {
            records.remove(ROW);
        }
        if !has_row {
            let (own, guests) = (records.remove(NEWEST_GUEST), records.remove(NEWEST_KEY));
            records.insert(NEWEST_KEY.to_owned(), own.unwrap_or_else(|| "0".into()));
            records.insert(
                NEWEST_GUEST.to_owned(),
                guests.unwrap_or_else(|| u64::MAX.to_string().into()),
            );
        }
        extended.extend(
            records
                .into_iter()
                .map(|(name, value)| (format!("{HIDDEN_PREFIX}{name}"), value)),
        );
        for (name, counts) in stamps
            .iter()
            .filter(|(name, _)| !has_row && name.starts_with(BUCKET_PREFIX))
        {
            let revision = if *counts { now } else { 0 };
            extended.insert(format!("{STAMP_PREFIX}{name}"), revision.to_be_bytes().into());
        }
    })
}

/// Lets the keys of the bucket `original` work in its `copy` for a rehearsal.
pub(super) fn share_identity(tx: &mut Tx<'_>, original: Ino, copy: Ino) -> Result<(), RowsError> {
    let attributes = tx.get(&AttributesKey(original))?.unwrap_or_default();
    match s3_buckets::identity(&attributes).filter(|_| tx.is_upgraded()) {
        Some(identity) => edit(tx, copy, |extended| {
            if let Some(own) = extended.get_mut(BUCKET_ID) {
                own.clone_from(identity);
            }
        }),
        None => Ok(()),
    }
}

/// Gives the bucket `ino` the row that the other site has `sent`. That site's own keys are guests here, and the reverse.
fn install_row(tx: &mut Tx<'_>, ino: Ino, sent: S3Bucket) -> Result<(), RowsError> {
    let row = row_of(tx.rows(), ino)?;
    let mut bound_keys = tx.get(&row)?.unwrap_or_default().bound_keys;
    bound_keys.retain(|key, _| !key.is_guest);
    let guests = sent.bound_keys.into_iter().filter(|(key, _)| !key.is_guest);
    bound_keys.extend(guests.map(|(key, identity)| (S3KeyId { is_guest: true, ..key }, identity)));
    let bucket = S3Bucket {
        settings: sent.settings.map(|settings| S3Settings {
            newest_key: settings.newest_guest.or(Some(0)),
            newest_guest: settings.newest_key.or(Some(u64::MAX)),
            ..settings
        }),
        directory: sent.directory.map(|_| ino),
        revision: tx.moment().0,
        bound_keys,
    };
    tx.put(&row, &bucket);
    Ok(())
}

/// Empties the record of each policy or ACL of the inode `ino` that the current step of a round has replaced. The record would otherwise
/// pass for the newer value, and putting it again would bring back what the other site has withdrawn.
pub(in crate::features::mirrors) fn outdate_records(tx: &mut Tx<'_>, ino: Ino) -> Result<(), RowsError> {
    if tx.predates(Added::Takeover) {
        return Ok(());
    }
    let Some(old) = key::get(tx.base(), &AttributesKey(ino))? else {
        return Ok(());
    };
    edit(tx, ino, |new| {
        for name in [POLICY, ACL] {
            let value = old.extended.get(name);
            if value.is_some() && new.get(name) != value && record(&old, name) == value.map(Vec::as_slice) {
                new.insert(format!("{HIDDEN_PREFIX}{name}"), Vec::new());
            }
        }
    })
}
