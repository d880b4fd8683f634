//! Access keys. They are kept in the cluster, as Ceph and MinIO keep theirs, so that a key that is taken back ends at
//! all gateways and no file has to be distributed. A client that can read them there can read all objects anyway.
//!
//! A key is an attribute of the empty file `ROOT/.keys/NAME`: one listing returns all keys without a chunkserver, and a
//! gateway that serves a directory further up does not hand them out as objects.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt as _;
use gabion_client::{AttributeFilter, Client, CreateOptions, Error, ErrorCode, FsPath, Ino, WireError};
use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{attributes, store};

/// The name of the key that the first start of a gateway makes, unless another is chosen.
pub(crate) const FIRST_KEY: &str = "gabion";
/// How long a gateway relies on the keys and the settings of buckets that it has read.
pub(crate) const CACHE_TIME: Duration = Duration::from_secs(1);

/// A secret, and what its holder may do.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
// A limit that a later release adds must not be ignored by this one.
#[serde(deny_unknown_fields)]
pub(crate) struct AccessKey {
    /// The access key id, which is the name of the key's file.
    #[serde(skip)]
    pub(crate) name: String,
    pub(crate) secret: String,
    /// The only bucket that the key reaches; all if `None`.
    pub(crate) bucket: Option<String>,
    #[serde(rename = "read_only")]
    pub(crate) is_read_only: bool,
    /// Whether the key may do only what policies allow it. A gateway that does not know this field ignores such a key.
    #[serde(rename = "policy_only", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_policy_only: bool,
}

impl AccessKey {
    /// Returns the key `name` for everything. Without a `secret` it gets a new one, which fails if the system has no random
    /// numbers.
    pub(crate) fn new(name: &str, secret: Option<String>) -> Result<Self, Error> {
        Ok(Self {
            name: name.to_owned(),
            secret: secret.map_or_else(store::random_hex::<20>, Ok)?,
            bucket: None,
            is_read_only: false,
            is_policy_only: false,
        })
    }

    /// Whether the key is valid for `bucket` without a policy.
    pub(crate) fn reaches(&self, bucket: &str) -> bool {
        !self.is_policy_only && self.bucket.as_deref().is_none_or(|own| own == bucket)
    }

    /// Whether the key was created without any limit.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.bucket.is_none() && !self.is_read_only && !self.is_policy_only
    }
}

/// The access keys of one root directory. Every call fails if the masters cannot be reached.
pub(crate) struct KeyStore {
    client: Client,
    directory: FsPath,
}

impl KeyStore {
    pub(crate) fn new(client: Client, root: &FsPath) -> Result<Self, Error> {
        let directory = root.join(".keys")?;
        Ok(Self { client, directory })
    }

    /// Stores `first` unless there have ever been keys: one that was taken back does not return with a restart.
    pub(crate) async fn initialize(&self, first: &AccessKey) -> Result<(), Error> {
        if store::optional(self.client.stat(&self.directory).await)?.is_some() {
            return Ok(());
        }
        match self.add(first).await {
            Err(error) if error.is_already_exists() => Ok(()),
            added => added,
        }
    }

    /// Stores `key`, unless the very same key exists. Fails with `Exists` if another key has its name.
    pub(crate) async fn add(&self, key: &AccessKey) -> Result<(), Error> {
        let name = &key.name;
        let text = serde_json::to_string(key).expect("a key has only texts and flags");
        let change = store::change(None, vec![attributes::set(S3_SECRET_ATTRIBUTE, text)]);
        // The mode keeps other users of a mount from reading the attribute.
        let options = CreateOptions::default().parents(true).mode(0o600);
        let path = self.directory.join(name)?;
        match self.client.at(Ino::ROOT).create_empty(&path, options, change).await {
            Err(error) if error.is_already_exists() => {
                if self.all().await?.get(name) == Some(key) {
                    return Ok(());
                }
                let error = WireError::new(ErrorCode::Exists, format!("the access key {name} already exists"));
                Err(error
                    .help(format!(
                        "choose another name, or print the existing key with `gabion serve s3 keys show {name}`"
                    ))
                    .into())
            }
            created => created.map(drop),
        }
    }

