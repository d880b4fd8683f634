//! Looks up paths that may not exist.

use super::details::Keep;
use super::listing::Node;
use crate::{Client, Entry, Error, ErrorCode, FsPath, Ino, Metadata};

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

/// Returns the entry that `path` leads to, with the attributes that `keep` needs, and a path of it that does not end in a symlink.
pub(crate) async fn follow(client: &Client, path: &FsPath, keep: Keep) -> Result<(FsPath, Metadata), Error> {
    let names = client.at(Ino::ROOT);
    let found = names.stat(path, keep.filter()).await?;
    if found.entry.target().is_none() {
        return Ok((path.clone(), found));
    }
    let (path, _) = client.resolve(path).await?;
    let found = names.stat(&path, keep.filter()).await?;
    Ok((path, found))
}

/// Returns the present state of `entry`, to which `path` has led. Returns `None` if it has changed, or is hidden from this key.
pub(crate) async fn unchanged(client: &Client, path: &FsPath, entry: &Entry) -> Result<Option<Node>, Error> {
    let content = |entry: &Entry| (entry.ino, entry.length, entry.crc, entry.modified_ms);
    match follow(client, path, Keep::Content).await {
        Ok((_, found)) => Ok((content(&found.entry) == content(entry)).then(|| Node::of_remote(found, Keep::Content))),
        Err(error) if is_absent(&error) || error.is_permission_denied() => Ok(None),
        Err(error) => Err(error),
    }
}
