//! Swaps two entries in one step, as `renameat2` does with `RENAME_EXCHANGE`.

use gabion_protocol::messages::master::AuditAction;
use gabion_protocol::path::FsPath;

use super::symlinks::{self, FinalSymlink};
use super::{audit, names, trash_guards};
use crate::access::paths::Need;
use crate::access::protection;
use crate::history::trail;
use crate::store::key::InodeKey;
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Swaps what is at `path` with what is at `other`, and returns the new entry at `path`. The caller has resolved `path`. The audit
/// trail records two renames.
pub(crate) fn run(tx: &mut Tx<'_>, path: &FsPath, other: &FsPath) -> Result<Outcome, ApplyError> {
    let other = &symlinks::resolve_writable(tx.rows(), other, FinalSymlink::Keep, Need::Name)?;
    if path.is_root() || other.is_root() {
        return Err(Refusal::Root.into());
    }
    let (here, there) = (names::find(tx.rows(), path)?.ino, names::find(tx.rows(), other)?.ino);
    if here == there {
        return names::answer(tx, path, here);
    }
    if path.holds(other) || other.holds(path) {
        return Err(Refusal::IntoItself.into());
    }
    // Each inode is stored in between, because moving a versioned tree changes its files, and the other entry may be one of them.
    let mut moves = Vec::new();
    for (ino, from, to) in [(here, path, other), (there, other, path)] {
        if tx.require(&InodeKey(ino))?.is_directory() {
            protection::require_to_move(tx, from, ino)?;
        }
        trash_guards::note_move(tx, from, to)?;
        let (mut inode, weight) = names::unlink(tx, from, ino)?;
        trail::rename(tx, (ino, &mut inode), (from, to))?;
        tx.put(&InodeKey(ino), &inode);
        moves.push((ino, weight, from, to));
    }
    for (ino, weight, from, to) in moves {
        if !weight.fits(to) {
            return Err(Refusal::PathsTooLong.into());
        }
        let (above, name) = to.parent_and_name().ok_or(Refusal::Root)?;
        let directory = names::find_directory(tx.rows(), &above)?;
        let inode = tx.require(&InodeKey(ino))?;
        names::link(tx, directory, name, ino, inode)?;
        audit::record(tx, AuditAction::Rename, (from, Some(to)), weight)?;
    }
    names::answer(tx, path, there)
}
