//! Reads and sets the attributes that a mirror copies. Hidden attributes grant access, so they stay local.

use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::mirrors::Node;
use gabion_protocol::messages::master::{AttributeChange, Attributes};
use gabion_protocol::path::FsPath;

use crate::access::inodes;
use crate::features::versions;
use crate::history;
use crate::namespace::{attributes, names};
use crate::store::key::{AttributesKey, Inode, InodeKey, Revision, TotalKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Returns the attributes of `inode`, which was read at the revision `at`. S3 secrets are left out unless the key may write the
/// mirror's directory `root`.
pub(super) fn read(rows: &dyn Rows, root: Ino, (ino, inode): (Ino, &Inode), at: Revision) -> Result<Node, RowsError> {
    let stored = history::get(rows, &AttributesKey(ino), Some(at))?
        .unwrap_or_default()
        .without_hidden();
    let stored = inodes::without_secrets(rows, root, stored)?;
    let total = inode
        .is_directory()
        .then(|| history::require(rows, &TotalKey(ino), Some(at)));
    // A file may owe its version to a hard link that the mirror does not copy, or to a directory above the mirror's.
    let mut has_role = inode.versioning().is_some();
    for name in inode.names().filter(|_| inode.versions.is_some()) {
        has_role = has_role || is_versioned(rows, root, name.ino, at)?;
    }
    let entries_modified = total.transpose()?.and_then(|total| total.modified());
    // An access time makes a directory explicit at the target, in every release. Without one, a mount shows this same time.
    let is_explicit = inode.is_directory() && inode.placed.is_some();
    let shown = is_explicit.then(|| entries_modified.unwrap_or_else(|| inode.modified()));
    Ok(Node {
        mode: inode.mode & 0o7777,
        modified: inode.modified(),
        accessed: inode.posix.accessed.or(shown),
        // A draft arrives as a permanent version.
        versions: versions::export(inode, StateTime(u64::MAX)).filter(|_| has_role),
        entries_modified,
        attributes: Attributes {
            owner: stored.owner,
            group: stored.group,
            extended: stored.extended.into_iter().collect(),
        },
    })
}

/// Returns whether `directory` was versioned, or below a versioned one, inside the mirror's directory `root` at the revision `at`.
pub(super) fn is_versioned(rows: &dyn Rows, root: Ino, mut directory: Ino, at: Revision) -> Result<bool, RowsError> {
    let mut is_versioned = false;
    for _ in 0..=DEPTH_MAX {
        let Some(inode) = history::get(rows, &InodeKey(directory), Some(at))? else {
            break;
        };
        is_versioned |= inode.versioning().is_some();
        if directory == root {
            return Ok(is_versioned);
        }
        if directory == Ino::ROOT || !inode.has_name() {
            break;
        }
        directory = inode.parent.ino;
    }
    Ok(false)
}

/// Gives the inode `ino` at `path` the attributes `node`.
pub(super) fn set(tx: &mut Tx<'_>, path: &FsPath, ino: Ino, node: &Node, wall_ms: i64) -> Result<(), ApplyError> {
    names::check_mode(Some(node.mode))?;
    let Attributes { owner, group, extended } = node.attributes.clone();
    if extended.iter().any(|(name, _)| name.starts_with(HIDDEN_PREFIX)) {
        return Err(Refusal::AttributeName.into());
    }
    let old = tx.get(&AttributesKey(ino))?.unwrap_or_default().without_hidden();
    if !old.is_empty() || node.attributes != Attributes::default() {
        let mut changes = vec![AttributeChange::Owner {
            owner: Some(owner),
            group: Some(group),
        }];
        changes.extend(old.extended.into_keys().map(|name| AttributeChange::Remove { name }));
        changes.extend(
            extended
                .into_iter()
                .map(|(name, value)| AttributeChange::Set { name, value }),
        );
        attributes::change_of(tx, path, ino, &changes, &[])?;
    }
    let mut inode = tx.require(&InodeKey(ino))?;
    (inode.mode, inode.posix.accessed, inode.changed_ms) = (node.mode, node.accessed, Some(wall_ms));
    inode.set_modified(node.modified);
    tx.put_changed(ino, &mut inode);
    if inode.is_directory() {
        let mut total = tx.require(&TotalKey(ino))?;
        total.set_modified(node.entries_modified);
        tx.put(&TotalKey(ino), &total);
    }
    versions::import(tx, ino, node.versions, wall_ms)
}
