//! Reads and changes the access keys, which are rows in the masters. No copy, snapshot or restore of files has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gabion_client::procedures::mirror;
use gabion_client::{Client, Error, ErrorCode, FsPath, WireError};
use gabion_protocol::messages::master::mirrors::GuestS3Key;
use gabion_protocol::messages::master::{ListedS3Key, S3KeyChange, S3Owner, S3RootState};

use super::AccessKey;
use super::files::KeyFiles;
use crate::store::cached::Cached;

const DISPLACED_HELP: &str = "if the directory has returned to its path, run `gabion serve s3 keys reclaim`; \
     otherwise move it back, or to a path that has never had access keys";

/// The access keys of one root directory. Every call fails if the masters cannot be reached, or if the client may not manage the keys.
#[derive(Clone)]
pub(crate) struct KeyStore {
    client: Client,
    root: FsPath,
    files: KeyFiles,
    cache: Arc<Cached<BTreeMap<String, AccessKey>>>,
}

impl KeyStore {
    pub(crate) fn new(client: Client, root: &FsPath) -> Result<Self, Error> {
        Ok(Self {
            files: KeyFiles::new(client.clone(), root)?,
            client,
            root: root.clone(),
            cache: Arc::default(),
        })
    }

    /// Stores `first` unless the root has ever had keys: one that was removed does not return with a restart.
    pub(crate) async fn initialize(&self, first: &AccessKey) -> Result<(), Error> {
        if self.before_upgrade(self.files.initialize(first)).await?.is_some() {
            return Ok(());
        }
        let first = match self.client.s3_keys(&self.root).await?.1 {
            S3RootState::New => first.clone(),
            // A chosen secret may have been removed from the root that this one replaces.
            S3RootState::Replaced => AccessKey::new(&first.name, None)?,
            S3RootState::Inherited | S3RootState::Settled => return Ok(()),
            S3RootState::Displaced => {
                tracing::warn!(help = DISPLACED_HELP, "{}", self.displaced());
                return Ok(());
            }
        };
        self.put(&first.owned_by_namesake(), None).await.map(drop)
    }

    /// Stores `key`, unless the very same key exists. Fails with `Exists` if another key has its name, and with `Conflict` if the
    /// root would lose the keys that it has brought from another path.
    pub(crate) async fn add(&self, key: &AccessKey) -> Result<(), Error> {
        let mut found = self.all().await?.remove(&key.name);
        if found.is_none() {
            let added = match self.before_upgrade(self.files.add(key)).await? {
                Some((is_added, _)) => is_added,
                None if Box::pin(self.client.s3_keys(&self.root)).await?.1 == S3RootState::Displaced => {
                    let error = WireError::new(ErrorCode::Conflict, self.displaced());
                    return Err(error.help(DISPLACED_HELP).into());
                }
                None => self.put(key, None).await?,
            };
            if added {
                return Ok(());
            }
            found = self.all().await?.remove(&key.name);
        }
        let has_owner = |found: &AccessKey| key.owner.is_none() || found.owner == key.owner;
        if found.is_some_and(|found| has_owner(&found) && found.to_stored().value == key.to_stored().value) {
            return Ok(());
        }
        let name = &key.name;
        let error = WireError::new(ErrorCode::Exists, format!("the access key {name} already exists"));
        let help = format!("choose another name, or print the existing key with `gabion serve s3 keys show {name}`");
        Err(error.help(help).into())
    }

    /// Returns the `owner` that a user has named. Fails until the upgrade is finished, because the file of a key cannot hold one.
    pub(crate) async fn accept_owner(&self, owner: Option<S3Owner>) -> Result<Option<S3Owner>, Error> {
        if owner.is_some() && self.before_upgrade(async { Ok(()) }).await?.is_some() {
            let error = WireError::new(ErrorCode::WrongVersion, "access keys cannot have owners yet");
            return Err(error.help("finish the upgrade first").into());
        }
        Ok(owner)
    }

    /// Stores `changed` in the place of `key`, which has been read from here. It keeps its number, and thus what bucket policies grant
    /// it. Fails with `Conflict` if `key` has changed since, or belongs to the other site of a mirror.
    pub(crate) async fn replace(&self, key: &AccessKey, changed: &AccessKey) -> Result<(), Error> {
        let is_replaced = match self.before_upgrade(self.files.replace(key, changed)).await? {
            Some((is_replaced, _)) => is_replaced,
            None => match self.rows().await?.into_iter().find(|listed| listed.name() == key.name) {
                Some(ref listed @ (ListedS3Key::Own(_, ref old) | ListedS3Key::Suspended(_, ref old)))
                    if AccessKey::of_listed(listed.clone()).as_ref() == Some(key) =>
                {
                    self.put(changed, Some(old.revision)).await?
                }
                _ => false,
            },
        };
        let message = format!(
            "the access key {} has just changed, or belongs to the other site of a mirror",
            key.name
        );
        is_replaced
            .then_some(())
            .ok_or_else(|| WireError::new(ErrorCode::Conflict, message).into())
    }

