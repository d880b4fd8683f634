//! The policies of directories. The nearest policy above a file decides how it is encoded.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::ERASURE_POLICIES_MAX;
use gabion_protocol::path::FsPath;

use crate::commands::reply::Refusal;
use crate::key::{self, DentryKey, ErasurePolicy, ErasurePolicyKey, InodeKey, Key as _};
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx, at_most};

/// A policy, and the directory that has it.
pub type Applied = (Ino, ErasurePolicy);

/// Sets or removes the policy of `directory`.
pub(super) fn set(tx: &mut Tx<'_>, directory: Ino, policy: Option<&ErasurePolicy>) -> Result<(), ApplyError> {
    let Some(policy) = policy else {
        tx.remove(&ErasurePolicyKey(directory))?;
        return Ok(());
    };
    if !tx.get(&InodeKey(directory))?.is_some_and(|inode| inode.is_directory()) {
        return Err(Refusal::FileGone { file: directory }.into());
    }
    tx.put(&ErasurePolicyKey(directory), policy);
    Ok(at_most(page(tx.rows(), None, usize::MAX)?.len(), ERASURE_POLICIES_MAX)?)
}

/// Returns the policy that `directory` itself has.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of(rows: &dyn Rows, directory: Ino) -> Result<Option<Applied>, RowsError> {
    Ok(key::get(rows, &ErasurePolicyKey(directory))?.map(|policy| (directory, policy)))
}

/// Returns at most `limit` policies after the directory `after`, including those of directories in the trash.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn page(rows: &dyn Rows, after: Option<Ino>, limit: usize) -> Result<Vec<Applied>, RowsError> {
    let after = after.map(ErasurePolicyKey);
    let found = key::scan_after(rows, ErasurePolicyKey::ALL, after.as_ref(), limit)?;
    Ok(found.into_iter().map(|(key, policy)| (key.0, policy)).collect())
}

/// Returns the policy that applies to `path`, which must not contain symlinks. No policy applies inside a snapshot.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn nearest(rows: &dyn Rows, path: &FsPath) -> Result<Option<Applied>, RowsError> {
    let (mut at, mut found) = (Ino::ROOT, of(rows, Ino::ROOT)?);
    for name in path.names() {
        let Some(entry) = key::get(rows, &DentryKey::new(at, name))? else {
            return Ok(None);
        };
        at = entry.ino;
        found = of(rows, at)?.or(found);
    }
    Ok(found)
}
