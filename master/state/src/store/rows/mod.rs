//! The state machine's view of its rows: an ordered byte map, and a batch of changes over it.
//!
//! This is the one boundary between deciding and storing. The state machine reads and writes through [`Batch`]. Its
//! driver (RocksDB in a master, a `BTreeMap` in tests and models) supplies [`Rows`] and stores the changes atomically,
//! together with the applied log id.
//!
//! Invariants: a batch reads its own writes; rows are in byte order of their keys; an error of the store below never
//! becomes the outcome of a command, because two masters could then differ: the caller must stop the process.

pub(crate) mod row_key;

use std::collections::BTreeMap;
use std::ops::Bound;

use gabion_protocol::access::Rights;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::Ino;

pub use row_key::RowKey;

/// What an operator should do about a master whose directory cannot be used any more.
pub const REPLACE_MASTER_HELP: &str = "replace this master with a new one that has an empty directory and a new id (see `gabion admin raft add --help`), or restore a \
     backup if it is the only one";

/// A failure of the store below the state machine. It is final: the process that meets it must stop.
#[derive(Debug, thiserror::Error)]
pub enum RowsError {
    /// The store could not be read.
    #[error("cannot read a metadata row: {0}")]
    Read(String),
    /// A row does not decode: the directory is damaged, or a newer release has written it.
    #[error("metadata row {key} cannot be decoded: {why}")]
    Corrupt {
        /// The row's key in hexadecimal.
        key: String,
        /// What is wrong with the row.
        why: String,
    },
    /// The row is not in memory, and the caller does not want to wait for the disk.
    #[error("the row is not in memory")]
    NotCached,
    /// A newer release has written the rows.
    #[error(
        "the cluster is at feature level {level}, but this release supports only level {known}: install the newer release"
    )]
    Newer {
        /// The cluster's feature level.
        level: u32,
        /// The highest feature level that this program knows.
        known: u32,
    },
    /// An entry of the log is not a command of this release. Its checksum is correct, so another release has written it.
    #[error("log entry {index} is not a command that this release knows: {why}")]
    Undecodable {
        /// The entry's position in the log.
        index: u64,
        /// What is wrong with the entry.
        why: String,
    },
}

/// An error of this master's store is logged and sent to the client, because another master may be able to answer.
impl From<RowsError> for WireError {
    fn from(error: RowsError) -> Self {
        if !matches!(error, RowsError::NotCached) {
            tracing::error!(%error, "cannot read the metadata");
        }
        let message = format!("this master cannot read its metadata: {error}");
        Self::new(ErrorCode::DiskFailed, message).help(REPLACE_MASTER_HELP)
    }
}

/// One row: key and value bytes.
pub type Row = (Vec<u8>, Vec<u8>);

/// An ordered byte map that can be read.
pub trait Rows {
    /// Returns the value under `key`, or `None` if there is no row.
    ///
    /// # Errors
    /// [`RowsError::Read`] if the store fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError>;

    /// Calls `read` with the value under `key` if there is a row, without a copy if the value is in memory. `read` must not
    /// use these rows.
    ///
    /// # Errors
    /// [`RowsError::Read`] if the store fails.
    fn lend(&self, key: &RowKey, read: &mut dyn FnMut(&[u8])) -> Result<(), RowsError> {
        self.get(key)?.as_deref().map(read);
        Ok(())
    }

    /// Returns at most `limit` rows with `from <= key < to`, in the order of their keys.
    ///
    /// # Errors
    /// [`RowsError::Read`] if the store fails.
    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError>;

    /// Returns the rights of the confined key for which these rows are being read; `None` if the reader may do everything.
    ///
    /// The rights travel with the rows so that no function that resolves a path or an inode can be called without them. See
    /// [`crate::access`].
    fn rights(&self) -> Option<&Rights> {
        None
    }

    /// Returns whether the command for which these rows are being read may follow symlinks.
    fn symlinks(&self) -> Symlinks {
        Symlinks::Follow
    }

    /// Calls `read`. If these rows record what a command reads, they forget what `read` has read.
    fn unobserved(&self, read: &mut dyn FnMut()) {
        read();
    }

