//! Where files and symlinks appear: the rules for the path that a new one gets.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{AuditAction, SizeHint, UploadOptions};
use gabion_protocol::path::FsPath;

use super::names;
use super::permissions::{self, Origin};
use super::symlinks::{self, FinalSymlink};
use crate::access::inodes;
use crate::access::paths::Need;
use crate::history::lookup;
use crate::store::hooks::Intent;
use crate::store::key::{Body, Content, Dentry, DentryKey, Inode};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Where a file or symlink is to appear, and what may be changed for that.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place<'a> {
    pub(crate) path: &'a FsPath,
    /// How a symlink that is there is treated.
    pub(crate) last: FinalSymlink,
    /// Whether missing directories above are created.
    pub(crate) parents: bool,
    /// Whether an existing file or symlink may be replaced.
    pub(crate) replace: bool,
}

impl<'a> Place<'a> {
    /// Returns the place of a file, by the rules of open(2): a file that may replace another goes where a symlink
    /// leads, also if nothing is there yet. For one that must be new (`O_EXCL`), a symlink counts as existing.
    pub(crate) fn of(path: &'a FsPath, parents: bool, replace: bool) -> Self {
        let last = if replace {
            FinalSymlink::FollowIfAllowed
        } else {
            FinalSymlink::Keep
        };
        Self {
            path,
            last,
            parents,
            replace,
        }
    }
}

/// Returns the directory in which something may appear, and its path without symlinks. Creates missing directories
/// above it and removes an existing file, as far as `place` allows.
pub(crate) fn prepare_target(tx: &mut Tx<'_>, place: Place<'_>, wall_ms: i64) -> Result<(Ino, FsPath), ApplyError> {
    clear(tx, place, wall_ms).map(|(origin, path)| (origin.directory, path))
}

/// Does what [`prepare_target`] does for the new entry `ino`, and gives it the permissions that it inherits there.
pub(crate) fn prepare_new(
    tx: &mut Tx<'_>,
    place: Place<'_>,
    (ino, inode): (Ino, &mut Inode),
    wall_ms: i64,
) -> Result<(Ino, FsPath), ApplyError> {
    let (origin, path) = clear(tx, place, wall_ms)?;
    let directory = origin.directory;
    permissions::inherit(tx, origin, ino, inode)?;
    Ok((directory, path))
}

/// Frees the name at `place`, and returns what a new entry there would inherit from.
pub(crate) fn clear(tx: &mut Tx<'_>, place: Place<'_>, wall_ms: i64) -> Result<(Origin, FsPath), ApplyError> {
    let (path, free_in) = symlinks::resolve_new_name(tx, place.path, place.last)?;
    if let Some(parent) = free_in {
        return Ok((Origin::free_in(parent), path));
    }
    let Some((above, name)) = path.parent_and_name() else {
        return Err(Refusal::IsDirectory { path: path.clone() }.into());
    };
    let mut origin = Origin::free_in(names::directory(tx, &above, place.parents, wall_ms)?);
    if let Some(older) = tx.get(&DentryKey::new(origin.directory, name))? {
        check_replaceable(older, &path, place.replace)?;
        origin.replaced = permissions::of_replaced(tx, older.ino)?;
        names::discard(tx, older.ino, &path, AuditAction::Replace)?;
    }
    Ok((origin, path))
}

/// Gives a complete file its name, in place of an older file if `options` allow that.
pub(crate) fn publish_file(
    tx: &mut Tx<'_>,
    path: &FsPath,
    options: &UploadOptions,
    ino: Ino,
    content: Content,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let inode = new_file(tx, options, content, wall_ms);
    publish(tx, path, options, ino, inode, wall_ms)
}

/// Returns the inode of a new file.
pub(crate) fn new_file(tx: &Tx<'_>, options: &UploadOptions, content: Content, wall_ms: i64) -> Inode {
    Inode::new(
        Body::File(content),
        options.mode.into(),
        options.modified_ms.unwrap_or(wall_ms),
        tx.moment(),
    )
}

/// As [`publish_file`], for an inode from [`new_file`].
pub(crate) fn publish(
    tx: &mut Tx<'_>,
    path: &FsPath,
    options: &UploadOptions,
    ino: Ino,
    mut inode: Inode,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let place = Place::of(path, options.parents, options.replace);
    let (parent, path) = prepare_new(tx, place, (ino, &mut inode), wall_ms)?;
    let name = path.name().unwrap_or_default();
    let inode = names::link(tx, parent, name, ino, inode)?;
    Ok(Outcome::Entry(lookup::entry(tx.rows(), name, ino, &inode)?))
}

/// Refuses an upload if a file could not appear at its path as the tree is.
pub(crate) fn check_target(
    tx: &Tx<'_>,
    path: &FsPath,
    options: &UploadOptions,
    room: SizeHint,
) -> Result<(), ApplyError> {
    if inodes::is_stand_in(tx.rows(), path)? {
        return Ok(());
    }
    let place = Place::of(path, options.parents, options.replace);
    let way = symlinks::walk_writable(tx.rows(), path, place.last, Need::Name)?;
    // A mirror gets the chunks for its own target from such an upload.
    if !matches!(room, SizeHint::Overwritten) {
        tx.hooks().may_change(tx, Intent::BeginWrite(way.nearest()))?;
    }
    match occupant(tx, &way.path, options.parents)? {
        Some(older) => Ok(check_replaceable(older, &way.path, options.replace)?),
        None => Ok(()),
    }
}

/// Returns what is at a path without symlinks. Refuses the command if the directory above is not there, unless it can be
/// created and `parents` allows that.
pub(crate) fn occupant(tx: &Tx<'_>, path: &FsPath, parents: bool) -> Result<Option<Dentry>, ApplyError> {
    match names::find(tx.rows(), path) {
        Err(ApplyError::Refused(Refusal::NotFound { path: missing })) if missing == *path || parents => Ok(None),
        found => found.map(Some),
    }
}

/// Refuses a file or symlink in the place of `older` if that is a directory, or without `replace`.
fn check_replaceable(older: Dentry, path: &FsPath, replace: bool) -> Result<(), Refusal> {
    match (older.directory, replace) {
        (true, _) => Err(Refusal::IsDirectory { path: path.clone() }),
        (false, false) => Err(Refusal::Exists { path: path.clone() }),
        (false, true) => Ok(()),
    }
}
