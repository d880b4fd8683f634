//! Keeps a key that may only write from destroying the snapshots, the versions and the trash that protect against it.
//!
//! These rules apply once the upgrade is finished.

use gabion_protocol::access::{Right, Rights};
use gabion_protocol::ids::Ino;
use gabion_protocol::path::FsPath;

use super::inodes;
use super::paths::Need;
use crate::history::{pins, version_index};
use crate::store::reply::Refusal;
use crate::store::tx::{ApplyError, Tx};

/// Returns the right that destroying a version needs.
pub(crate) fn right_to_destroy(tx: &Tx<'_>) -> Right {
    match tx.is_upgraded() {
        true => Right::Manage,
        false => Right::Write,
    }
}

/// Refuses the command unless the sender may endanger the versions of the versioned directory `root`.
pub(crate) fn require_for_versions(tx: &Tx<'_>, root: Ino) -> Result<(), ApplyError> {
    match tx.is_upgraded() {
        true => inodes::require(tx.rows(), root, Right::Manage),
        false => Ok(()),
    }
}

/// Returns the rights of the sender if they are too few to destroy what protects `path`, which must not contain symlinks.
fn lacking<'a>(tx: &'a Tx<'_>, path: &FsPath) -> Option<&'a Rights> {
    let rights = tx.rows().rights();
    rights.filter(|rights| tx.is_upgraded() && !rights.allows(Right::Manage, path))
}

/// Refuses the command unless the sender may destroy what protects `path`.
pub(crate) fn require(tx: &Tx<'_>, path: &FsPath) -> Result<(), Refusal> {
    lacking(tx, path).map_or(Ok(()), |rights| Err(Need::Entry(Right::Manage).denial(rights, path)))
}

/// Refuses to move the `directory` at `path` if it would take along snapshots or versions that the sender does not manage. The
/// sender could otherwise move them to a directory that it does manage, and delete them there.
pub(crate) fn require_to_move(tx: &Tx<'_>, path: &FsPath, directory: Ino) -> Result<(), ApplyError> {
    if lacking(tx, path).is_some()
        && (version_index::contains_versioned(tx.rows(), directory)? || pins::exist_below(tx.rows(), directory)?)
    {
        require(tx, path)?;
    }
    Ok(())
}