    /// Returns a number that changes whenever the entries of the live `directory` do. Masters differ in it, so only queries get one.
    fn entries_stamp(&self, directory: Ino) -> Option<u64> {
        let _ = directory;
        None
    }
}

/// What a command does where a path passes through a symlink.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symlinks {
    /// It follows the symlink.
    Follow,
    /// It is refused.
    Refuse,
}

/// Rows that are read for a command, with the limits on where its paths may lead.
pub struct Confined<'a> {
    /// The rows.
    pub rows: &'a dyn Rows,
    /// The rights of the sender's key, if it is confined.
    pub rights: Option<&'a Rights>,
    /// Whether symlinks are followed.
    pub symlinks: Symlinks,
}

impl std::fmt::Debug for Confined<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Confined")
            .field(&self.rights)
            .field(&self.symlinks)
            .finish()
    }
}

impl Rows for Confined<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        self.rows.get(key)
    }

    fn lend(&self, key: &RowKey, read: &mut dyn FnMut(&[u8])) -> Result<(), RowsError> {
        self.rows.lend(key, read)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        self.rows.scan(from, to, limit)
    }

    fn rights(&self) -> Option<&Rights> {
        self.rights
    }

    fn symlinks(&self) -> Symlinks {
        self.symlinks
    }
}

/// Rows in memory, for models and tests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryRows(pub BTreeMap<Vec<u8>, Vec<u8>>);

impl Rows for MemoryRows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        if from >= to {
            return Ok(Vec::new());
        }
        let range = (Bound::Included(from), Bound::Excluded(to));
        Ok(self
            .0
            .range::<[u8], _>(range)
            .take(limit)
            .map(|(k, v)| (k.clone(), v.clone()))
            .collect())
    }
}

impl MemoryRows {
    /// Applies the changes of a batch.
    pub fn store(&mut self, changes: Changes) {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key.to_vec(), value),
                None => self.0.remove(&*key),
            };
        }
    }
}

/// The changes of a batch, by key. `None` removes the row.
pub type Changes = BTreeMap<RowKey, Option<Vec<u8>>>;

/// Returns the changes of the rows whose keys begin with the byte `kind`.
pub fn changes_of_kind(changes: &Changes, kind: u8) -> impl Iterator<Item = (&RowKey, &Option<Vec<u8>>)> {
    let from_first = changes.range(RowKey::new(&[kind])..);
    from_first.take_while(move |(key, _)| key[0] == kind)
}

/// Rows with changes over them, which reads see.
pub struct Batch<'a> {
    base: &'a dyn Rows,
    changes: Changes,
    /// The [`kind_bit`]s of the changed rows. Most lookups are for other kinds, and need not search the changes.
    kinds: u64,
}

/// Returns a bit for the first byte of `key`.
fn kind_bit(key: &[u8]) -> u64 {
    1 << key.first().map_or(0, |kind| kind % 64)
}

impl std::fmt::Debug for Batch<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batch")
            .field("changes", &self.changes.len())
            .finish_non_exhaustive()
    }
}

impl<'a> Batch<'a> {
    /// Returns a batch without changes over `base`.
    pub fn new(base: &'a dyn Rows) -> Self {
        Self {
            base,
            changes: Changes::new(),
            kinds: 0,
        }
    }

    /// Stores `value` under `key`.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.set(RowKey::new(&key), Some(value));
    }

    /// Removes the row under `key`, if there is one.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.set(RowKey::new(&key), None);
    }

    /// Stores `value` under `key`, or removes the row if that is `None`.
    pub fn set(&mut self, key: RowKey, value: Option<Vec<u8>>) {
        self.kinds |= kind_bit(&key);
        self.changes.insert(key, value);
    }

    /// Applies the changes of another batch on top of this one's.
    pub fn absorb(&mut self, changes: Changes) {
        self.kinds |= changes.keys().fold(0, |kinds, key| kinds | kind_bit(key));
        if self.changes.is_empty() {
            self.changes = changes;
        } else {
            self.changes.extend(changes);
        }
    }

    /// Returns the rows below, without the changes.
    pub fn base(&self) -> &'a dyn Rows {
        self.base
    }

    /// Returns the changes so far.
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Ends the batch and returns its changes.
    #[must_use]
    pub fn into_changes(self) -> Changes {
        self.changes
    }
}

