//! Hard links: further names for a file or symlink.
//!
//! All names are stored in the inode, so a snapshot keeps them with that row, and a file with one name costs nothing. Removing a
//! directory remains one small log entry: the names below it stay in their inodes, and count as links, until they are reclaimed.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::limits::HARD_LINKS_MAX;
use gabion_protocol::path::FsPath;

use super::{names, targets, unlinked};
use crate::access::inodes;
use crate::store::key::InodeKey;
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Gives `file` the further name `path`.
pub(crate) fn create(tx: &mut Tx<'_>, file: Ino, path: &FsPath, wall_ms: i64) -> Result<Outcome, ApplyError> {
    // The new name lets the key write the file, so reading it is not enough.
    inodes::require(tx.rows(), file, Right::Write)?;
    let inode = tx.get(&InodeKey(file))?.ok_or(Refusal::FileGone { file })?;
    if !names::hangs_under_root(tx.rows(), &inode)? && !unlinked::take_unnamed(tx, file)? {
        return Err(Refusal::FileGone { file }.into());
    }
    if inode.is_directory() {
        return Err(Refusal::IsDirectory { path: path.clone() }.into());
    }
    let (directory, path) = targets::prepare_target(tx, targets::Place::of(path, false, false), wall_ms)?;
    if inode.names().count() >= HARD_LINKS_MAX {
        return Err(Refusal::TooManyNames.into());
    }
    names::link(tx, directory, path.name().unwrap_or_default(), file, inode)?;
    names::answer(tx, &path, file)
}
