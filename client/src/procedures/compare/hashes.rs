//! Knows the [hashes](content_hash) of files on the cluster, so that their bytes are compared at most once.
//!
//! Uploads record the hash with the file. A command that only reads the cluster must not change it, and its key may not be allowed to.
//! It keeps the hashes that it learns in the user's cache directory, in one file for each local tree.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;

use crate::local::blocking::on_disk_thread;
use crate::local::cache::CacheFile;
use crate::local::content_hash::{self, ContentHash, FileState};
use crate::procedures::Control;
use crate::procedures::tree::listing::Node;
use crate::procedures::tree::{local, lookup};
use crate::{ChangeOptions, Client, Entry, FileVersion, FsPath, Precondition};

/// A record in the cache has the inode and the generation of a file, in big-endian bytes, and then its hash.
const RECORD_BYTES: usize = KEY_BYTES + 32;
const KEY_BYTES: usize = 12;
/// The number of unused records that never causes the cache to be rewritten.
const UNUSED_RECORDS_MIN: usize = 1000;
/// The number of hashes that are sent to the masters concurrently.
const AT_ONCE: usize = 64;

type Key = [u8; KEY_BYTES];

/// The hashes that one command knows.
#[derive(Debug, Default)]
pub(crate) struct Hashes {
    cache: Option<CacheFile>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The hashes that earlier commands have learned, and that this one has not needed yet.
    unused: HashMap<Key, ContentHash>,
    /// The hashes that this command has needed, and that the masters do not have.
    used: HashMap<Key, (FileVersion, ContentHash)>,
    appender: Option<File>,
}

fn key(version: FileVersion) -> Key {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&version.ino.0.to_be_bytes());
    key[8..].copy_from_slice(&version.generation.to_be_bytes());
    key
}

impl Hashes {
    /// Reads what earlier commands have learned for the local tree `root`.
    pub(crate) async fn load(client: &Client, root: &Path) -> Arc<Self> {
        let root = PathBuf::from_iter(std::path::absolute(root).unwrap_or_default().components());
        let cache = CacheFile::about(&format!("hashes {} {root:?}", client.state.config.key.cluster));
        let read = on_disk_thread(move || {
            let bytes = cache.as_ref().map(CacheFile::read).unwrap_or_default();
            let (records, rest) = bytes.as_chunks::<RECORD_BYTES>();
            let parse =
                |record: &[u8; RECORD_BYTES]| Some((*record.first_chunk()?, ContentHash(*record.last_chunk()?)));
            let state = State {
                unused: records.iter().filter_map(parse).collect(),
                ..State::default()
            };
            // Records that follow an incomplete one could not be found again.
            if let Some(cache) = cache.as_ref().filter(|_| !rest.is_empty()) {
                cache.remove();
            }
            let state = Mutex::new(state);
            Ok(Self { cache, state })
        });
        Arc::new(read.await.unwrap_or_default())
    }

    /// Returns the hash of a `file` on the cluster, if it is known.
    pub(super) fn of(&self, file: &Node) -> Option<ContentHash> {
        file.hash.as_deref().copied().or_else(|| {
            let version = file.version?;
            let (mut state, key) = (self.state.lock(), key(version));
            if let Some(hash) = state.unused.remove(&key) {
                state.used.insert(key, (version, hash));
            }
            state.used.get(&key).map(|(_, hash)| *hash)
        })
    }

    /// Remembers the `hash` of a `version` immediately, because the command may be killed.
    pub(super) fn learn(&self, version: FileVersion, hash: ContentHash) {
        let mut state = self.state.lock();
        state.used.insert(key(version), (version, hash));
        if state.appender.is_none() {
            state.appender = self.cache.as_ref().and_then(CacheFile::append);
        }
        if let Some(file) = &mut state.appender {
            let _ = file.write_all(&[&key(version)[..], &hash.0[..]].concat());
        }
    }

    /// Learns the hash of `source` from its copy at `path`, which has just been downloaded as `entry`.
    pub(crate) async fn learn_from_copy(
        &self,
        client: &Client,
        (source, entry): (&FsPath, &Entry),
        path: &Path,
    ) -> Option<()> {
        let file = Arc::new(File::open(path).ok().filter(|_| entry.length > 0)?);
        let state = FileState::of(&file).ok()?;
        let stored = lookup::unchanged(client, source, entry).await.ok()??;
        // Some file systems store a time only to within two seconds.
        let is_untouched = local::modified_ms(&file.metadata().ok()?)?.abs_diff(entry.modified_ms) < 2000;
        if !is_untouched || self.of(&stored).is_some() {
            return None;
        }
        let (crc, hash) = content_hash::of_file(Arc::clone(&file), entry.length, |_| ())
            .await
            .ok()??;
        let is_copy = entry.known_crc().is_none_or(|known| known == crc) && state.holds_for(&file);
        stored
            .version
            .filter(|_| is_copy)
            .map(|version| self.learn(version, hash))
    }

    /// Drops the hashes of files that are gone, once they are the majority. Call it after all files of the tree were compared.
    pub(super) fn drop_unused(&self) {
        let mut state = self.state.lock();
        if let Some(cache) = self
            .cache
            .as_ref()
            .filter(|_| state.unused.len() > state.used.len().max(UNUSED_RECORDS_MIN))
        {
            cache.remove();
            state.appender = cache.append();
            let records = state.used.iter().flat_map(|(key, (_, hash))| key.iter().chain(&hash.0));
            let bytes = Vec::from_iter(records.copied());
            let _ = state.appender.as_mut().map(|file| file.write_all(&bytes));
        }
    }

    /// Records the hashes that the masters lack, for the benefit of other machines. That is optional, so the first error ends it.
    pub(crate) async fn publish(&self, client: &Client, control: &Control) {
        let known = Vec::from_iter(self.state.lock().used.values().copied());
        let recording = stream::iter(known).map(|(version, hash): (FileVersion, ContentHash)| async move {
            let options = ChangeOptions {
                precondition: Some(Precondition::Version(version)),
                ..hash.record(version.generation)
            };
            client.at(version.ino).update(&FsPath::root(), options).await
        });
        let mut recording = recording.buffer_unordered(AT_ONCE).boxed();
        while let Some(recorded) = recording.next().await {
            if recorded.is_err() || control.is_cancelled() {
                return;
            }
        }
    }
}
