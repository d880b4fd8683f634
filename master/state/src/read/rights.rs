//! Queries about what keys may do.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::path::FsPath;

use super::ReadError;
use crate::access::inodes;
use crate::access::paths::Need;
pub use crate::access::requests::{check_query, check_ticket};
pub use crate::features::key_changes::effects;
use crate::features::mirror_guard;
use crate::namespace::names;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::store::key::{self, InodeKey};
use crate::store::reply::VersionRefusal;
use crate::store::rows::Rows;

/// Checks that the reader of `rows` has `right` on `path`, which begins at the inode `base`. If `path` is `/`, a check for
/// `write` also fails for an old version, and in the target of a mirror.
///
/// # Errors
/// The denial; [`crate::store::reply::Refusal::FileGone`] if the key cannot see `base`; or [`ReadError::Rows`].
pub fn check_right(rows: &dyn Rows, base: Ino, path: &FsPath, right: Right) -> Result<(), ReadError> {
    if rows.rights().is_none() || path.is_root() {
        inodes::require(rows, base, right)?;
        // A mount asks this before it opens a file for writing.
        let version = key::get(rows, &InodeKey(base))?.and_then(|inode| inode.version());
        return match version {
            Some(version) if version.is_old && right == Right::Write => Err(VersionRefusal::ReadOnly.into()),
            _ if right == Right::Write => mirror_guard::require_writable(rows, base),
            _ => Ok(()),
        };
    }
    let path = names::absolute(rows, base, path)?;
    symlinks::walk_as_of(rows, &path, FinalSymlink::Follow, Need::Entry(right), None)?;
    Ok(())
}
