//! Queries about what keys may do.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::keys::Identity;
use gabion_protocol::messages::master::{KeyChange, Query};
use gabion_protocol::path::FsPath;

use super::ReadError;
use crate::access::changes::{self, KeyEffect};
use crate::access::paths::Need;
use crate::access::{inodes, requests};
use crate::namespace::names;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::rows::Rows;

/// Refuses a query that the reader of `rows` may not send, as far as that is known before its path is resolved.
///
/// # Errors
/// The denial, or [`ReadError::Rows`].
pub fn check_query(rows: &dyn Rows, query: &Query) -> Result<(), ReadError> {
    Ok(requests::check_query(rows, query)?)
}

/// Refuses a ticket for a chunkserver to a key that may read nothing.
///
/// # Errors
/// The denial, or [`ReadError::Rows`].
pub fn check_ticket(rows: &dyn Rows) -> Result<(), ReadError> {
    Ok(requests::check_ticket(rows)?)
}

/// Checks that the reader of `rows` has `right` on `path`, which begins at the inode `base`.
///
/// # Errors
/// The denial; [`crate::Refusal::FileGone`] if the key cannot see `base`; or [`ReadError::Rows`].
pub fn check_right(rows: &dyn Rows, base: Ino, path: &FsPath, right: Right) -> Result<(), ReadError> {
    if rows.rights().is_none() || path.is_root() {
        return Ok(inodes::require(rows, base, right)?);
    }
    let path = names::absolute(rows, base, path)?;
    symlinks::walk_as_of(rows, &path, FinalSymlink::Follow, Need::Entry(right), None)?;
    Ok(())
}

/// Returns what `change` by the operator `by` would do to each key that it names.
///
/// # Errors
/// The reason why the change would be refused, or [`ReadError::Rows`].
pub fn effects(rows: &dyn Rows, by: &Identity, change: &KeyChange) -> Result<Vec<KeyEffect>, ReadError> {
    Ok(changes::effects(rows, by, change)?)
}