    /// Deletes the key `name` permanently. Fails with `NotFound` if there is none.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Error> {
        let is_removed = match self.before_upgrade(self.files.remove(name)).await? {
            Some((is_removed, _)) => is_removed,
            None => self.change(S3KeyChange::Remove(name.to_owned())).await?,
        };
        is_removed.then_some(()).ok_or_else(|| self.missing(name))
    }

    /// Makes the keys valid again that the root has had at its path. Fails with `Conflict` if its keys come from another one.
    pub(crate) async fn reclaim(&self) -> Result<(), Error> {
        if self.change(S3KeyChange::Reclaim).await? {
            return Ok(());
        }
        let message = format!("the directory {} has no access keys from that path", self.root);
        let help = "put the earlier directory back first, for example with `gabion trash restore`";
        Err(WireError::new(ErrorCode::Conflict, message).help(help).into())
    }

    /// Returns the key `name`. Fails with `NotFound` if there is none.
    pub(crate) async fn find(&self, name: &str) -> Result<AccessKey, Error> {
        self.all().await?.remove(name).ok_or_else(|| self.missing(name))
    }

    /// Returns the key `name`, if there is one. A new key is found at once, but a removed one lasts for
    /// [`crate::store::cached::CACHE_TIME`].
    pub(crate) async fn find_cached(&self, name: &str) -> Result<Option<AccessKey>, Error> {
        let keys = self.cache.get(|keys| keys.contains_key(name), || self.all()).await?;
        Ok(keys.get(name).cloned())
    }

    /// Returns all keys by their names. A key of this site hides one that a mirror has taken over.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, AccessKey>, Error> {
        let (own, listed) = match self.before_upgrade(self.files.list()).await? {
            Some((own, guests)) => (
                own,
                guests.into_iter().map(|key| ListedS3Key::Guest(key, None)).collect(),
            ),
            None => (BTreeMap::new(), self.rows().await?),
        };
        let listed = listed.into_iter().filter_map(AccessKey::of_listed);
        Ok(listed.map(|key| (key.name.clone(), key)).chain(own).collect())
    }

    /// Returns the names that keys have ever had, here or at another root. The masters record them once the upgrade is finished.
    pub(crate) async fn used_names(&self) -> Result<BTreeSet<String>, Error> {
        match self.before_upgrade(async { Ok(()) }).await? {
            Some(_) => Ok(BTreeSet::new()),
            None => Box::pin(self.client.s3_key_names(&self.root)).await,
        }
    }

    /// Returns what the masters list, and lets them adopt the keys that the root has inherited.
    async fn rows(&self) -> Result<Vec<ListedS3Key>, Error> {
        let (keys, state) = Box::pin(self.client.s3_keys(&self.root)).await?;
        // The keys must be readable even if the masters refuse changes, so a failure is left to the next listing.
        if state == S3RootState::Inherited
            && let Err(error) = self.change(S3KeyChange::Adopt).await
        {
            tracing::debug!(%error, "failed to adopt the access keys");
        }
        Ok(keys)
    }

    /// Stores `key` in the place of the revision `replaces`, and returns whether that was the stored one.
    async fn put(&self, key: &AccessKey, replaces: Option<u64>) -> Result<bool, Error> {
        let (name, key) = (key.name.clone(), key.to_stored());
        let change = S3KeyChange::Put { name, key, replaces };
        match self.change(change.clone()).await {
            // Keys can be added before a gateway has started.
            Err(error) if error.is_not_found() => Box::pin(self.client.create_dir_all(&self.root)).await.map(drop)?,
            result => return result,
        }
        self.change(change).await
    }

    /// Makes `change`, and returns whether the stored key was what it expects.
    async fn change(&self, change: S3KeyChange) -> Result<bool, Error> {
        match self.client.change_s3_keys(&self.root, change).await {
            Err(error) if error.code() == ErrorCode::PreconditionFailed => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Returns the result of a `call` of [`KeyFiles`], and the keys of other sites. Returns `None` if the upgrade was finished before the
    /// call had ended, because the files may not have counted any more.
    async fn before_upgrade<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<(T, Vec<GuestS3Key>)>, Error> {
        if self.client.is_upgraded() {
            return Ok(None);
        }
        let result = Box::pin(call).await;
        match Box::pin(mirror::guest_s3_keys(&self.client, &self.root)).await {
            Err(error) if error.code() == ErrorCode::WrongVersion => Ok(None),
            guests => Ok(Some((result?, guests?))),
        }
    }

    fn displaced(&self) -> String {
        let root = &self.root;
        format!("the access keys of {root} are not valid, because another directory has had keys at that path")
    }

    fn missing(&self, name: &str) -> Error {
        let message = format!("there is no access key {name} for {}", self.root);
        let help = "list the keys with `gabion serve s3 keys list`, or create one with `gabion serve s3 keys add NAME`";
        WireError::new(ErrorCode::NotFound, message).help(help).into()
    }
}
