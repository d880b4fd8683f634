//! Keeps a round away from the hard links that lead out of its directory. A former source can have such links.
//!
//! Invariant: a round never changes what a path outside the directory shows.

use gabion_protocol::ids::Ino;
use gabion_protocol::path::FsPath;

use crate::features::mirror_guard;
use crate::history::slot::Slot;
use crate::migrate::levels::Added;
use crate::namespace::entries;
use crate::store::key::{Attributes, AttributesKey, Dentry, DentryKey, Inode, InodeKey, Parent, TotalKey};
use crate::store::rows::RowsError;
use crate::store::tx::Tx;

/// Hands the names that `ino` has outside the directory `root` over to a copy by reference. Returns whether there were any.
///
/// The names inside keep the inode, because the snapshots of the mirror lead to it.
pub(super) fn separate(tx: &mut Tx<'_>, root: Ino, ino: Ino) -> Result<bool, RowsError> {
    let (mut inode, mut outside) = (tx.require(&InodeKey(ino))?, Vec::new());
    if !inode.has_several_names() || tx.predates(Added::MirrorRecovery) {
        return Ok(false);
    }
    for name in inode.names() {
        if !mirror_guard::any_within(tx.rows(), vec![name.ino], &[root].into())? {
            outside.push(name.clone());
        }
    }
    if outside.is_empty() {
        return Ok(false);
    }
    let ((number, mut copy), since) = (entries::duplicate(tx, ino, &inode, &FsPath::root())?, tx.moment());
    (copy.generation, copy.posix.was_linked) = (inode.generation, true);
    copy.versions.clone_from(&inode.versions);
    // Unlike other copies, this one keeps the hidden attributes, because it stands for the same S3 objects.
    if let Some(attributes) = tx.get(&AttributesKey(ino))? {
        tx.put(&AttributesKey(number), &Attributes { since, ..attributes });
    }
    for name in outside {
        let row = DentryKey::new(name.ino, &name.name);
        let dentry = Dentry {
            ino: number,
            directory: false,
            since,
        };
        tx.put(&row, &dentry);
        // The sums stay the same, but a diff finds a changed entry only through the total of its directory.
        let total = tx.require(&TotalKey(name.ino))?;
        tx.put(&TotalKey(name.ino), &total);
        inode.remove_name(&row, since);
        copy.add_name(Parent { since, ..name });
    }
    if has_stray_version(tx, &copy)? {
        copy.versions = None;
    }
    tx.put_changed(number, &mut copy);
    tx.put_changed(ino, &mut inode);
    Ok(true)
}

/// Returns whether the hard link `inode` is still a version, although none of its remaining names is in a versioned directory.
pub(super) fn has_stray_version(tx: &Tx<'_>, inode: &Inode) -> Result<bool, RowsError> {
    Ok(!tx.predates(Added::MirrorRecovery)
        && inode.posix.was_linked
        && inode.has_name()
        && inode.versions.is_some()
        && Slot::of_names(tx.rows(), inode.names())?.is_none())
}
