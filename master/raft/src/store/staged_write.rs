//! One write of state rows while it is put together: commands read through it and stage their changes in it, and all of these
//! are stored at once.
//!
//! Invariants: a write reads its own changes; the database sees none of them before [`StagedWrite::store`], and all after it.

use std::cell::RefCell;

use parking_lot::MutexGuard;

use super::StoreError;
use super::row_cache::RowCache;
use super::state_db::StateDb;
use gabion_state::rows::{Changes, Row, RowKey, Rows, RowsError, scan_under};

/// The rows of a database with changes that are not stored yet. Dropping it drops these changes, unless it is
/// [put off](Self::put_off).
#[derive(Debug)]
pub struct StagedWrite<'a> {
    db: &'a StateDb,
    cache: RefCell<MutexGuard<'a, RowCache>>,
    is_put_off: bool,
}

impl<'a> StagedWrite<'a> {
    /// Begins a write of `db`, or continues the one that was put off. Waits while another one is under way.
    pub fn begin(db: &'a StateDb) -> Self {
        let cache = RefCell::new(db.row_cache());
        Self {
            db,
            cache,
            is_put_off: false,
        }
    }

    /// Leaves the changes to the next write.
    pub(crate) fn put_off(mut self) {
        self.is_put_off = true;
    }

    /// Returns whether more changes fit into memory, and cost no more there than in a write of their own. After a scan they would:
    /// each scan steps over all staged rows in its range.
    pub(crate) fn may_be_put_off(&self) -> bool {
        let cache = self.cache.borrow();
        !cache.is_full() && !cache.was_scanned()
    }

    /// Adds `changes` on top of those before.
    pub fn stage(&mut self, changes: Changes) {
        let cache = self.cache.get_mut();
        for (key, value) in changes {
            cache.stage(key, value.as_deref());
        }
    }

    /// Returns what `select` makes of the keys of the changed rows, in no particular order. It must not use these rows.
    pub fn changed<T>(&self, select: impl Fn(&[u8]) -> Option<T>) -> Vec<T> {
        let cache = self.cache.borrow();
        cache.changes().filter_map(|(key, _)| select(key)).collect()
    }

    /// Returns the rows without the changes.
    pub fn before(&self) -> impl Rows {
        Before(self)
    }

    /// Stores the changes together with `position`, which says how far the log is applied.
    ///
    /// # Errors
    /// As [`StateDb::write`]; the changes are kept for another try.
    pub fn store(&mut self, position: &[u8]) -> Result<(), StoreError> {
        let cache = &mut **self.cache.get_mut();
        let mut changes: Vec<_> = cache.changes().collect();
        // RocksDB inserts a row quickly if it is near the one before.
        changes.sort_unstable_by_key(|(key, _)| *key);
        self.db.write(&changes, position)?;
        cache.mark_stored();
        Ok(())
    }

    /// Returns the value that the database has under `key`.
    fn load(&self, key: &RowKey) -> Result<Option<Vec<u8>>, RowsError> {
        match self.cache.borrow().stored(key) {
            Some(value) => Ok(value.map(<[u8]>::to_vec)),
            None if self.db.may_reach(key) => self.db.get(key),
            None => Ok(None),
        }
    }
}

impl Drop for StagedWrite<'_> {
    fn drop(&mut self) {
        if !self.is_put_off {
            self.cache.get_mut().discard_staged();
        }
    }
}

impl Rows for StagedWrite<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        let mut found = None;
        self.lend(&RowKey::new(key), &mut |value| found = Some(value.to_vec()))?;
        Ok(found)
    }

    fn lend(&self, key: &RowKey, read: &mut dyn FnMut(&[u8])) -> Result<(), RowsError> {
        if let Some(value) = self.cache.borrow().recent(key) {
            value.map(read);
            return Ok(());
        }
        let value = self.load(key)?;
        self.cache.borrow_mut().remember(key, value.as_deref());
        value.as_deref().map(read);
        Ok(())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let mut cache = self.cache.borrow_mut();
        scan_under(cache.staged_between(from, to), limit, |limit| {
            self.db.scan(from, to, limit)
        })
    }
}

/// The rows of a write without its changes.
struct Before<'w, 'a>(&'w StagedWrite<'a>);

impl Rows for Before<'_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.0.load(&RowKey::new(key))
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        self.0.db.scan(from, to, limit)
    }
}
