//! Looks up paths that may not exist.

use crate::{Client, Entry, Error, ErrorCode, FsPath};

/// Returns the entry that `path` leads to after following all symlinks, or `None` if there is nothing.
pub async fn find(client: &Client, path: &FsPath) -> Result<Option<Entry>, Error> {
    match client.resolve(path).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(Some(found?.1)),
    }
}

/// Returns the entry at `path`, which may be a symlink. Returns `None` if there is nothing, or if a parent is a file.
pub async fn find_or_nothing(client: &Client, path: &FsPath) -> Result<Option<Entry>, Error> {
    match client.stat(path).await {
        Err(error) if is_absent(&error) => Ok(None),
        found => found.map(Some),
    }
}

/// Whether `error` means that a path does not exist, or that one of its parents is a file.
#[must_use]
pub fn is_absent(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::NotFound | ErrorCode::NotDirectory)
}
