//! The files in which releases up to 0.4.0 keep S3 keys **[format]**.
//!
//! A key is an attribute of the file `ROOT/.keys/NAME`, in JSON. From 0.3.0 on, a hidden *record* repeats it after its name, and a
//! stamp says when that was written. A file that was restored, copied, linked or renamed since is void.
//!
//! Any key with `write` can change these files. Once the upgrade is finished, they therefore count only as they were at that moment.

use std::collections::BTreeMap;

use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use gabion_protocol::access::hidden::{HIDDEN_PREFIX, STAMP_PREFIX};
use gabion_protocol::access::s3::KEYS_DIRECTORY;
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::Secret;
use gabion_protocol::messages::master::{S3Key, S3Scope, StoredS3Key, Tenures};
use gabion_protocol::path::FsPath;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::store::key::{self, AttributesKey, Dentry, DentryKey, InodeKey, Key as _, Revision, UpgradeKey};
use crate::store::rows::{Rows, RowsError};

/// The hidden attribute that the directory has got once all its keys had records.
const ALL_RECORDED: &str = "s3.access-keys";

/// The fields of a key that say which buckets it is for.
#[derive(Deserialize)]
struct Limits {
    bucket: Option<String>,
    #[serde(default)]
    policy_only: bool,
    policy: Option<IgnoredAny>,
}

fn scope(text: &[u8]) -> S3Scope {
    match serde_json::from_slice(text) {
        Err(_) | Ok(Limits { policy: Some(_), .. }) => S3Scope::OwnPolicy,
        Ok(Limits { policy_only: true, .. }) => S3Scope::BucketPolicies,
        Ok(Limits { bucket, .. }) => bucket.map_or(S3Scope::AllBuckets, S3Scope::Bucket),
    }
}

/// Empties the record among the `extended` attributes of a key's file, which makes the key void.
pub(crate) fn make_void(extended: &mut BTreeMap<String, Vec<u8>>) {
    extended.insert(format!("{HIDDEN_PREFIX}{S3_SECRET_ATTRIBUTE}"), Vec::new());
}

/// The directory with the files of a root's keys.
#[derive(Debug)]
pub(crate) struct KeyFiles {
    directory: Dentry,
    /// The revision at which the upgrade was finished.
    upgrade: Option<Revision>,
}

impl KeyFiles {
    /// Returns the files of the gateway's `root`, if it has had keys.
    pub(crate) fn of(rows: &dyn Rows, root: Ino) -> Result<Option<Self>, RowsError> {
        let upgrade = key::get(rows, &UpgradeKey)?.map(|upgrade| upgrade.revision);
        let found = key::get(rows, &DentryKey::new(root, KEYS_DIRECTORY))?;
        let found = found.filter(|found| upgrade.is_none_or(|upgrade| found.since < upgrade));
        Ok(found.map(|directory| Self { directory, upgrade }))
    }

    /// Returns whether `path` has led to the gateway's `root` ever since the upgrade was finished.
    pub(crate) fn has_stayed(&self, rows: &dyn Rows, path: &FsPath, root: Ino) -> Result<bool, RowsError> {
        let mut at = Ino::ROOT;
        for name in path.names() {
            match key::get(rows, &DentryKey::new(at, name))? {
                Some(entry) if self.upgrade.is_none_or(|upgrade| entry.since < upgrade) => at = entry.ino,
                _ => return Ok(false),
            }
        }
        Ok(at == root)
    }

    /// Returns the key `name`. Its number is the inode of its file.
    pub(crate) fn find(&self, rows: &dyn Rows, name: &str) -> Result<Option<StoredS3Key>, RowsError> {
        match key::get(rows, &DentryKey::new(self.directory.ino, name))? {
            Some(file) => self.read(rows, name, &file),
            None => Ok(None),
        }
    }

    /// Returns the first `limit` keys whose names come `after` one.
    pub(crate) fn list(
        &self,
        rows: &dyn Rows,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, StoredS3Key)>, RowsError> {
        let (prefix, first) = (
            DentryKey::prefix(self.directory.ino),
            DentryKey::new(self.directory.ino, after),
        );
        let mut found = Vec::new();
        for (DentryKey { name, .. }, file) in key::scan_after(rows, &prefix, Some(&first), usize::MAX)? {
            if found.len() == limit {
                break;
            }
            let key = self.read(rows, &name, &file)?;
            found.extend(key.map(|key| (name, key)));
        }
        Ok(found)
    }

    fn read(&self, rows: &dyn Rows, name: &str, file: &Dentry) -> Result<Option<StoredS3Key>, RowsError> {
        let attributes = key::get(rows, &AttributesKey(file.ino))?.unwrap_or_default();
        let get = |prefix: &str| attributes.extended.get(&format!("{prefix}{S3_SECRET_ATTRIBUTE}"));
        let arrival = self.directory.since.max(file.since);
        let stamp = get(STAMP_PREFIX).and_then(|stamp| stamp.as_slice().try_into().ok().map(u64::from_be_bytes));
        let is_untouched = |upgrade| arrival.max(attributes.since) < upgrade && get("").is_some();
        if stamp.is_some_and(|stamp| stamp < arrival.0) || !self.upgrade.is_none_or(is_untouched) {
            return Ok(None);
        }
        let text = match get(HIDDEN_PREFIX) {
            Some(record) => record.strip_prefix(format!("{name}\n").as_bytes()),
            // The masters of 0.4.0 ignore a key without a record. The marker shows that the file is a copy.
            None if self.upgrade.is_none() || get("recorded.").is_some() || !self.is_original(rows, file.ino)? => None,
            None => get("").map(Vec::as_slice),
        };
        Ok(text.map(|text| StoredS3Key {
            key: S3Key {
                scope: scope(text),
                value: Secret(text.to_vec()),
                owner: None,
            },
            number: file.ino.0,
            revision: attributes.since.0,
            people: Tenures::new(),
        }))
    }

    /// Returns whether a `file` without a record is the work of a release before 0.3.0. That creates the file and its attribute in one
    /// step, which a restore does not.
    fn is_original(&self, rows: &dyn Rows, file: Ino) -> Result<bool, RowsError> {
        let directory = key::get(rows, &AttributesKey(self.directory.ino))?.unwrap_or_default();
        let inode = key::require(rows, &InodeKey(file))?;
        let is_all_recorded = directory
            .extended
            .contains_key(&format!("{HIDDEN_PREFIX}{ALL_RECORDED}"));
        Ok(!is_all_recorded || inode.changed_ms.is_none_or(|changed| changed == inode.modified().ms()))
    }
}
