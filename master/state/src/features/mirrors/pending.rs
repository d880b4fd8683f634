//! The work that a step leaves to the later commands of its round.
//!
//! A directory gets its new place and permissions before its entries change, and a file before its content does. The old entries and
//! bytes were not meant for the new readers, so such an inode stays closed until the round has passed it.
//!
//! A file with several names changes at the first of them. The round may yet remove or hide another one, so such a file stays closed
//! until the round ends.

use gabion_protocol::ids::Ino;
use gabion_protocol::permissions::{ACCESS_ACL, WINDOWS_ACL};

use super::entries::Tree;
use super::kept;
use super::retained::Start;
use crate::cluster::settings;
use crate::files::replicas;
use crate::history;
use crate::namespace::entries;
use crate::store::key::{Attributes, AttributesKey, Body, ClosedInode, InodeKey, PendingWork};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// The number of closed inodes from which on the mirror's directory is closed instead of further hard links **[format]**.
const CLOSED_MAX: usize = 256;

/// An entry that a step has just changed.
#[derive(Clone, Copy)]
pub(super) struct Entered {
    pub(super) ino: Ino,
    /// The number of names in its path from the mirror's directory.
    pub(super) depth: usize,
    pub(super) has_new_name: bool,
    /// Whether the round will change its bytes.
    pub(super) has_content: bool,
}

/// Closes `entry` if it may have gained readers while it still has old entries or bytes, or if it has changed and has other names.
pub(super) fn close(tx: &mut Tx<'_>, work: &mut PendingWork, tree: &Tree, entry: Entered) -> Result<(), RowsError> {
    let (ino, at) = (entry.ino, Some(tree.start.revision));
    let inode = tx.require(&InodeKey(ino))?;
    let is_linked = inode.has_several_names();
    if !(is_linked || entry.has_content || inode.is_directory() && !entries::is_empty(tx.rows(), ino)?) {
        return Ok(());
    }
    let Some(before) = history::get(tx.base(), &InodeKey(ino), at)? else {
        return Ok(());
    };
    let old = history::get(tx.base(), &AttributesKey(ino), at)?.unwrap_or_default();
    let new = tx.get(&AttributesKey(ino))?.unwrap_or_default();
    let acl = |attributes: &Attributes| [ACCESS_ACL, WINDOWS_ACL].map(|name| attributes.extended.get(name).cloned());
    let is_same = (before.mode, &old.owner, &old.group, acl(&old)) == (inode.mode, &new.owner, &new.group, acl(&new));
    // A new owner must wait too. An ACL counts as long as the mode fits it, which 0700 may.
    let mask = match old.owner == new.owner && !new.extended.contains_key(ACCESS_ACL) {
        true => kept::MODE,
        false => 0,
    };
    let (ino, depth, mask) = match is_linked {
        false if is_same && !entry.has_new_name => return Ok(()),
        true if is_same && !entry.has_content => return Ok(()),
        false => (ino, entry.depth as u32, mask),
        true if work.closed.len() < CLOSED_MAX => (ino, 0, mask),
        true => (tree.root, 0, 0),
    };
    let mut inode = tx.require(&InodeKey(ino))?;
    if work.closed.iter().all(|closed| closed.ino != ino) {
        let (at, mode) = (work.closed.partition_point(|closed| closed.depth <= depth), inode.mode);
        work.closed.insert(at, ClosedInode { ino, depth, mode });
    }
    inode.mode &= mask;
    tx.put_changed(ino, &mut inode);
    Ok(())
}

/// Gives the closed inodes their modes, from this `depth` on.
pub(super) fn reopen(tx: &mut Tx<'_>, work: &mut PendingWork, depth: usize) -> Result<(), RowsError> {
    while let Some(ClosedInode { ino, mode, .. }) = work.closed.pop_if(|closed| closed.depth as usize >= depth) {
        if let Some(mut inode) = tx.get(&InodeKey(ino))? {
            inode.mode = mode;
            tx.put_changed(ino, &mut inode);
        }
    }
    Ok(())
}

/// Changes the number of replicas of `file`. The mirror's snapshot shares its chunks, so those never lose a replica.
pub(super) fn set_replicas(
    tx: &mut Tx<'_>,
    work: &mut PendingWork,
    start: &Start,
    (file, asked): (Ino, u8),
) -> Result<(), ApplyError> {
    if !settings::replicas_fit(asked) {
        return Err(Refusal::Replicas { asked }.into());
    }
    let mut inode = tx.require(&InodeKey(file))?;
    let Body::File(content) = &mut inode.body else {
        return Err(Refusal::FileGone { file }.into());
    };
    let old = std::mem::replace(&mut content.replicas, asked);
    if asked < old {
        start.keep(tx, file)?;
    } else if asked > old {
        work.raising = Some((file, 0));
    }
    tx.put_changed(file, &mut inode);
    Ok(())
}

/// Passes a file's higher number of replicas on to some of its chunks. Returns whether no chunk is left.
pub(super) fn raise_replicas(tx: &mut Tx<'_>, work: &mut PendingWork) -> Result<bool, RowsError> {
    if let Some((file, from)) = work.raising.take()
        && let Some(content) = tx.get(&InodeKey(file))?.and_then(|inode| inode.file())
        && let Some(Outcome::ReplicasSet { next }) = if_allowed(replicas::set(tx, file, content.replicas, from))?
    {
        work.raising = next.map(|next| (file, next));
    }
    Ok(work.raising.is_none())
}
