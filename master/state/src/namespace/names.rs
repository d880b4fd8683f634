//! The namespace: paths, names, directories, rename, remove.
//!
//! The paths in clients' commands may lead over symlinks. [`find`] and the functions here that take a resolved path
//! know nothing of symlinks: [`symlinks`] resolves them first.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{AuditAction, FileTime, TrashCause};
use gabion_protocol::path::FsPath;

use super::entries::{self, check_removal, is_empty};
pub(crate) use super::entries::{find, find_directory, prefix, removable};
use super::permissions::{self, Origin};
use super::symlinks::{self, FinalSymlink, PathEnd};
use super::totals::Weight;
use super::unlinked::{self, Top};
use super::{audit, removed_directories, trash_guards, trash_rule};
use crate::access::paths::{self, Need};
use crate::access::{inodes, protection};
use crate::history::{lookup, trail};
use crate::store::hooks::{Departure, Intent};
use crate::store::key::{Body, Content, Dentry, DentryKey, Inode, InodeKey, Total, TotalKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// As [`entries::attach`]. In a versioned directory, a file becomes the newest version at its path.
pub(crate) fn link(tx: &mut Tx<'_>, parent: Ino, name: &str, ino: Ino, mut inode: Inode) -> Result<Inode, ApplyError> {
    tx.hooks().named(tx, (parent, name), ino, &mut inode)?;
    Ok(entries::attach(tx, parent, name, ino, inode)?)
}

/// As [`entries::detach`]. A versioned directory keeps a copy of the file.
pub(crate) fn unlink(tx: &mut Tx<'_>, path: &FsPath, ino: Ino) -> Result<(Inode, Weight), ApplyError> {
    let (mut inode, weight) = entries::detach(tx, path, ino)?;
    tx.hooks().unnamed(tx, path, ino, &mut inode, Departure::Moved(None))?;
    Ok((inode, weight))
}

/// Returns whether one of the inode's names leads to the root. Those of an unlinked inode, and of all below it, do not.
pub(crate) fn hangs_under_root(rows: &dyn Rows, inode: &Inode) -> Result<bool, RowsError> {
    for name in inode.names() {
        if matches!(unlinked::top_of(rows, name.ino)?, Top::Root) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// As [`entries::directory`]. New directories inherit permissions.
pub(crate) fn directory(tx: &mut Tx<'_>, path: &FsPath, create: bool, wall_ms: i64) -> Result<Ino, ApplyError> {
    entries::directory_with(tx, path, create, wall_ms, make)
}

/// As [`entries::make`]. The directory inherits permissions.
fn make(tx: &mut Tx<'_>, parent: Ino, name: &str, mode: u32, wall_ms: i64) -> Result<Ino, RowsError> {
    let (ino, mut inode) = (tx.next_ino()?, Inode::new(Body::Directory, mode, wall_ms, tx.moment()));
    permissions::inherit(tx, Origin::free_in(parent), ino, &mut inode)?;
    tx.put(&TotalKey(ino), &Total::default());
    entries::attach(tx, parent, name, ino, inode)?;
    Ok(ino)
}

/// Creates the directory `path`. With `parents`, missing directories above are created too, and a directory that exists
/// is accepted.
pub(crate) fn mkdir(
    tx: &mut Tx<'_>,
    path: &FsPath,
    parents: bool,
    mode: u32,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let path = &match symlinks::resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::Name) {
        // As on a local disk, a directory that exists needs no right to create it.
        Err(ApplyError::Refused(denial @ Refusal::Denied { .. })) => {
            return match existing(tx, path)? {
                Some(directory) if parents => Ok(directory),
                Some(_) => Err(Refusal::Exists { path: path.clone() }.into()),
                None => Err(denial.into()),
            };
        }
        resolved => resolved?,
    };
    match if_allowed(find(tx.rows(), path))? {
        Some(_) if parents => return existing(tx, path)?.ok_or_else(|| Refusal::Exists { path: path.clone() }.into()),
        Some(_) => return Err(Refusal::Exists { path: path.clone() }.into()),
        None => {}
    }
    let (above, name) = path.parent_and_name().ok_or(Refusal::Root)?;
    let parent = directory(tx, &above, parents, wall_ms)?;
    let ino = make(tx, parent, name, mode, wall_ms)?;
    answer(tx, path, ino)
}

/// Returns the entry of the directory that exists at a path, or to which a symlink there leads.
fn existing(tx: &Tx<'_>, path: &FsPath) -> Result<Option<Outcome>, ApplyError> {
    let way = match symlinks::walk_visible(tx.rows(), path, FinalSymlink::Follow) {
        Err(forbidden @ ApplyError::Refused(Refusal::Symlink { .. })) => return Err(forbidden),
        way => if_allowed(way)?,
    };
    if let Some((way, reach)) = way
        && let PathEnd::Entry { dentry, at: None } = way.end
        && dentry.directory
    {
        return Ok(Some(match answer(tx, &way.path, dentry.ino)? {
            Outcome::Entry(entry) if reach == Reach::Ancestor => Outcome::Entry(paths::bare(tx.rows(), entry, true)?),
            outcome => outcome,
        }));
    }
    Ok(None)
}

/// Renames a file, directory or symlink. With `replace`, the target may exist, by the rules of rename(2).
pub(crate) fn rename(tx: &mut Tx<'_>, from: &FsPath, to: &FsPath, replace: bool) -> Result<Outcome, ApplyError> {
    let origin = symlinks::walk_writable(tx.rows(), from, FinalSymlink::Keep, Need::Name)?;
    let (to, free_in) = symlinks::resolve_new_name(tx, to, FinalSymlink::Keep)?;
    let (from, to) = (&origin.path, &to);
    let Some((above, name)) = to.parent_and_name().filter(|_| !from.is_root()) else {
        return Err(Refusal::Root.into());
    };
    let source = match origin.end {
        PathEnd::Entry { dentry, .. } => dentry,
        _ => find(tx.rows(), from)?,
    };
    if from == to {
        return answer(tx, to, source.ino);
    }
    if source.directory && from.holds(to) {
        return Err(Refusal::IntoItself.into());
    }
    let parent = match free_in {
        Some(parent) => parent,
        None => find_directory(tx.rows(), &above)?,
    };
    if source.directory {
        protection::require_to_move(tx, from, source.ino)?;
        let (source, to) = (source.ino, (parent, name));
        tx.hooks().may_change(tx, Intent::MoveDirectory { source, to })?;
    }
    if let Some(target) = tx.get(&DentryKey::new(parent, name))? {
        // POSIX demands that both names stay if they lead to the same file.
        if replace && target.ino == source.ino {
            return answer(tx, to, source.ino);
        }
        make_way(tx, source, target, to, replace)?;
    }
    let (mut inode, weight) = entries::detach(tx, from, source.ino)?;
    trail::rename(tx, (source.ino, &mut inode), (from, to))?;
    tx.hooks()
        .unnamed(tx, from, source.ino, &mut inode, Departure::Moved(Some(to)))?;
    if !weight.fits(to) {
        return Err(Refusal::PathsTooLong.into());
    }
    trash_guards::note_move(tx, from, to)?;
    let inode = link(tx, parent, name, source.ino, inode)?;
    audit::record(tx, AuditAction::Rename, (from, Some(to)), weight)?;
    Ok(Outcome::Entry(lookup::entry(tx.rows(), name, source.ino, &inode)?))
}

/// Removes the target of a rename, if the rules of rename(2) allow that.
pub(crate) fn make_way(
    tx: &mut Tx<'_>,
    source: Dentry,
    target: Dentry,
    to: &FsPath,
    replace: bool,
) -> Result<(), ApplyError> {
    let path = to.clone();
    if !replace {
        return Err(Refusal::Exists { path }.into());
    }
    match (source.directory, target.directory) {
        (true, false) => return Err(Refusal::NotDirectory { path }.into()),
        (false, true) => return Err(Refusal::IsDirectory { path }.into()),
        (true, true) if !is_empty(tx.rows(), target.ino)? => return Err(Refusal::NotEmpty { path }.into()),
        (true, true) => check_removal(tx.rows(), to, target.ino)?,
        (false, false) => {}
    }
    discard(tx, target.ino, to, AuditAction::Replace)?;
    Ok(())
}

/// All permission bits.
const MODE_MAX: u32 = 0o7777;

/// Refuses a mode that has other bits than permissions.
pub(crate) fn check_mode(mode: Option<u32>) -> Result<(), Refusal> {
    match mode {
        Some(asked) if asked > MODE_MAX => Err(Refusal::Mode { asked }),
        Some(_) | None => Ok(()),
    }
}

/// Changes the stored mode and the modification time of an inode, where they are given. An ACL is left as it is.
pub(crate) fn set_mode_and_time(
    tx: &mut Tx<'_>,
    ino: Ino,
    mode: Option<u32>,
    modified: Option<FileTime>,
) -> Result<(), RowsError> {
    let mut inode = tx.require(&InodeKey(ino))?;
    inode.mode = mode.unwrap_or(inode.mode);
    if let Some(modified) = modified {
        tx.set_modified(&mut inode, modified);
    }
    tx.put_changed(ino, &mut inode);
    if modified.is_some() && inode.is_directory() {
        let mut total = tx.require(&TotalKey(ino))?;
        if total.modified().is_some() {
            total.set_modified(None);
            tx.put(&TotalKey(ino), &total);
        }
    }
    Ok(())
}

/// Permanently removes the file, directory or symlink at a resolved path, without the trash.
pub(crate) fn remove(tx: &mut Tx<'_>, path: &FsPath, recursive: bool) -> Result<Outcome, ApplyError> {
    let ino = removable(tx.rows(), path, recursive)?;
    trail::destroy(tx, ino, path)?;
    let weight = destroy(tx, ino, path, AuditAction::Remove)?;
    Ok(Outcome::Removed {
        files: weight.files,
        directories: weight.directories,
        bytes: weight.bytes,
    })
}

/// Takes the name `path` from the inode `ino`, which goes to the trash unless a version keeps it or the client has waived that.
pub(crate) fn discard(tx: &mut Tx<'_>, ino: Ino, path: &FsPath, action: AuditAction) -> Result<Weight, ApplyError> {
    if trash_rule::is_waived(tx, path)? || !trash_rule::protects(tx, path, ino)? {
        return destroy(tx, ino, path, action);
    }
    let cause = match action {
        AuditAction::Replace => TrashCause::Replaced,
        _ => TrashCause::Removed,
    };
    Ok(trash_rule::move_in(tx, (path, ino), cause, trash_rule::wall_ms(tx))?.1)
}

/// Permanently removes the name `path` of the inode `ino`. If that was its last name and no version keeps it, it is reclaimed with
/// its contents once no client reads it.
pub(crate) fn destroy(tx: &mut Tx<'_>, ino: Ino, path: &FsPath, action: AuditAction) -> Result<Weight, ApplyError> {
    let (mut inode, weight) = entries::detach(tx, path, ino)?;
    audit::record(tx, action, (path, None), weight)?;
    removed_directories::remember(tx, path, ino, &inode)?;
    let why = match action {
        AuditAction::Replace => Departure::Replaced,
        _ => Departure::Removed,
    };
    if !tx.hooks().unnamed(tx, path, ino, &mut inode, why)? {
        entries::release(tx, ino, inode, path)?;
    }
    Ok(weight)
}

/// Returns the outcome of a command: the entry of the inode as it is stored, under the last name of `path`.
pub(crate) fn answer(tx: &Tx<'_>, path: &FsPath, ino: Ino) -> Result<Outcome, ApplyError> {
    let inode = tx.require(&InodeKey(ino))?;
    let name = path.name().unwrap_or("/");
    Ok(Outcome::Entry(lookup::entry(tx.rows(), name, ino, &inode)?))
}

/// Returns the content of a file that has a name or is kept open for the sender. A file in the trash, or below a directory there, is
/// refused: it stays as it was when it was removed.
pub(crate) fn reachable(tx: &Tx<'_>, file: Ino) -> Result<Content, ApplyError> {
    if let Some(inode) = tx.get(&InodeKey(file))?
        && let Body::File(content) = inode.body
        && (hangs_under_root(tx.rows(), &inode)? || unlinked::is_open_to_sender(tx, file)?)
    {
        return Ok(content);
    }
    Err(Refusal::FileGone { file }.into())
}

/// Returns the path from the root that `path`, relative to the inode `base`, stands for. Refuses a base to which no path
/// leads: an entry in a removed directory would break the totals, and with them every master. A base that a confined key
/// cannot see is refused in the same way.
pub(crate) fn absolute(rows: &dyn Rows, base: Ino, path: &FsPath) -> Result<FsPath, ApplyError> {
    if base == Ino::ROOT {
        return Ok(path.clone());
    }
    let above = match lookup::path_of(rows, base)? {
        Some(above) if paths::reach(rows, &above) == Reach::Inside => above,
        Some(above) if inodes::reach(rows, base)? == Reach::Ancestor => above,
        Some(_) | None => return Err(Refusal::FileGone { file: base }.into()),
    };
    let whole = match path.is_root() {
        true => above,
        false => format!("{above}{path}"),
    };
    Ok(FsPath::parse(&whole).map_err(|_| Refusal::PathsTooLong)?)
}
