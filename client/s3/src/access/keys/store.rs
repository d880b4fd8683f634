//! How access keys are stored in the cluster.
//!
//! A key is an attribute of the empty file `ROOT/.keys/NAME`: one listing returns all keys without a chunkserver, and a
//! gateway that serves a directory further up does not hand them out as objects.
//!
//! The key and its name are also [recorded](crate::access::records), and only the record counts. A file that was restored,
//! copied, linked or renamed is therefore *void*, and a restore cannot give an existing key an older secret.
//!
//! The masters add the keys that a promoted mirror has taken over from its other site. A key of this site takes precedence.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use gabion_client::procedures::mirror;
use gabion_client::{
    At, AttributeChange, AttributeFilter, ChangeOptions, Client, CreateOptions, DirOptions, Error, ErrorCode, FsPath,
    Ino, Metadata, Precondition, WireError, objects,
};
use gabion_protocol::access::S3_SECRET_ATTRIBUTE;
use gabion_protocol::access::s3::KEYS_DIRECTORY;
use gabion_protocol::messages::master::EditAction;
use gabion_protocol::permissions::{AskedMode, NewEntry};

use super::AccessKey;
use crate::access::records::{self, Stamps};
use crate::objects::attributes;
use crate::store;
use crate::store::cached::Cached;

/// The hidden attribute that the directory gets once all its keys have records.
const ALL_RECORDED: &str = "s3.access-keys";
/// The mode of a key's file. It keeps other users of a mount from reading the attribute.
const MODE: u32 = 0o600;

/// The access keys of one root directory. Every call fails if the masters cannot be reached.
#[derive(Clone)]
pub(crate) struct KeyStore {
    client: Client,
    root: FsPath,
    directory: FsPath,
    /// Has no first stamp, because earlier releases may still add keys. A key is stamped when it is first read.
    stamps: Arc<Stamps>,
    cache: Arc<Cached<BTreeMap<String, AccessKey>>>,
}

/// The files in the directory of keys.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) keys: BTreeMap<String, AccessKey>,
    /// The names of the files that are void.
    pub(crate) void: Vec<String>,
}

impl KeyStore {
    pub(crate) fn new(client: Client, root: &FsPath) -> Result<Self, Error> {
        Ok(Self {
            client,
            root: root.clone(),
            directory: root.join(KEYS_DIRECTORY)?,
            stamps: Arc::new(Stamps::new(root)),
            cache: Arc::default(),
        })
    }

    /// Stores `first` unless there have ever been keys: one that was removed does not return with a restart.
    pub(crate) async fn initialize(&self, first: &AccessKey) -> Result<(), Error> {
        if self.read_directory().await?.is_some() {
            return Ok(());
        }
        // The directory and its first key appear together, so only one of several gateways creates a key.
        let (parents, mode) = (false, AskedMode::new(None, NewEntry::Directory));
        let create = EditAction::CreateFile {
            options: CreateOptions::default().mode(MODE).into(),
            chunk: None,
        };
        let (path, changes) = (self.directory.join(&first.name)?, changes(first));
        let edits = [
            (
                &self.directory,
                EditAction::Mkdir { parents, mode },
                ChangeOptions::default(),
            ),
            (&path, create, store::change(None, changes)),
        ];
        match objects::edit_together(&self.client, edits).await {
            Err(error) if error.is_already_exists() => Ok(()),
            added => added,
        }
    }

    /// Stores `key`, unless the very same key exists. It replaces a void file. Fails with `Exists` if another key has its name.
    pub(crate) async fn add(&self, key: &AccessKey) -> Result<(), Error> {
        let (names, path) = (self.names(), self.directory.join(&key.name)?);
        if let Some(found) = self
            .all()
            .await?
            .remove(&key.name)
            .filter(|found| found.guest.is_some())
        {
            let (number, guest) = (key.number, None);
            let is_same = AccessKey { number, guest, ..found } == *key;
            return is_same.then_some(()).ok_or_else(|| taken(&key.name));
        }
        loop {
            let Some(directory) = self.read_directory().await? else {
                let options = DirOptions::default().parents(true);
                names
                    .create_dir(&self.directory, options, ChangeOptions::default())
                    .await?;
                continue;
            };
            let precondition = match store::optional(names.stat(&path, filter()).await)? {
                None => Precondition::Absent,
                Some(file) if is_void(&file, &directory, &self.stamps) => Precondition::Inode(file.entry.ino),
                Some(file) => {
                    let stored = parse(&file, &directory, &self.stamps).map(|stored| AccessKey {
                        number: key.number,
                        ..stored
                    });
                    return stored
                        .filter(|stored| stored == key)
                        .map(drop)
                        .ok_or_else(|| taken(&key.name));
                }
            };
            let change = store::change(Some(precondition), changes(key));
            match names
                .create_empty(&path, CreateOptions::default().replace(true).mode(MODE), change)
                .await
            {
                Err(error) if error.code() == ErrorCode::PreconditionFailed => {}
                created => return created.map(drop),
            }
        }
    }

