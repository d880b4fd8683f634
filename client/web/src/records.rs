//! Keeps sessions in the cluster, so that they survive the console and can be ended **[format]**.
//!
//! A record is an empty file whose modification time is its expiry. Its content is encrypted with a key that only the consoles have,
//! and lies in a hidden attribute, which no copy or restore of a snapshot carries. The file's name is a keyed hash of the token that a
//! browser presents. A record counts only under that name and in the timeline that wrote it, so a restore of the masters ends all.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use gabion_client::{
    AttributeChange, AttributeFilter, ChangeOptions, Client, CreateOptions, DirOptions, Error, ErrorCode, FsPath, Ino,
    KeyFile, Metadata, Precondition, Walk,
};
use gabion_protocol::Timeline;
use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::limits::LIST_PAGE_MAX;
use parking_lot::Mutex;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::Serialize;
use serde::de::DeserializeOwned;

const SWEEP_PERIOD: Duration = Duration::from_secs(3600);
/// How long the console relies on the timeline that it has read. A restore of the masters takes longer.
const TIMELINE_TIME: Duration = Duration::from_secs(5);
const LOCKS: &str = "locks";
/// How long a lock lasts if its console has crashed. Each request to the provider ends much sooner.
const LOCK_MS: i64 = 60_000;
const LOCK_POLL: Duration = Duration::from_millis(100);
const PRIVATE: u32 = 0o700;

fn attribute() -> String {
    format!("{HIDDEN_PREFIX}web.record")
}

fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).expect("the operating system provides randomness");
    bytes
}

fn exists(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::Exists | ErrorCode::PreconditionFailed)
}

/// Returns 144 random bits that can stand in a URL.
pub(crate) fn random_token() -> String {
    BASE64.encode(random::<18>())
}

pub(crate) struct Records {
    client: Client,
    directory: FsPath,
    cipher: LessSafeKey,
    names: hmac::Key,
    timeline: Mutex<Option<(Instant, Timeline)>>,
}

