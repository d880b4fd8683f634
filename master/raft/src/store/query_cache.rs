//! The rows that clients' queries have read lately.
//!
//! Each query reads the same few rows: the cluster's level, and the directories above a name. A lookup in RocksDB takes several
//! microseconds even if the row is in memory, so these lookups would be almost half of a query's cost.
//!
//! Invariant: the cache holds rows of one [`Version`] of the database, and serves only views of exactly that version. An older view
//! reads from its snapshot, so it never sees a later write.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use parking_lot::RwLock;

use gabion_state::rows::RowKey;

/// The size at which the cache is emptied. The rows that matter are back after a few queries.
const BYTES_MAX: usize = 4 << 20;
/// The most rows of a write with which the cache is updated instead of emptied.
const UPDATED_ROWS_MAX: usize = 4096;
/// Approximate bytes that a row takes besides its key and value.
const OVERHEAD: usize = 96;

/// The value of a row; `None` if the row does not exist.
pub(super) type Value = Option<Arc<[u8]>>;

/// The state of a database between two writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Version(u64);

#[derive(Default)]
pub(super) struct QueryCache(RwLock<State>);

#[derive(Default)]
struct State {
    version: Version,
    /// Whether a write has begun and not ended. A snapshot may then be from before or after it.
    is_writing: bool,
    rows: HashMap<RowKey, Value, RandomState>,
    bytes: usize,
}

impl State {
    fn serves(&self, version: Version) -> bool {
        self.version == version && !self.is_writing
    }

    fn clear(&mut self) {
        self.rows.clear();
        self.bytes = 0;
    }

    fn clear_if_full(&mut self) {
        if self.bytes > BYTES_MAX {
            self.clear();
        }
    }
}

fn length(value: &Value) -> usize {
    value.as_deref().map_or(0, <[u8]>::len)
}

impl std::fmt::Debug for QueryCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("QueryCache").field(&self.0.read().rows.len()).finish()
    }
}

impl QueryCache {
    /// Returns the current version. Call this before taking a snapshot: if a write overlaps either step, the version has ended by the
    /// time the cache serves again.
    pub(super) fn version(&self) -> Version {
        self.0.read().version
    }

    /// Returns the row under `key` as of `version`. `load` must read it from a snapshot of that version, and runs without a lock.
    pub(super) fn get<E>(
        &self,
        version: Version,
        key: &[u8],
        load: impl FnOnce() -> Result<Value, E>,
    ) -> Result<Value, E> {
        let state = self.0.read();
        let is_served = state.serves(version);
        if is_served && let Some(value) = state.rows.get(key) {
            return Ok(value.clone());
        }
        drop(state);
        let value = load()?;
        if is_served
            && let state = &mut *self.0.write()
            && state.serves(version)
            && state.rows.insert(RowKey::new(key), value.clone()).is_none()
        {
            state.bytes += OVERHEAD + key.len() + length(&value);
            state.clear_if_full();
        }
        Ok(value)
    }

    /// Runs `write`, which stores `changes` in the database, and begins a new version. Writes must not overlap.
    pub(super) fn write<E>(
        &self,
        changes: &[(&RowKey, Option<&[u8]>)],
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        self.0.write().is_writing = true;
        let written = write();
        let state = &mut *self.0.write();
        (state.version, state.is_writing) = (Version(state.version.0 + 1), false);
        // After a failure it is unknown what is stored. After a large write, an update would keep the readers waiting.
        if written.is_err() || changes.len() > UPDATED_ROWS_MAX {
            state.clear();
        } else if !state.rows.is_empty() {
            for (key, value) in changes {
                if let Some(cached) = state.rows.get_mut(*key) {
                    let old = std::mem::replace(cached, value.map(Arc::from));
                    state.bytes = state.bytes + length(cached) - length(&old);
                }
            }
            state.clear_if_full();
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first byte of the row "key" as of `version`, where the snapshot has `stored`.
    fn read(cache: &QueryCache, version: Version, stored: u8) -> u8 {
        let load = || Ok::<_, ()>(Some([stored].into()));
        cache.get(version, b"key", load).unwrap().unwrap()[0]
    }

    fn write(cache: &QueryCache, value: u8, write: impl FnOnce() -> Result<(), ()>) {
        let _ = cache.write(&[(&RowKey::new(b"key"), Some(&[value]))], write);
    }

    /// A value that shows that a row was not taken from the cache.
    const LOADED: u8 = 99;

    #[test]
    fn a_write_updates_the_cache_and_older_views_bypass_it() {
        let cache = QueryCache::default();
        let old = cache.version();
        assert_eq!([read(&cache, old, 1), read(&cache, old, LOADED)], [1, 1]);
        write(&cache, 2, || Ok(()));
        assert_eq!(read(&cache, old, LOADED), LOADED);
        assert_eq!(read(&cache, cache.version(), LOADED), 2);
    }

    #[test]
    fn a_view_that_was_taken_during_a_write_never_uses_the_cache() {
        let cache = QueryCache::default();
        let mut during = cache.version();
        read(&cache, during, 1);
        write(&cache, 2, || {
            during = cache.version();
            assert_eq!(read(&cache, during, LOADED), LOADED);
            Ok(())
        });
        assert_eq!(read(&cache, during, LOADED), LOADED);
    }

    #[test]
    fn a_row_that_was_overtaken_while_it_was_loaded_is_not_kept() {
        let cache = QueryCache::default();
        let overtaken = || {
            write(&cache, 2, || Ok(()));
            Ok::<_, ()>(Some([1].into()))
        };
        cache.get(cache.version(), b"key", overtaken).unwrap();
        assert_eq!(read(&cache, cache.version(), LOADED), LOADED);
    }

    #[test]
    fn a_failed_write_empties_the_cache() {
        let cache = QueryCache::default();
        read(&cache, cache.version(), 1);
        write(&cache, 2, || Err(()));
        assert_eq!(read(&cache, cache.version(), LOADED), LOADED);
    }

    #[test]
    fn the_size_is_bounded_also_if_writes_enlarge_the_rows() {
        let (cache, large) = (QueryCache::default(), [0; 4096]);
        for number in 0..100_000_u32 {
            let key = RowKey::new(&number.to_be_bytes());
            cache.get(cache.version(), &key, || Ok::<_, ()>(None)).unwrap();
            if number > 50_000 {
                cache.write(&[(&key, Some(&large))], || Ok::<_, ()>(())).unwrap();
                let rows = &cache.0.read().rows;
                assert!(rows.len() <= BYTES_MAX / OVERHEAD);
                assert!(number % 1000 != 0 || rows.values().map(length).sum::<usize>() <= BYTES_MAX);
            }
        }
    }
}