    /// Stores `changed` in the place of `key`, which has been read from here. It keeps its number, and thus what bucket policies grant
    /// it. Fails with `Conflict` if `key` has changed since, or belongs to the other site of a mirror.
    pub(crate) async fn replace(&self, key: &AccessKey, changed: &AccessKey) -> Result<(), Error> {
        let path = self.directory.join(&key.name)?;
        let found = store::optional(self.names().stat(&path, filter()).await)?;
        let is_current =
            |(file, directory): &(Metadata, Metadata)| parse(file, directory, &self.stamps).as_ref() == Some(key);
        let Some((file, _)) = found.zip(self.read_directory().await?).filter(is_current) else {
            let message = format!(
                "the access key {} has just changed, or belongs to the other site of a mirror",
                key.name
            );
            return Err(WireError::new(ErrorCode::Conflict, message).into());
        };
        let change = store::change(None, changes(changed)).if_unchanged(&file);
        self.names().update(&path, change).await.map(drop)
    }

    /// Deletes the key `name` permanently. Fails with `NotFound` if there is none.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Error> {
        // A snapshot may hold the key without a record. It is void there only once all keys have been recorded.
        self.list().await?;
        let (names, path) = (self.names(), self.directory.join(name)?);
        let was_guest = mirror::withdraw_guest_s3_key(&self.client, &self.root, name).await?;
        let deleted = store::optional(names.discard(&path, ChangeOptions::default()).await)?;
        deleted
            .or_else(|| was_guest.then_some(()))
            .ok_or_else(|| self.missing(name))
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

    /// Returns all keys by their names.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, AccessKey>, Error> {
        Ok(Box::pin(self.list()).await?.keys)
    }

    /// Returns the keys and the void files, and writes the records that they lack. Other files are left out.
    pub(crate) async fn list(&self) -> Result<Listing, Error> {
        let guests = Box::pin(mirror::guest_s3_keys(&self.client, &self.root));
        let (mut listing, guests) = futures_util::future::try_join(Box::pin(self.list_own()), guests).await?;
        for key in guests.into_iter().filter_map(AccessKey::of_guest) {
            listing.keys.entry(key.name.clone()).or_insert(key);
        }
        // The mirror has copied the files of the other site's keys.
        listing.void.retain(|name| !listing.keys.contains_key(name));
        Ok(listing)
    }

    async fn list_own(&self) -> Result<Listing, Error> {
        let mut listing = Listing::default();
        let Some(directory) = self.read_directory().await? else {
            return Ok(listing);
        };
        let mut is_complete = true;
        let mut files = pin!(store::entries(&self.client, &self.directory, filter()));
        while let Some(file) = files.try_next().await? {
            let name = &file.entry.name;
            let is_unrecorded = records::find(&file, S3_SECRET_ATTRIBUTE).is_none();
            if is_unrecorded && file.attribute(S3_SECRET_ATTRIBUTE).is_some() {
                let value = text(&file, &directory, &self.stamps).map(|text| record(name, text));
                let changes = recording(value.unwrap_or_default());
                is_complete &= self.try_update(&self.directory.join(name)?, &file, changes).await;
            }
            match parse(&file, &directory, &self.stamps) {
                Some(key) => drop(listing.keys.insert(name.clone(), key)),
                None => listing
                    .void
                    .extend(is_void(&file, &directory, &self.stamps).then(|| name.clone())),
            }
        }
        if is_complete && !is_all_recorded(&directory) {
            let flag = attributes::set(records::hidden(ALL_RECORDED), "");
            self.try_update(&self.directory, &directory, vec![flag]).await;
        }
        Ok(listing)
    }

    /// Applies `changes` to `found` unless it has changed, and returns whether it did. The keys must be readable even if the masters
    /// refuse changes, so a failure is left to the next listing.
    async fn try_update(&self, path: &FsPath, found: &Metadata, changes: Vec<AttributeChange>) -> bool {
        let change = store::change(None, changes).if_unchanged(found);
        let updated = self.names().update(path, change).await;
        updated
            .inspect_err(|error| tracing::debug!(%error, "failed to record an access key"))
            .is_ok()
    }

    async fn read_directory(&self) -> Result<Option<Metadata>, Error> {
        let filter = AttributeFilter::with_revision([records::hidden(ALL_RECORDED)]);
        store::optional(self.names().stat(&self.directory, filter).await)
    }

    fn names(&self) -> At {
        self.client.at(Ino::ROOT).no_symlinks()
    }

    fn missing(&self, name: &str) -> Error {
        let message = format!("there is no access key {name} in {}", self.directory);
        let help = "list the keys with `gabion serve s3 keys list`, or create one with `gabion serve s3 keys add NAME`";
        WireError::new(ErrorCode::NotFound, message).help(help).into()
    }
}

