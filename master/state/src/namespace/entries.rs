//! The basic steps on directory entries. They keep the totals and indexes right, but know nothing of symlinks, rights or old
//! versions. Commands use `names`, which adds those rules.

use gabion_protocol::ids::Ino;
use gabion_protocol::path::FsPath;

use super::totals::{self, Weight};
use super::{arrival, unlinked};
use crate::chunks;
use crate::history::{pins, trail, version_index};
use crate::store::assertions::deduct;
use crate::store::invocation::Purpose;
use crate::store::key::{
    self, Attributes, AttributesKey, Body, Dentry, DentryKey, Extent, ExtentKey, Inode, InodeKey, Key as _, Parent,
    PosixFields, Total, TotalKey,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Permission bits of missing directories that are created above a file or directory.
const PARENTS_MODE: u32 = 0o755;

/// Returns the entry that a path without symlinks leads to. If there is none, the refusal names the first part of the
/// path that is missing ([`Refusal::NotFound`]) or no directory ([`Refusal::NotDirectory`]).
pub(crate) fn find(rows: &dyn Rows, path: &FsPath) -> Result<Dentry, ApplyError> {
    let mut at = Dentry::directory(Ino::ROOT);
    for (depth, name) in path.names().enumerate() {
        if !at.directory {
            let path = prefix(path, depth);
            return Err(Refusal::NotDirectory { path }.into());
        }
        at = key::get(rows, &DentryKey::new(at.ino, name))?.ok_or_else(|| Refusal::NotFound {
            path: prefix(path, depth + 1),
        })?;
    }
    Ok(at)
}

/// Returns the directory that a path without symlinks leads to. Refuses the command if there is none.
pub(crate) fn find_directory(rows: &dyn Rows, path: &FsPath) -> Result<Ino, ApplyError> {
    let dentry = find(rows, path)?;
    if dentry.directory {
        Ok(dentry.ino)
    } else {
        Err(Refusal::NotDirectory { path: path.clone() }.into())
    }
}

/// Returns the path of `name` in `directory`. Refuses the command if that is too long.
pub(crate) fn join(directory: &FsPath, name: &str) -> Result<FsPath, Refusal> {
    directory.join(name).map_err(|_| Refusal::PathsTooLong)
}

/// Returns the path of the first `names` names of `path`.
pub(crate) fn prefix(path: &FsPath, names: usize) -> FsPath {
    let mut prefix = path.clone();
    for _ in names..path.names().count() {
        if let Some((parent, _)) = prefix.parent_and_name() {
            prefix = parent;
        }
    }
    prefix
}

/// Returns the directory at a path without symlinks. With `create`, it and those above are created if they are missing.
pub(crate) fn directory(tx: &mut Tx<'_>, path: &FsPath, create: bool, wall_ms: i64) -> Result<Ino, ApplyError> {
    directory_with(tx, path, create, wall_ms, make)
}

/// A function like [`make`].
type Make = fn(&mut Tx<'_>, Ino, &str, u32, i64) -> Result<Ino, RowsError>;

/// Does what [`directory`] does, and calls `make` for each missing directory. These are implicit.
pub(super) fn directory_with(
    tx: &mut Tx<'_>,
    path: &FsPath,
    create: bool,
    wall_ms: i64,
    make: Make,
) -> Result<Ino, ApplyError> {
    if !create {
        return find_directory(tx.rows(), path);
    }
    let mut at = Ino::ROOT;
    for (depth, name) in path.names().enumerate() {
        at = match tx.get(&DentryKey::new(at, name))? {
            Some(dentry) if dentry.directory => dentry.ino,
            Some(_) => {
                let path = prefix(path, depth + 1);
                return Err(Refusal::NotDirectory { path }.into());
            }
            None => {
                let created = make(tx, at, name, PARENTS_MODE, wall_ms)?;
                arrival::make_implicit(tx, created)?;
                created
            }
        };
    }
    Ok(at)
}

/// Creates an empty directory under a name that is free.
pub(crate) fn make(tx: &mut Tx<'_>, parent: Ino, name: &str, mode: u32, wall_ms: i64) -> Result<Ino, RowsError> {
    let ino = tx.next_ino()?;
    let inode = Inode::new(Body::Directory, mode, wall_ms, tx.moment());
    tx.put(&TotalKey(ino), &Total::default());
    attach(tx, parent, name, ino, inode)?;
    Ok(ino)
}

/// Gives an inode the name `name` in the directory `parent`, which must have no such entry, and adds it to the totals
/// above. Returns the inode as stored.
pub(crate) fn attach(tx: &mut Tx<'_>, parent: Ino, name: &str, ino: Ino, mut inode: Inode) -> Result<Inode, RowsError> {
    let since = tx.moment();
    inode.add_name(Parent {
        ino: parent,
        name: name.to_owned(),
        since,
    });
    inode.placed = arrival::now(tx);
    if inode.changed_ms.is_none() {
        inode.born = inode.born.or(inode.placed);
    }
    trail::arrive(&mut inode);
    let dentry = Dentry {
        ino,
        directory: inode.is_directory(),
        since,
    };
    tx.put(&DentryKey::new(parent, name), &dentry);
    tx.put_changed(ino, &mut inode);
    let weight = Weight::of(tx.rows(), ino, &inode)?;
    totals::add(tx, parent, name, weight)?;
    if inode.is_directory() {
        version_index::count_tree(tx, parent, ino, u64::saturating_add)?;
    }
    Ok(inode)
}

/// Removes the directory entry at a path without symlinks, which leads to `ino`, and subtracts the inode from the totals above.
/// Returns the inode without that name. The caller must store it, and give it a new name or keep it as an unlinked inode if it
/// has no other.
pub(crate) fn detach(tx: &mut Tx<'_>, path: &FsPath, ino: Ino) -> Result<(Inode, Weight), ApplyError> {
    let inode = tx.require(&InodeKey(ino))?;
    let entry = match path.parent_and_name().filter(|_| inode.has_several_names()) {
        Some((above, name)) => DentryKey::new(find_directory(tx.rows(), &above)?, name),
        None => DentryKey::new(inode.parent.ino, &inode.parent.name),
    };
    let (mut inode, weight) = detach_entry(tx, &entry, ino, inode)?;
    trail::unlink(tx, &mut inode, (entry.parent, path));
    Ok((inode, weight))
}

/// Does what [`detach`] does for `entry`, which may be in a directory in the trash.
pub(crate) fn detach_entry(
    tx: &mut Tx<'_>,
    entry: &DentryKey,
    ino: Ino,
    mut inode: Inode,
) -> Result<(Inode, Weight), RowsError> {
    let weight = Weight::of(tx.rows(), ino, &inode)?;
    tx.delete(entry);
    totals::subtract(tx, entry.parent, weight)?;
    if inode.is_directory() {
        version_index::count_tree(tx, entry.parent, ino, deduct)?;
    }
    inode.remove_name(entry, tx.moment());
    trail::leave(tx, &mut inode, (entry.parent, &entry.name));
    Ok((inode, weight))
}

/// Returns the inode at a path without symlinks if it may be removed: a directory must be empty unless `recursive`, and
/// have no snapshots.
pub(crate) fn removable(rows: &dyn Rows, path: &FsPath, recursive: bool) -> Result<Ino, ApplyError> {
    if path.is_root() {
        return Err(Refusal::Root.into());
    }
    let dentry = find(rows, path)?;
    if dentry.directory && !recursive && !is_empty(rows, dentry.ino)? {
        return Err(Refusal::NotEmpty { path: path.clone() }.into());
    }
    if dentry.directory {
        check_removal(rows, path, dentry.ino)?;
    }
    Ok(dentry.ino)
}

/// Returns whether a directory has no entries.
pub(crate) fn is_empty(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    Ok(!key::any(rows, &DentryKey::prefix(directory))?)
}

/// Refuses to remove the directory `ino` if it, or a directory below it, has a snapshot reference: its snapshots could
/// not be reached.
pub(crate) fn check_removal(rows: &dyn Rows, path: &FsPath, ino: Ino) -> Result<(), ApplyError> {
    if pins::exist_below(rows, ino)? {
        return Err(Refusal::HasSnapshots { path: path.clone() }.into());
    }
    Ok(())
}

/// Stores an inode that has permanently lost the name `path`. If that was its last name, it is reclaimed once no client reads it.
pub(crate) fn release(tx: &mut Tx<'_>, ino: Ino, mut inode: Inode, path: &FsPath) -> Result<(), RowsError> {
    if inode.has_name() {
        tx.put_changed(ino, &mut inode);
    } else if unlinked::keep(tx, ino, &inode, Some(path))? {
        unlinked::unname(tx, ino, inode);
    } else {
        let deadline = tx.now();
        unlinked::put(tx, ino, inode, deadline);
    }
    Ok(())
}

/// Copies the file or symlink `ino` by reference, whose name is or was `path`. Returns the number and the inode of the
/// copy, which the caller must store.
pub(crate) fn duplicate(tx: &mut Tx<'_>, ino: Ino, inode: &Inode, path: &FsPath) -> Result<(Ino, Inode), RowsError> {
    let (number, since) = (tx.next_ino()?, tx.moment());
    let mut copy = Inode {
        changed_ms: inode.changed_ms,
        born: inode.born,
        posix: PosixFields {
            other_names: Vec::new(),
            was_linked: false,
            ..inode.posix
        },
        ..Inode::new(inode.body.clone(), inode.mode, inode.modified_ms, since)
    };
    path.name().unwrap_or_default().clone_into(&mut copy.parent.name);
    if let Body::File(content) = &mut copy.body {
        // The chunks still count for the file that they were written for.
        content.degraded = 0;
    }
    if tx.command.purpose == Purpose::Forecast {
        return Ok((number, copy));
    }
    let lives_on = tx.is_upgraded() && !unlinked::is_kept_open(tx.rows(), ino, tx.now())?;
    trail::copy(tx, (lives_on.then_some(ino), inode), path, &mut copy)?;
    if inode.file().is_none_or(|file| file.extents > 0) {
        for (row, extent) in key::scan_prefix::<ExtentKey>(tx.rows(), &ExtentKey::prefix(ino), usize::MAX)? {
            chunks::add_reference(tx, extent.chunk)?;
            tx.put(&ExtentKey::at(number, row.offset), &Extent { since, ..extent });
        }
    }
    let attributes = tx.get(&AttributesKey(ino))?.map(Attributes::without_hidden);
    if let Some(attributes) = attributes.filter(|attributes| !attributes.is_empty()) {
        tx.put(&AttributesKey(number), &Attributes { since, ..attributes });
    }
    Ok((number, copy))
}
