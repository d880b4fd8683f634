//! A cache of chunks on a local disk, which the processes of one user share. `docs/use/disk-cache.md` describes it.
//!
//! | module | task |
//! |---|---|
//! | `entry` | the name and the format of a chunk's file |
//! | `admission` | decides whether a chunk may displace another |
//! | `directory` | opens the cache's private directory, and lists its files |
//! | `store` | adds and evicts entries, and counts their space |
//! | `threads` | the threads that wait for the disk |
//!
//! Sealed chunks never change, so no entry becomes outdated. Every hit is verified, and any failure counts as a miss.

mod admission;
mod directory;
mod entry;
mod store;
#[cfg(test)]
mod tests;
mod threads;

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{DiskCacheConfig, Error};
use admission::Urgency;
use directory::Directory;
pub(crate) use entry::{CachedBlocks, Key};
use store::Store;
use threads::Threads;

/// How long a read waits for the cache before it asks a chunkserver.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a command for the cache itself waits for the disk, or for another process that holds the lock.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Enough concurrent reads to keep an SSD busy.
const READERS: usize = 8;
/// The most bytes that wait to be stored. Further ones are not cached.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// The most chunks for which a process remembers that their entry was wrong.
const DISTRUSTED_MAX: usize = 1024;

/// The cache on a local disk that [`Config::disk_cache`](crate::Config::disk_cache) describes.
#[derive(Debug)]
pub struct DiskCache {
    config: DiskCacheConfig,
    store: Arc<Mutex<Store>>,
    readers: Threads,
    /// A single thread makes all changes, so they happen in order.
    writer: Threads,
    waiting_bytes: Arc<Semaphore>,
    distrusted: Mutex<HashSet<Key>>,
}

impl DiskCache {
    /// Creates the cache without touching the disk.
    pub(crate) fn new(config: DiskCacheConfig) -> Self {
        Self {
            store: Arc::new(Mutex::new(Store::new(config.clone()))),
            config,
            readers: Threads::new(READERS),
            writer: Threads::new(1),
            waiting_bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
            distrusted: Mutex::default(),
        }
    }

    /// Returns the cache's directory and size.
    #[must_use]
    pub fn config(&self) -> &DiskCacheConfig {
        &self.config
    }

    /// Returns how many bytes the cache takes on its disk.
    ///
    /// # Errors
    /// If the directory cannot be used. The code depends on the error of the system.
    pub async fn used_bytes(&self) -> Result<u64, Error> {
        self.change("read", COMMAND_TIMEOUT, |store| store.probe()).await?;
        self.change("read", Duration::MAX, |store| store.recount(SystemTime::now()))
            .await
    }

    /// Creates the cache's directory if necessary. It waits for at most a second.
    ///
    /// # Errors
    /// As [`Self::used_bytes`].
    pub async fn check(&self) -> Result<(), Error> {
        let parent = self.config.directory.clone();
        let created = self
            .readers
            .run(READ_TIMEOUT, move || Directory::create(&parent).map(drop));
        created.await.map_err(|error| self.failure("use", &error))
    }

    /// Removes all entries. Programs may keep using the cache meanwhile.
    ///
    /// # Errors
    /// As [`Self::used_bytes`].
    pub async fn clear(&self) -> Result<(), Error> {
        self.change("clear", COMMAND_TIMEOUT, |store| store.probe()).await?;
        self.change("clear", Duration::MAX, |store| store.clear(SystemTime::now()))
            .await
    }

    /// Waits for at most a second until what has been read is stored. Call it before a short program ends.
    pub async fn flush(&self) {
        let _ = self.writer.run(READ_TIMEOUT, || Ok(())).await;
    }

    /// Returns the whole blocks in `range` of a chunk, if all of them are present and intact.
    pub(crate) async fn read(&self, key: &Key, range: Range<u64>) -> Option<CachedBlocks> {
        if self.distrusted.lock().contains(key) {
            return None;
        }
        let (parent, key) = (self.config.directory.clone(), key.clone());
        let read = move || entry::read(&Directory::open(&parent)?.open_entry(&key)?, &key, range);
        self.readers.run(READ_TIMEOUT, read).await.ok()
    }

    /// Returns how many of the bytes in `range` of a chunk are present. It does not verify them.
    pub(crate) async fn present_bytes(&self, key: Key, range: Range<u64>) -> Result<u64, Error> {
        let parent = self.config.directory.clone();
        let count = move || match Directory::open(&parent).and_then(|directory| directory.open_entry(&key)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            file => entry::present_bytes(&file?, range),
        };
        let counted = self.readers.run(COMMAND_TIMEOUT, count).await;
        counted.map_err(|error| self.failure("read", &error))
    }

    /// Stores blocks that a program has read, unless the cache is busy or has better uses for its space. It never waits.
    pub(crate) fn offer(&self, key: Key, start: u64, bytes: &Bytes, crcs: &[u32]) {
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        if !self.distrusted.lock().contains(&key)
            && let Ok(place) = Arc::clone(&self.waiting_bytes).try_acquire_many_owned(length)
        {
            let (store, blocks) = (Arc::clone(&self.store), CachedBlocks::new(start, bytes, crcs));
            self.writer.try_start(move || {
                store.lock().offer(&key, &blocks, SystemTime::now());
                drop(place);
            });
        }
    }

    /// Stores blocks even if they displace others, and waits for at most `timeout` until that is done.
    pub(crate) async fn insert(&self, key: Key, blocks: CachedBlocks, timeout: Duration) -> Result<(), Error> {
        let add = move |store: &mut Store| store.add(&key, &blocks, Urgency::Requested, SystemTime::now());
        self.change("fill", timeout, add).await
    }

    /// Removes a chunk whose blocks match their CRCs but are wrong. This process does not cache it again.
    pub(crate) async fn discard(&self, key: Key) {
        {
            let mut distrusted = self.distrusted.lock();
            if distrusted.len() >= DISTRUSTED_MAX {
                distrusted.clear();
            }
            distrusted.insert(key.clone());
        }
        let store = Arc::clone(&self.store);
        self.writer.try_start(move || {
            if let Err(error) = store.lock().remove(&key, SystemTime::now()) {
                tracing::warn!(%error, "failed to remove a wrong chunk from the disk cache");
            }
        });
        self.flush().await;
    }

    async fn change<T: Send + 'static>(
        &self,
        verb: &str,
        timeout: Duration,
        work: impl FnOnce(&mut Store) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let store = Arc::clone(&self.store);
        let done = self.writer.run(timeout, move || work(&mut store.lock())).await;
        done.map_err(|error| self.failure(verb, &error))
    }

    fn failure(&self, verb: &str, error: &io::Error) -> Error {
        let directory = self.config.directory.display();
        Error::local(format!("cannot {verb} the disk cache in {directory}"), error)
    }
}