fn taken(name: &str) -> Error {
    let error = WireError::new(ErrorCode::Exists, format!("the access key {name} already exists"));
    let help = format!("choose another name, or print the existing key with `gabion serve s3 keys show {name}`");
    error.help(help).into()
}

fn filter() -> AttributeFilter {
    records::filter([S3_SECRET_ATTRIBUTE])
}

/// Returns the attributes of the file for `key`.
fn changes(key: &AccessKey) -> Vec<AttributeChange> {
    let text = serde_json::to_vec(key).expect("a key has only texts and flags");
    let mut changes = recording(record(&key.name, &text));
    changes.push(attributes::set(S3_SECRET_ATTRIBUTE, text));
    changes
}

/// Returns the changes that give the file of a key this `record`, and a stamp.
fn recording(record: Vec<u8>) -> Vec<AttributeChange> {
    let mut changes = Vec::from(records::write(S3_SECRET_ATTRIBUTE, record));
    changes.push(records::stamp(S3_SECRET_ATTRIBUTE));
    changes
}

fn record(name: &str, text: &[u8]) -> Vec<u8> {
    [name.as_bytes(), b"\n", text].concat()
}

fn is_all_recorded(directory: &Metadata) -> bool {
    directory.attribute(&records::hidden(ALL_RECORDED)).is_some()
}

/// Returns the JSON text of the key in `file`, unless the file is void or holds no key.
fn text<'a>(file: &'a Metadata, directory: &Metadata, stamps: &Stamps) -> Option<&'a [u8]> {
    let stored = file.attribute(S3_SECRET_ATTRIBUTE)?;
    match records::find(file, S3_SECRET_ATTRIBUTE) {
        Some(_) if !stamps.has_stayed(file, S3_SECRET_ATTRIBUTE) => None,
        Some(record) => record.strip_prefix(file.entry.name.as_bytes())?.strip_prefix(b"\n"),
        // An earlier release may still add keys. It creates the file and its attribute in one step, which a restore does not.
        None => (!is_all_recorded(directory) || file.changed_ms == file.entry.modified_ms).then_some(stored),
    }
}

fn is_void(file: &Metadata, directory: &Metadata, stamps: &Stamps) -> bool {
    let was_key = file
        .attribute(S3_SECRET_ATTRIBUTE)
        .or_else(|| records::find(file, S3_SECRET_ATTRIBUTE));
    was_key.is_some() && text(file, directory, stamps).is_none()
}

fn parse(file: &Metadata, directory: &Metadata, stamps: &Stamps) -> Option<AccessKey> {
    Some(AccessKey {
        name: file.entry.name.clone(),
        number: file.entry.ino.0,
        ..serde_json::from_slice(text(file, directory, stamps)?).ok()?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_the_same() {
        let text = r#"{"secret":"s","bucket":null,"read_only":false}"#;
        let changes = changes(&AccessKey::new("ann", Some("s".to_owned())).unwrap());
        assert_eq!(changes[..2], records::write("s3.access-key", format!("ann\n{text}")));
        assert_eq!(
            changes[2..],
            [records::stamp("s3.access-key"), attributes::set("s3.access-key", text)]
        );
    }
}