impl Records {
    pub(crate) fn new(client: Client, directory: FsPath, key: &KeyFile) -> Self {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, key.to_text().as_bytes());
        let cipher = UnboundKey::new(
            &CHACHA20_POLY1305,
            hmac::sign(&secret, b"gabion web cipher v1").as_ref(),
        );
        Self {
            client: client.without_symlinks(),
            directory,
            timeline: Mutex::default(),
            cipher: LessSafeKey::new(cipher.expect("a hash has the length of a key")),
            names: hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&secret, b"gabion web names v1").as_ref()),
        }
    }

    /// Returns the time by which records expire. A console whose clock is behind must not prolong them.
    pub(crate) fn now_ms(&self) -> i64 {
        self.client.clocks().later_ms()
    }

    /// Returns the end of access that is to last for `ms`, or `None` if the clocks differ by more. One that is ahead must not prolong it.
    pub(crate) fn end_after(&self, ms: i64) -> Option<i64> {
        let clocks = self.client.clocks();
        Some(clocks.earlier_ms() + ms).filter(|end_ms| *end_ms > clocks.later_ms())
    }

    /// Encrypts `value` so that it can be opened only for the same `purpose`, and only until `until_ms`.
    pub(crate) fn seal(&self, purpose: &str, until_ms: i64, value: &impl Serialize) -> String {
        let (nonce, mut bytes) = (
            random::<NONCE_LEN>(),
            serde_json::to_vec(&(until_ms, value)).expect("a record is valid JSON"),
        );
        let sealed =
            self.cipher
                .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(purpose), &mut bytes);
        sealed.expect("a record is short");
        BASE64.encode([&nonce[..], &bytes].concat())
    }

    /// Returns what [`Self::seal`] was given, unless it has expired or was changed.
    pub(crate) fn open<T: DeserializeOwned>(&self, purpose: &str, sealed: &[u8]) -> Option<T> {
        let mut bytes = BASE64.decode(sealed).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let plain = self
            .cipher
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(purpose), rest)
            .ok()?;
        let (until_ms, value): (i64, T) = serde_json::from_slice(plain).ok()?;
        (self.now_ms() < until_ms).then_some(value)
    }

    /// Returns a name of 24 characters that stands for `secret`, and does not reveal it.
    pub(crate) fn name_for(&self, secret: &str) -> String {
        BASE64.encode(&hmac::sign(&self.names, secret.as_bytes()).as_ref()[..18])
    }

    /// As [`Self::name_for`], but returns a number.
    pub(crate) fn number_for(&self, secret: &str) -> u64 {
        let hash = hmac::sign(&self.names, secret.as_bytes());
        u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a hash has 32 bytes"))
    }

    fn path(&self, group: &str, token: &str) -> Result<FsPath, Error> {
        Ok(self.directory.join(group)?.join(&self.name_for(token))?)
    }

    async fn purpose(&self, group: &str, name: &str) -> Result<String, Error> {
        let known = self
            .timeline
            .lock()
            .filter(|(since, _)| since.elapsed() < TIMELINE_TIME);
        let timeline = match known {
            Some((_, timeline)) => timeline,
            None => {
                let timeline = Timeline::of_number(self.client.operator().status().await?.term);
                self.timeline.lock().insert((Instant::now(), timeline)).1
            }
        };
        Ok(format!("{} {group} {name}", timeline.0))
    }

    /// Creates the directory, and fails unless it can be written.
    pub(crate) async fn prepare(&self) -> Result<(), Error> {
        self.client
            .create_dir_with(&self.directory, DirOptions::default().parents(true).mode(PRIVATE))
            .await?;
        self.client
            .check_right(Ino::ROOT, &self.directory, gabion_client::Right::Write)
            .await
    }

    /// Stores `value` under `token` in `group`. It replaces a record only if that `exists`, so an ended session stays ended.
    pub(crate) async fn put(
        &self,
        (group, token): (&str, &str),
        until_ms: i64,
        value: &(impl Serialize + Sync),
        exists: bool,
    ) -> Result<(), Error> {
        let (path, purpose) = (
            self.path(group, token)?,
            self.purpose(group, &self.name_for(token)).await?,
        );
        let mut change = ChangeOptions::from(if exists {
            Precondition::Exists
        } else {
            Precondition::Absent
        });
        let value = self.seal(&purpose, until_ms, value).into_bytes();
        change.attributes.changes.push(AttributeChange::Set {
            name: attribute(),
            value,
        });
        change.attributes.modified_ms = Some(until_ms);
        let names = self.client.at(Ino::ROOT);
        if exists {
            return names.update(&path, change).await.map(drop);
        }
        self.prepare().await?;
        names
            .create_empty(&path, CreateOptions::default().parents(true).mode(0o600), change)
            .await
            .map(drop)
    }

    /// As [`Self::put`], whether or not the record exists.
    pub(crate) async fn set(
        &self,
        record: (&str, &str),
        until_ms: i64,
        value: &(impl Serialize + Sync),
    ) -> Result<(), Error> {
        match self.put(record, until_ms, value, false).await {
            Err(error) if exists(&error) => self.put(record, until_ms, value, true).await,
            created => created,
        }
    }

    /// Does `work` while no other request on any console works on `subject`.
    pub(crate) async fn locked<T>(&self, subject: &str, work: impl Future<Output = T>) -> Result<T, Error> {
        let leader_ms = || self.client.clocks().leader_ms;
        while let Err(error) = self.put((LOCKS, subject), leader_ms() + LOCK_MS, &(), false).await {
            if !exists(&error) {
                return Err(error);
            }
            match self.client.stat(&self.path(LOCKS, subject)?).await {
                Ok(lock) if lock.modified_ms < leader_ms() => self.remove(LOCKS, subject).await?,
                _ => tokio::time::sleep(LOCK_POLL).await,
            }
        }
        let result = work.await;
        self.remove(LOCKS, subject).await?;
        Ok(result)
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, group: &str, token: &str) -> Result<Option<T>, Error> {
        match self
            .client
            .at(Ino::ROOT)
            .stat(&self.path(group, token)?, AttributeFilter::Named(vec![attribute()]))
            .await
        {
            Err(error) if error.is_not_found() => Ok(None),
            found => self.content(group, &found?).await,
        }
    }

    async fn content<T: DeserializeOwned>(&self, group: &str, record: &Metadata) -> Result<Option<T>, Error> {
        let purpose = self.purpose(group, &record.entry.name).await?;
        Ok(record
            .attribute(&attribute())
            .and_then(|sealed| self.open(&purpose, sealed)))
    }

    /// Returns the names of the groups.
    pub(crate) async fn groups(&self) -> Result<Vec<String>, Error> {
        let (mut walk, mut names) = (
            Walk::to_depth(self.client.clone(), self.directory.clone(), 1),
            Vec::new(),
        );
        while let Some(found) = walk.next().await {
            let (_, entry) = found?;
            names.extend(entry.is_directory().then_some(entry.name));
        }
        Ok(names)
    }

    /// Returns the valid records of `group`.
    pub(crate) async fn list<T: DeserializeOwned>(&self, group: &str) -> Result<Vec<T>, Error> {
        Ok(self
            .list_with_times(group)
            .await?
            .into_iter()
            .map(|(value, _)| value)
            .collect())
    }

    /// As [`Self::list`], with the time at which the masters have stored each record.
    pub(crate) async fn list_with_times<T: DeserializeOwned>(&self, group: &str) -> Result<Vec<(T, i64)>, Error> {
        let (directory, names, mut valid, mut after) =
            (self.directory.join(group)?, self.client.at(Ino::ROOT), Vec::new(), None);
        loop {
            let filter = AttributeFilter::Named(vec![attribute()]);
            let page = match names
                .list(&directory, after.as_deref(), LIST_PAGE_MAX as u32, filter)
                .await
            {
                Err(error) if error.is_not_found() => return Ok(valid),
                page => page?,
            };
            for record in page.entries {
                valid.extend(
                    self.content(group, &record)
                        .await?
                        .map(|value| (value, record.changed_ms)),
                );
                after = Some(record.entry.name);
            }
            if !page.more {
                return Ok(valid);
            }
        }
    }

    pub(crate) async fn remove(&self, group: &str, token: &str) -> Result<(), Error> {
        let path = self.path(group, token)?;
        let mut removed = self.client.delete(&path).await.map(drop);
        if removed
            .as_ref()
            .is_err_and(|error| error.code() == ErrorCode::WrongRole)
        {
            // This key must use the trash. The record is emptied first, so that restoring it brings no access back.
            let change = AttributeChange::Remove { name: attribute() };
            removed = self.client.change_attributes(&path, change).await.map(drop);
            removed = self.client.move_to_trash(&path).await.and(removed);
        }
        match removed {
            Err(error) if error.is_not_found() => Ok(()),
            removed => removed,
        }
    }

    /// Deletes the expired records now and then.
    pub(crate) async fn sweep_periodically(&self) {
        loop {
            // A console whose clock is ahead must not delete the sessions of the others.
            let now_ms = self.client.agreed_time_ms().await.unwrap_or(i64::MIN);
            let mut walk = Walk::to_depth(self.client.clone(), self.directory.clone(), 2);
            while let Some(Ok((path, entry))) = walk.next().await {
                // The directory may be one that holds other files too.
                let filter = AttributeFilter::Named(vec![attribute()]);
                if entry.is_file()
                    && entry.modified_ms < now_ms
                    && self
                        .client
                        .at(Ino::ROOT)
                        .stat(&path, filter)
                        .await
                        .is_ok_and(|found| found.attribute(&attribute()).is_some())
                    && let Err(error) = self.client.discard_all(&path).await
                {
                    tracing::debug!(%error, "cannot delete an expired record");
                }
            }
            tokio::time::sleep(SWEEP_PERIOD).await;
        }
    }
}
