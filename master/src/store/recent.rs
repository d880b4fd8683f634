//! Caches the rows that were read or written last, over the rows of a database.
//!
//! Applying a command reads the same few rows again and again: the session's, its stored answers, the directories above
//! a name, the upload that an earlier command created. Asking RocksDB for them was half of the cost of applying. Absent
//! rows are cached, too: most names and answers that are looked up are new.
//!
//! Invariant: a cached row equals the row in the database. This holds because there is a single writer, which updates
//! the cache with each write before anything is read again.

use std::collections::HashMap;
use std::ops::Range;

use foldhash::fast::RandomState;
use parking_lot::Mutex;

use crate::state::rows::{Changes, RowKey, RowsError};

/// Most bytes of keys and values in a generation, with [`OVERHEAD`] for each row: enough for thousands of commands.
const GENERATION_BYTES: usize = 2 << 20;
/// Approximate bytes that a row takes besides its key and value.
const OVERHEAD: usize = 96;

type Value = Option<Vec<u8>>;

/// The cached rows; `None` for a row that does not exist.
#[derive(Default)]
pub(super) struct RowCache(Mutex<Generations>);

/// The rows used since the last change of generations, and those of the generation before. Keeping a row costs no more
/// than a hash table's entry: a cache that orders its rows by use cost three times as much, a tenth of what applying
/// takes.
#[derive(Default)]
struct Generations {
    young: Generation,
    old: Generation,
}

/// Rows whose values lie in one buffer, which is used again. To free each value by itself would touch memory that has long left
/// the processor's cache.
#[derive(Default)]
struct Generation {
    rows: HashMap<RowKey, Option<Range<usize>>, RandomState>,
    values: Vec<u8>,
    bytes: usize,
}

impl Generation {
    /// Returns the row under `key` if it is cached.
    fn get(&self, key: &RowKey) -> Option<Option<&[u8]>> {
        Some(self.rows.get(key)?.clone().map(|range| &self.values[range]))
    }
}

impl Generations {
    /// Adds or replaces the row under `key`. A full young generation becomes the old one first, and the old one is
    /// dropped.
    fn insert(&mut self, key: RowKey, value: Option<&[u8]>) {
        let Self { young, old } = self;
        let bytes = OVERHEAD + key.len() + value.map_or(0, <[u8]>::len);
        if young.bytes + bytes > GENERATION_BYTES {
            std::mem::swap(young, old);
            young.rows.clear();
            young.values.clear();
            young.bytes = 0;
        }
        // An older value in the old generation is hidden, and is dropped with it.
        let begin = young.values.len();
        young.values.extend_from_slice(value.unwrap_or_default());
        young.rows.insert(key, value.map(|_| begin..young.values.len()));
        young.bytes += bytes;
    }
}

impl std::fmt::Debug for RowCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rows = self.0.lock();
        f.debug_tuple("Recent")
            .field(&(rows.young.rows.len() + rows.old.rows.len()))
            .finish()
    }
}

impl RowCache {
    /// Returns what `read` makes of the value under `key`; `None` if there is no row. Calls `load` if the row is not cached. The
    /// lock is held meanwhile, so that a value loaded before a write is never cached after it.
    pub(super) fn read<T>(
        &self,
        key: &RowKey,
        load: impl FnOnce() -> Result<Value, RowsError>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, RowsError> {
        let mut rows = self.0.lock();
        if let Some(value) = rows.young.get(key) {
            return Ok(value.map(read));
        }
        let value = match rows.old.get(key) {
            Some(value) => value.map(<[u8]>::to_vec),
            None => load()?,
        };
        rows.insert(key.clone(), value.as_deref());
        Ok(value.as_deref().map(read))
    }

    /// As [`Self::read`], and returns a copy of the value.
    pub(super) fn get(&self, key: &[u8], load: impl FnOnce() -> Result<Value, RowsError>) -> Result<Value, RowsError> {
        self.read(&RowKey::new(key), load, <[u8]>::to_vec)
    }

    /// Runs `write`, and moves the changes that it has stored from `changes` into the cache.
    pub(super) fn store<E>(
        &self,
        changes: &mut Changes,
        write: impl FnOnce(&Changes) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut rows = self.0.lock();
        write(changes)?;
        for (key, value) in std::mem::take(changes) {
            rows.insert(key, value.as_deref());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::rows::{MemoryRows, Rows};

    proptest! {
        /// Whatever is read, written and dropped in between, a row reads as it is stored.
        #[test]
        fn rows_read_as_they_are_stored(
            steps in proptest::collection::vec((0u8..40, proptest::option::of(0usize..600_000), any::<bool>()), 1..200),
        ) {
            let (recent, mut stored) = (RowCache::default(), MemoryRows::default());
            for (key, value, write) in steps {
                let key = vec![key];
                if write {
                    // The values are so long that most of them do not fit together.
                    let value = value.map(|bytes| vec![key[0]; bytes]);
                    let mut changes: Changes = [(RowKey::new(&key), value)].into();
                    recent.store(&mut changes, |changes| {
                        stored.store(changes.clone());
                        Ok::<_, ()>(())
                    }).unwrap();
                    prop_assert!(changes.is_empty());
                }
                let read = recent.get(&key, || stored.get(&key)).unwrap();
                prop_assert_eq!(read, stored.get(&key).unwrap());
            }
            let rows = recent.0.lock();
            let held = rows.young.values.len() + rows.old.values.len();
            prop_assert!(held <= 2 * GENERATION_BYTES);
        }
    }

    /// This includes a row that fills a generation by itself.
    #[test]
    fn a_large_row_replaces_a_small_one() {
        let recent = RowCache::default();
        for bytes in [1, GENERATION_BYTES + 1, 2] {
            let value = Some(vec![7; bytes]);
            let mut changes: Changes = [(RowKey::new(&[1]), value.clone())].into();
            recent.store(&mut changes, |_| Ok::<_, ()>(())).unwrap();
            let read = recent.get(&[1], || Ok(value.clone())).unwrap();
            assert_eq!(read.map(|value| value.len()), Some(bytes));
        }
    }

    #[test]
    fn what_was_not_stored_is_not_remembered() {
        let recent = RowCache::default();
        let mut changes: Changes = [(RowKey::new(&[1]), Some(vec![2]))].into();
        assert_eq!(recent.store(&mut changes, |_| Err("full")), Err("full"));
        assert_eq!(changes.len(), 1, "kept for another try");
        assert_eq!(recent.get(&[1], || Ok(None)).unwrap(), None);
        assert!(recent.get(&[3], || Err(RowsError::NotCached)).is_err());
        assert_eq!(
            recent.get(&[3], || Ok(Some(vec![4]))).unwrap(),
            Some(vec![4]),
            "a failure is no answer"
        );
    }
}