impl Rows for Batch<'_> {
    fn rights(&self) -> Option<&Rights> {
        self.base.rights()
    }

    fn symlinks(&self) -> Symlinks {
        self.base.symlinks()
    }

    fn unobserved(&self, read: &mut dyn FnMut()) {
        self.base.unobserved(read);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        match self.changes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.base.get(key),
        }
    }

    fn lend(&self, key: &RowKey, read: &mut dyn FnMut(&[u8])) -> Result<(), RowsError> {
        let may_be_changed = self.kinds & kind_bit(key) != 0;
        let Some(value) = may_be_changed.then(|| self.changes.get(key)).flatten() else {
            return self.base.lend(key, read);
        };
        value.as_deref().map(read);
        Ok(())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<Row>, RowsError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let range = (Bound::Included(from), Bound::Excluded(to));
        let changes = self.changes.range::<[u8], _>(range);
        let changes = changes.map(|(key, value)| (&key[..], value.as_deref()));
        scan_under(changes, limit, |limit| self.base.scan(from, to, limit))
    }
}

/// Returns the first `limit` rows of a range as they are after `changes`, which are those of that range in the order of their keys.
/// `scan_base` returns at most the given number of the rows that were there before.
///
/// # Errors
/// The error of `scan_base`.
pub fn scan_under<'a>(
    changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    limit: usize,
    scan_base: impl FnOnce(usize) -> Result<Vec<Row>, RowsError>,
) -> Result<Vec<Row>, RowsError> {
    let mut over = changes.clone().peekable();
    if over.peek().is_none() {
        return scan_base(limit);
    }
    // Removed rows may hide as many base rows, so that many more are read to still fill the limit.
    let hidden = changes.filter(|(_, value)| value.is_none()).count();
    let mut below = scan_base(limit.saturating_add(hidden))?.into_iter().peekable();
    let mut rows = Vec::new();
    while rows.len() < limit {
        if let Some(row) = below.next_if(|(key, _)| over.peek().is_none_or(|(changed, _)| key[..] < **changed)) {
            rows.push(row);
            continue;
        }
        let Some((key, value)) = over.next() else { break };
        below.next_if(|(replaced, _)| replaced == key);
        rows.extend(value.map(|value| (key.to_vec(), value.to_vec())));
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// A batch over rows reads as the rows would after the batch is stored.
        #[test]
        fn batch_reads_like_stored(
            base in proptest::collection::btree_map(0u8..20, any::<u8>(), 0..15),
            changes in proptest::collection::btree_map(0u8..20, proptest::option::of(any::<u8>()), 0..15),
            from in 0u8..20, to in 0u8..22, limit in 0usize..12,
        ) {
            let rows = MemoryRows(base.into_iter().map(|(k, v)| (vec![k], vec![v])).collect());
            let mut batch = Batch::new(&rows);
            for (key, value) in changes {
                match value {
                    Some(value) => batch.put(vec![key], vec![value]),
                    None => batch.delete(vec![key]),
                }
            }
            let scanned = batch.scan(&[from], &[to], limit).unwrap();
            let gets: Vec<_> = (0..20).map(|k| batch.get(&[k]).unwrap()).collect();
            for (key, got) in (0..).zip(&gets) {
                let mut lent = None;
                batch.lend(&RowKey::new(&[key]), &mut |value| lent = Some(value.to_vec())).unwrap();
                prop_assert_eq!(&lent, got);
            }
            let mut stored = rows.clone();
            stored.store(batch.into_changes());
            prop_assert_eq!(scanned, stored.scan(&[from], &[to], limit).unwrap());
            for k in 0..20u8 {
                prop_assert_eq!(&gets[usize::from(k)], &stored.get(&[k]).unwrap());
            }
        }
    }
}
