//! The policies of directories, for erasure coding and for storage classes. Of each kind, the nearest policy above a file applies.

pub mod walk;

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{ERASURE_POLICIES_MAX, STORAGE_POLICIES_MAX};
use gabion_protocol::path::FsPath;

use crate::store::key::{
    self, DentryKey, ErasurePolicy, ErasurePolicyKey, InodeKey, Key, StoragePolicy, StoragePolicyKey, Value,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// A kind of policy.
pub trait Policy: Copy + Value {
    /// The key of its rows.
    type Key: Key<Value = Self>;
    /// The most directories that can have one.
    const MAX: usize;

    /// Returns the key of the policy of `directory`.
    fn key(directory: Ino) -> Self::Key;

    /// Returns the directory whose policy has `key`.
    fn directory(key: &Self::Key) -> Ino;
}

impl Policy for ErasurePolicy {
    type Key = ErasurePolicyKey;
    const MAX: usize = ERASURE_POLICIES_MAX;

    fn key(directory: Ino) -> Self::Key {
        ErasurePolicyKey(directory)
    }

    fn directory(key: &Self::Key) -> Ino {
        key.0
    }
}

impl Policy for StoragePolicy {
    type Key = StoragePolicyKey;
    const MAX: usize = STORAGE_POLICIES_MAX;

    fn key(directory: Ino) -> Self::Key {
        StoragePolicyKey(directory)
    }

    fn directory(key: &Self::Key) -> Ino {
        key.0
    }
}

/// A policy, and the directory that has it.
pub type Applied<P> = (Ino, P);

/// Sets or removes the policy of `directory`.
pub(crate) fn set<P: Policy>(tx: &mut Tx<'_>, directory: Ino, policy: Option<&P>) -> Result<(), ApplyError> {
    let Some(policy) = policy else {
        tx.remove(&P::key(directory))?;
        return Ok(());
    };
    if !tx.get(&InodeKey(directory))?.is_some_and(|inode| inode.is_directory()) {
        return Err(Refusal::FileGone { file: directory }.into());
    }
    tx.put(&P::key(directory), policy);
    Ok(at_most(page::<P>(tx.rows(), None, usize::MAX)?.len(), P::MAX)?)
}

/// Returns the policy that `directory` itself has.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of<P: Policy>(rows: &dyn Rows, directory: Ino) -> Result<Option<Applied<P>>, RowsError> {
    Ok(key::get(rows, &P::key(directory))?.map(|policy| (directory, policy)))
}

/// Returns at most `limit` policies after the directory `after`, including those of directories in the trash.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page<P: Policy>(rows: &dyn Rows, after: Option<Ino>, limit: usize) -> Result<Vec<Applied<P>>, RowsError> {
    let found = key::scan_after(rows, P::Key::ALL, after.map(P::key).as_ref(), limit)?;
    Ok(found
        .into_iter()
        .map(|(key, policy)| (P::directory(&key), policy))
        .collect())
}

/// Returns the policy that applies to `path`. The path need not exist yet, but must not lead through symlinks or snapshots.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn nearest<P: Policy>(rows: &dyn Rows, path: &FsPath) -> Result<Option<Applied<P>>, RowsError> {
    let (mut at, mut found) = (Ino::ROOT, of(rows, Ino::ROOT)?);
    for name in path.names() {
        let Some(entry) = key::get(rows, &DentryKey::new(at, name))? else {
            break;
        };
        at = entry.ino;
        found = of(rows, at)?.or(found);
    }
    Ok(found)
}