    /// Deletes the key `name` for good. Fails with `NotFound` if there is none.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Error> {
        let deleted = store::optional(self.client.delete(&self.directory.join(name)?).await)?;
        deleted.map(drop).ok_or_else(|| self.missing(name))
    }

    /// Returns the key `name`. Fails with `NotFound` if there is none.
    pub(crate) async fn find(&self, name: &str) -> Result<AccessKey, Error> {
        self.all().await?.remove(name).ok_or_else(|| self.missing(name))
    }

    /// Returns all keys by their names. Other files in their directory are left out.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, AccessKey>, Error> {
        let mut keys = BTreeMap::new();
        let mut files = pin!(store::entries(&self.client, &self.directory, AttributeFilter::All));
        while let Some(file) = files.try_next().await? {
            if let Some(Ok(key)) = file.attribute(S3_SECRET_ATTRIBUTE).map(serde_json::from_slice) {
                let name = file.entry.name;
                keys.insert(name.clone(), AccessKey { name, ..key });
            }
        }
        Ok(keys)
    }

    fn missing(&self, name: &str) -> Error {
        let message = format!("there is no access key {name} in {}", self.directory);
        let help = "list the keys with `gabion serve s3 keys list`, or create one with `gabion serve s3 keys add NAME`";
        WireError::new(ErrorCode::NotFound, message).help(help).into()
    }
}

/// The keys as a gateway knows them. A new key is found at once; one that was removed lasts for [`CACHE_TIME`].
pub(crate) struct KeyCache {
    /// Locked while the keys are read: however many unknown names are sent, the masters get one query at a time.
    store: tokio::sync::Mutex<KeyStore>,
    last: Mutex<Option<Arc<Reading>>>,
}

struct Reading {
    began: Instant,
    ended: Instant,
    keys: Result<BTreeMap<String, AccessKey>, Error>,
}

impl KeyCache {
    pub(crate) fn new(store: KeyStore) -> Self {
        Self {
            store: store.into(),
            last: Mutex::default(),
        }
    }

    /// Returns the key `name`, or `None` if there is none. Fails if the masters cannot be reached.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<AccessKey>, Error> {
        let asked = Instant::now();
        if let Some(answer) = self.cached(name, asked) {
            return answer;
        }
        let store = self.store.lock().await;
        loop {
            if let Some(answer) = self.cached(name, asked) {
                return answer;
            }
            let began = Instant::now();
            let keys = store.all().await;
            let ended = Instant::now();
            *self.last.lock() = Some(Arc::new(Reading { began, ended, keys }));
        }
    }

    /// Returns the answer for a request that arrived at `asked`, if the last reading is recent enough for it.
    fn cached(&self, name: &str, asked: Instant) -> Option<Result<Option<AccessKey>, Error>> {
        let last = self.last.lock().clone()?;
        match last.keys.as_ref().map(|keys| keys.get(name)) {
            Ok(Some(key)) => (asked < last.began + CACHE_TIME).then(|| Ok(Some(key.clone()))),
            Ok(None) => (asked <= last.began).then_some(Ok(None)),
            // All that waited share a failure, instead of waiting for the masters one after the other.
            Err(error) => (asked <= last.ended).then(|| Err(error.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_for_policies_has_a_field_that_older_gateways_refuse() {
        let mut key = AccessKey::new("ann", Some("s".to_owned())).unwrap();
        let stored = |key: &AccessKey| serde_json::to_string(key).unwrap();
        assert_eq!(stored(&key), r#"{"secret":"s","bucket":null,"read_only":false}"#);
        key.is_policy_only = true;
        assert_eq!(
            stored(&key),
            r#"{"secret":"s","bucket":null,"read_only":false,"policy_only":true}"#
        );
    }
}
