//! Derives keys from a master's root keys, and refuses those of a root key that is retired.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::ids::ClusterId;
use gabion_protocol::keys::{FIRST_ROOT, Identity, Key, RootKey, Secret, root_retired};
use gabion_protocol::messages::master::{HeldRoots, RootId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::files::{RootFiles, RootsError, store_oldest, stored_oldest};
use crate::blocking::blocking;

/// A master's root keys, and what it knows about their retirement. Clones share that knowledge.
#[derive(Debug, Clone)]
pub struct Keyring(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    files: RootFiles,
    dir: PathBuf,
    known: watch::Sender<Known>,
    /// The value of [`Known::oldest`] that is on disk. The lock is held while the file is written.
    stored: Mutex<u32>,
    /// The keys of other clusters' clients that a mirror has taken over.
    guests: RwLock<BTreeMap<Identity, Secret<[u8; 32]>>>,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    /// The number of the oldest root key that is not retired.
    oldest: u32,
    /// Whether this master is new, and has not heard yet whether its previous root key is retired.
    is_cautious: bool,
}

impl Keyring {
    /// Returns the keyring of the master that has the directory `dir`.
    ///
    /// # Errors
    /// [`RootsError`] if the directory records that all of `files` are retired, or if that record cannot be read.
    pub fn open(files: RootFiles, dir: &Path) -> Result<Self, RootsError> {
        let oldest = stored_oldest(dir)?;
        files.check_not_retired(oldest)?;
        let is_cautious = false;
        Ok(Self(Arc::new(Inner {
            files,
            dir: dir.to_owned(),
            known: watch::Sender::new(Known { oldest, is_cautious }),
            stored: Mutex::new(oldest),
            guests: RwLock::default(),
        })))
    }

    /// Returns the id of the cluster.
    pub fn cluster(&self) -> ClusterId {
        self.0.files.current.cluster
    }

    /// Returns the root keys in the configuration.
    pub fn files(&self) -> &RootFiles {
        &self.0.files
    }

    /// Returns the number of the oldest root key that is not retired.
    pub fn oldest(&self) -> u32 {
        self.0.known.borrow().oldest
    }

    /// Returns whether this master has a later root key than the cluster's first.
    pub fn has_later_root(&self) -> bool {
        self.0.files.current.number > FIRST_ROOT
    }

    /// Refuses the previous root key until [`Self::learn`] is called. Otherwise anyone with a retired root key could pose as the
    /// leader to a new master, and have it sign tokens with the current one.
    pub(crate) fn be_cautious(&self) {
        self.0.known.send_modify(|known| known.is_cautious = true);
    }

    /// Records that the root keys before `oldest` are retired. This takes effect immediately, and is durable on success.
    ///
    /// # Errors
    /// [`ErrorCode::DiskFailed`] if it cannot be stored. The next call tries again.
    pub async fn learn(&self, oldest: u32) -> Result<(), WireError> {
        self.0.known.send_if_modified(|known| {
            let is_news = oldest > known.oldest;
            if is_news {
                tracing::info!("the root keys before number {oldest} have been retired");
                known.oldest = oldest;
            }
            known.is_cautious = false;
            is_news
        });
        if self.0.stored.try_lock().is_some_and(|stored| *stored >= self.oldest()) {
            return Ok(());
        }
        let keyring = self.clone();
        let store = move || {
            let mut stored = keyring.0.stored.lock();
            let oldest = keyring.oldest();
            if oldest > *stored {
                store_oldest(&keyring.0.dir, oldest).map_err(|error| error.to_string())?;
                *stored = oldest;
            }
            Ok(())
        };
        let stored = blocking(store).await.unwrap_or_else(|error| Err(error.to_string()));
        stored.map_err(|why| {
            let message = format!("cannot store the retirement of a root key: {why}");
            WireError::new(ErrorCode::DiskFailed, message)
        })
    }

    /// Waits until the root key `number` is retired.
    pub async fn wait_until_retired(&self, number: u32) {
        // The sender lives as long as this keyring.
        let _ = self.0.known.subscribe().wait_for(|known| known.oldest > number).await;
    }

    /// Returns what this master reports about its root keys.
    pub fn report(&self) -> HeldRoots {
        let identify = |root: &RootKey| RootId {
            number: root.number,
            fingerprint: root.fingerprint(),
        };
        HeldRoots {
            oldest: self.oldest(),
            roots: self.0.files.iter().map(identify).collect(),
        }
    }

    /// Returns the root keys that this master accepts, the oldest first.
    fn accepted(&self) -> impl Iterator<Item = &RootKey> {
        let Known { oldest, is_cautious } = *self.0.known.borrow();
        let current = self.0.files.current.number;
        let is_accepted = move |root: &&RootKey| root.number >= oldest && (!is_cautious || root.number == current);
        self.0.files.iter().filter(is_accepted)
    }

    /// Replaces the keys of the guests.
    pub fn learn_guests(&self, guests: BTreeMap<Identity, Secret<[u8; 32]>>) {
        *self.0.guests.write() = guests;
    }

    /// Returns the identities and keys that the client `holder` has as a guest of the cluster `host`.
    pub fn guest_secrets(&self, holder: &Identity, host: ClusterId) -> Vec<(Identity, Secret<[u8; 32]>)> {
        let keys = self.accepted().map(|root| root.key_for(holder));
        Vec::from_iter(keys.map(|(identity, key)| (identity.as_guest(self.cluster()), key.for_guest_of(host))))
    }

    fn guest_key(&self, guest: &Identity) -> Result<Key, WireError> {
        let found = self.0.guests.read().get(guest).map(|secret| Key::from_bytes(secret.0));
        found.ok_or_else(|| {
            let message = format!("authentication failed: this cluster has not taken over the key for {guest}");
            // Another master may have learnt the key already.
            WireError::new(ErrorCode::WrongKey, message)
                .action(Action::Retry { after_ms: 1000 })
                .help("ask an operator whether the key had a grant in the mirrored directory; `gabion mirror check` shows what is taken over")
        })
    }

    /// Refuses an identity whose root key is retired, or a guest that its own cluster no longer vouches for.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`].
    pub fn check_not_retired(&self, identity: &Identity) -> Result<(), WireError> {
        if identity.is_guest() {
            return self.guest_key(identity).map(drop);
        }
        match identity.name_and_root().1 < self.oldest() {
            true => Err(root_retired(identity)),
            false => Ok(()),
        }
    }

    /// Returns the key that a peer must prove in order to be `identity`.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`] if this master does not accept the identity's root key.
    pub fn key_of(&self, identity: &Identity) -> Result<Key, WireError> {
        if identity.is_guest() {
            return self.guest_key(identity);
        }
        let number = identity.name_and_root().1;
        if let Some(root) = self.accepted().find(|root| root.number == number) {
            return Ok(root.key.identity_key(root.cluster, identity));
        }
        self.check_not_retired(identity)?;
        let (reason, help) = match self.0.files.iter().any(|root| root.number == number) {
            true => (
                "a new master does not accept until it has joined the cluster",
                "give the new root key to all other masters before you add this one",
            ),
            false => (
                "this master does not have",
                "check the masters' root keys with `gabion admin root status`",
            ),
        };
        let holder = identity.holder();
        let message = format!("authentication failed: the key for {holder} is from root key {number}, which {reason}");
        // Other masters may accept the key, so a chunkserver must not give up.
        Err(WireError::new(ErrorCode::WrongKey, message)
            .action(Action::Retry { after_ms: 1000 })
            .help(help))
    }

    /// Returns the key with which to sign or wrap something for `holder`, whose own key is from the root key `number`. If this
    /// master does not accept that root key, it uses its current one. The holder then refuses the result, unless its key has
    /// been replaced in the meantime.
    pub fn signing_key(&self, holder: &Identity, number: u32) -> Key {
        let root = self.accepted().find(|root| root.number == number);
        root.unwrap_or(&self.0.files.current).key_for(holder).1
    }

    /// Returns the identities and keys with which this master can connect as `holder`, in the order in which to try them.
    pub fn credentials(&self, holder: &Identity) -> Vec<(Identity, Key)> {
        self.accepted().map(|root| root.key_for(holder)).collect()
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::keys::Role;

    use super::*;

    #[tokio::test]
    async fn a_retired_root_key_never_counts_again() {
        let dir = tempfile::tempdir().unwrap();
        let old = RootKey::random();
        let new = old.next().unwrap();
        let (old_path, new_path) = (dir.path().join("old.key"), dir.path().join("new.key"));
        old.create(&old_path).unwrap();
        new.create(&new_path).unwrap();
        let open = || Keyring::open(RootFiles::load(&new_path, Some(&old_path)).unwrap(), dir.path()).unwrap();
        let (role, id) = (Role::Client, "ann".to_owned());
        let ann = Identity { role, id };
        let (first, second) = (old.key_for(&ann), new.key_for(&ann));
        let assert_accepts = |keyring: &Keyring, expected: &[&(Identity, Key)]| {
            assert_eq!(Vec::from_iter(&keyring.credentials(&ann)), expected);
            for pair @ (identity, key) in [&first, &second] {
                let is_accepted = expected.contains(&pair);
                assert_eq!(keyring.key_of(identity).ok().as_ref(), is_accepted.then_some(key));
                assert_eq!(
                    keyring.signing_key(&ann, identity.name_and_root().1) == *key,
                    is_accepted
                );
            }
        };

        let keyring = open();
        assert_accepts(&keyring, &[&first, &second]);
        keyring.be_cautious();
        assert_accepts(&keyring, &[&second]);
        keyring.learn(1).await.unwrap();
        assert_accepts(&keyring, &[&first, &second]);
        assert!(!dir.path().join("roots").exists());

        keyring.learn(2).await.unwrap();
        keyring.wait_until_retired(1).await;
        for keyring in [keyring, open()] {
            keyring.learn(1).await.unwrap();
            assert_accepts(&keyring, &[&second]);
        }
        let only_old = Keyring::open(RootFiles::load(&old_path, None).unwrap(), dir.path());
        assert!(matches!(only_old, Err(RootsError::Retired { number: 1, .. })));
    }
}
