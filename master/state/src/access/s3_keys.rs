//! Which S3 keys are valid at a gateway's root, and who may read and change them.
//!
//! The keys are rows beside the namespace, so no copy, snapshot or restore has them. They belong to a directory, and a path remembers
//! the last directory that has had keys there. It also remembers their names, so that an import does not bring back a key that has ended.
//!
//! Invariant: once a path has had keys, no change of the namespace makes other ones valid there.

use std::collections::BTreeSet;

use gabion_protocol::access::Right;
use gabion_protocol::access::s3::KEYS_DIRECTORY;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::StoredS3Key;
use gabion_protocol::path::FsPath;

use super::need::Need;
use crate::migrate::s3_keys::KeyFiles;
use crate::store::key::{self, Key as _, KeyOnly, S3KeyKey, S3KeyNameKey, S3PathKey, S3RootKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// The name of the directory that a gateway serves by default.
pub(crate) const DEFAULT_ROOT: &str = "s3";

/// Refuses the request unless the reader of `rows` may read and change the S3 keys of the gateway at `root`.
///
/// An S3 key can delete versions, so that needs `manage`. The right is checked on a path below the root, which need not exist. A
/// gateway can thus get it without a grant for every bucket.
pub(crate) fn require(rows: &dyn Rows, root: &FsPath) -> Result<(), Refusal> {
    let path = root.join(KEYS_DIRECTORY).map_err(|_| Refusal::PathsTooLong)?;
    require_manage(rows, &path)
}

/// Refuses the request unless the reader of `rows` may manage `path`.
pub(crate) fn require_manage(rows: &dyn Rows, path: &FsPath) -> Result<(), Refusal> {
    match rows.rights() {
        Some(rights) if !rights.allows(Right::Manage, path) => Err(Need::Entry(Right::Manage).denial(rights, path)),
        _ => Ok(()),
    }
}

/// The keys of this site for a directory at its present path.
#[derive(Debug)]
pub(crate) enum OwnKeys {
    /// There are none, and the path has never had any.
    New,
    /// There are none, because the keys of the path belong to another directory.
    Replaced,
    /// The previous release has left them in files.
    Files(KeyFiles),
    /// They are the rows of `directory`, which has got them at `path`.
    Rows { directory: Ino, path: FsPath },
}

impl OwnKeys {
    /// Returns the keys of `directory`, which is at `path`.
    pub(crate) fn of(rows: &dyn Rows, path: &FsPath, directory: Ino) -> Result<Self, RowsError> {
        if key::get(rows, &S3PathKey(path.to_string()))?.is_some_and(|last| last.directory != directory) {
            return Ok(Self::Replaced);
        }
        Self::at_any_path(rows, directory)
    }

    /// Returns the keys that `directory` has, even if they are not valid at its present path.
    pub(crate) fn at_any_path(rows: &dyn Rows, directory: Ino) -> Result<Self, RowsError> {
        Ok(match key::get(rows, &S3RootKey(directory))? {
            Some(key::S3Root { path }) => Self::Rows { directory, path },
            None => KeyFiles::of(rows, directory)?.map_or(Self::New, Self::Files),
        })
    }

    /// Returns the key `name`.
    pub(crate) fn find(&self, rows: &dyn Rows, name: &str) -> Result<Option<StoredS3Key>, RowsError> {
        match self {
            Self::New | Self::Replaced => Ok(None),
            Self::Files(files) => files.find(rows, name),
            Self::Rows { directory, .. } => key::get(rows, &row(*directory, name)),
        }
    }

    /// Returns the first `limit` keys whose names come `after` one.
    pub(crate) fn list(
        &self,
        rows: &dyn Rows,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, StoredS3Key)>, RowsError> {
        match self {
            Self::New | Self::Replaced => Ok(Vec::new()),
            Self::Files(files) => files.list(rows, after, limit),
            Self::Rows { directory, .. } => {
                let (prefix, first) = (S3KeyKey::prefix(*directory), row(*directory, after));
                let found = key::scan_after(rows, &prefix, Some(&first), limit)?;
                Ok(found.into_iter().map(|(row, key)| (row.name, key)).collect())
            }
        }
    }
}

/// Returns the row of the key `name` of the gateway's `root`.
pub(crate) fn row(root: Ino, name: &str) -> S3KeyKey {
    let name = name.to_owned();
    S3KeyKey { root, name }
}

fn name_row(root: &FsPath, name: &str) -> S3KeyNameKey {
    S3KeyNameKey(format!("{}\0{name}", root.as_str()))
}

/// Records permanently that the gateway at `root` has had a key `name`.
pub(crate) fn remember(tx: &mut Tx<'_>, root: &FsPath, name: &str) -> Result<(), RowsError> {
    let row = name_row(root, name);
    if tx.get(&row)?.is_none() {
        tx.put(&row, &KeyOnly);
    }
    Ok(())
}

/// Returns the first `limit` names `after` one that the keys of the gateway at `root` have ever had.
pub(crate) fn remembered(rows: &dyn Rows, root: &FsPath, after: &str, limit: usize) -> Result<Vec<String>, RowsError> {
    let prefix = name_row(root, "");
    let found = key::scan_after(rows, &prefix.encode(), Some(&name_row(root, after)), limit)?;
    Ok(Vec::from_iter(
        found.into_iter().map(|(mut row, _)| row.0.split_off(prefix.0.len())),
    ))
}

/// Returns the names that keys have ever had at all roots whose keys the reader of `rows` may manage.
pub(crate) fn remembered_anywhere(rows: &dyn Rows) -> Result<BTreeSet<String>, RowsError> {
    let mut names = BTreeSet::new();
    for (row, _) in key::scan_prefix::<S3KeyNameKey>(rows, S3KeyNameKey::ALL, usize::MAX)? {
        if let Some((root, name)) = row.0.split_once('\0')
            && FsPath::parse(root).is_ok_and(|root| require(rows, &root).is_ok())
        {
            names.insert(name.to_owned());
        }
    }
    Ok(names)
}

/// Deletes the keys of `directory`, if it has any.
pub(crate) fn forget(tx: &mut Tx<'_>, directory: Ino) -> Result<(), RowsError> {
    if tx.remove(&S3RootKey(directory))? {
        for (row, _) in key::scan_prefix::<S3KeyKey>(tx.rows(), &S3KeyKey::prefix(directory), usize::MAX)? {
            tx.delete(&row);
        }
    }
    Ok(())
}
