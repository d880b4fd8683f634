//! One write of state rows while it is put together: commands read through it and stage their changes in it, and all of these
//! are stored at once.
//!
//! Invariants: a write reads its own changes; the database sees none of them before [`StagedWrite::store`], and all after it.

use std::cell::RefCell;

use parking_lot::MutexGuard;

use super::StoreError;
use super::last_keys::Group;
use super::state_db::{StateDb, WriterMemory};
use gabion_state::rows::{Changes, Row, RowKey, Rows, RowsError, scan_under};

/// The rows of a database with changes that are not stored yet. Dropping it drops these changes, unless it is
/// [put off](Self::put_off).
#[derive(Debug)]
pub struct StagedWrite<'a> {
    db: &'a StateDb,
    memory: RefCell<MutexGuard<'a, WriterMemory>>,
    is_put_off: bool,
}

impl<'a> StagedWrite<'a> {
    /// Begins a write of `db`, or continues the one that was put off. Waits while another one is under way.
    pub fn begin(db: &'a StateDb) -> Self {
        let memory = RefCell::new(db.writer_memory());
        Self {
            db,
            memory,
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
        let cache = &self.memory.borrow().cache;
        !cache.is_full() && !cache.was_scanned()
    }

    /// Adds `changes` on top of those before.
    pub fn stage(&mut self, changes: Changes) {
        let cache = &mut self.memory.get_mut().cache;
        for (key, value) in changes {
            cache.stage(key, value.as_deref());
        }
    }

    /// Returns what `select` makes of the keys of the changed rows, in no particular order. It must not use these rows.
    pub fn changed<T>(&self, select: impl Fn(&[u8]) -> Option<T>) -> Vec<T> {
        let memory = self.memory.borrow();
        memory.cache.changes().filter_map(|(key, _)| select(key)).collect()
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
        let WriterMemory { cache, last_keys } = &mut **self.memory.get_mut();
        let mut changes: Vec<_> = cache.changes().collect();
        // RocksDB inserts a row quickly if it is near the one before.
        changes.sort_unstable_by_key(|(key, _)| *key);
        let puts = changes.iter().filter(|(_, value)| value.is_some());
        puts.for_each(|(key, _)| last_keys.raise(key));
        self.db.write(&changes, position)?;
        cache.mark_stored();
        Ok(())
    }

    /// Returns whether the database certainly has no row at `key`, or behind it in its group.
    fn is_behind_last(&self, key: &[u8]) -> Result<bool, RowsError> {
        let last_keys = &mut self.memory.borrow_mut().last_keys;
        last_keys.end_before(key, |group| self.db.last_key(group))
    }

    /// Returns the value that the database has under `key`.
    fn load(&self, key: &RowKey) -> Result<Option<Vec<u8>>, RowsError> {
        match self.memory.borrow().cache.stored(key) {
            Some(value) => Ok(value.map(<[u8]>::to_vec)),
            None => self.db.get(key),
        }
    }
}

impl Drop for StagedWrite<'_> {
    fn drop(&mut self) {
        if !self.is_put_off {
            self.memory.get_mut().cache.discard_staged();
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
        if let Some(value) = self.memory.borrow().cache.recent(key) {
            value.map(read);
            return Ok(());
        }
        if !self.is_behind_last(key)? {
            let value = self.load(key)?;
            self.memory.borrow_mut().cache.remember(key, value.as_deref());
            value.as_deref().map(read);
        }
        Ok(())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let is_one_group = from.first_chunk() == to.first_chunk::<{ size_of::<Group>() }>();
        let has_stored = !(is_one_group && self.is_behind_last(from)?);
        let cache = &mut self.memory.borrow_mut().cache;
        scan_under(cache.staged_between(from, to), limit, |limit| match has_stored {
            true => self.db.scan(from, to, limit),
            false => Ok(Vec::new()),
        })
    }
}

/// The rows of a write without its changes.
struct Before<'w, 'a>(&'w StagedWrite<'a>);

impl Rows for Before<'_, '_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        match self.0.is_behind_last(key)? {
            true => Ok(None),
            false => self.0.load(&RowKey::new(key)),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        self.0.db.scan(from, to, limit)
    }
}
