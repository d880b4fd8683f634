//! The empty directories that mounts removed at feature level 5. They did not go to the trash, so only their permissions are known.

use gabion_protocol::messages::master::DirectoryRemoval;
use gabion_protocol::path::FsPath;

use crate::access::past;
use crate::namespace::removed_directories;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{self, Inode, Key as _, RemovedDirectoryKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// The age in milliseconds below which an empty directory is remembered only if it is the first at its path.
const YOUNG_MS: i64 = 60_000;
/// The most paths in one page of [`list`], and about the most bytes that they have.
const PAGE_ENTRIES: usize = 100;
const PAGE_BYTES: usize = 32 << 10;

/// Returns whether the directory `inode`, which has lost the name `path`, is remembered even if the trash has no files from it.
pub(crate) fn is_remembered(tx: &Tx<'_>, path: &FsPath, inode: &Inode) -> Result<bool, RowsError> {
    // A program that uses a directory as a lock must not leave a row for each use.
    let is_young = tx.client_clocks().wall_ms.saturating_sub(inode.modified_ms) < YOUNG_MS;
    Ok(!tx.is_upgraded()
        && tx.command.edit.time.is_some()
        && !(is_young && key::any(tx.rows(), &RemovedDirectoryKey::prefix(path.clone()))?))
}

/// Returns a page of the paths below `directory` from which directories were removed, and whether more may follow.
///
/// # Errors
/// A refusal if the key may not read `directory`, which need not exist.
pub fn list(
    rows: &dyn Rows,
    directory: &FsPath,
    at_ms: i64,
    after: Option<&FsPath>,
) -> Result<(Vec<DirectoryRemoval>, bool), ApplyError> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    // If the path has a symlink, the rights were checked for another one.
    if symlinks::walk(rows, directory, FinalSymlink::Keep)?.path != *directory {
        return Ok((entries, false));
    }
    let below = [
        RemovedDirectoryKey::ALL,
        directory.as_str().trim_end_matches('/').as_bytes(),
        b"/",
    ]
    .concat();
    let behind = |path: &FsPath| key::prefix_end(&RemovedDirectoryKey::prefix(path.clone()));
    let (mut from, to) = (
        after.map(behind).unwrap_or_default().max(below.clone()),
        key::prefix_end(&below),
    );
    while entries.len() < PAGE_ENTRIES
        && bytes < PAGE_BYTES
        && from < to
        && let Some((row, newest)) = key::scan::<RemovedDirectoryKey>(rows, &from, &to, 1)?.pop()
    {
        let first = removed_directories::first_since(rows, &row.path, at_ms)?;
        let (revision, removed) = first.unwrap_or((row.removed.0, newest));
        from = behind(&row.path);
        if past::is_foreign(rows, &row.path, revision.0)? {
            continue;
        }
        bytes += row.path.as_str().len();
        entries.push(DirectoryRemoval {
            path: row.path,
            created_ms: removed.created_ms,
            removed_ms: removed.removed_ms,
        });
    }
    let more = entries.len() == PAGE_ENTRIES || bytes >= PAGE_BYTES;
    Ok((entries, more))
}
