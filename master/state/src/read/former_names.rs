//! Finds the paths under which the history of a path continues.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::FormerName;
use gabion_protocol::path::FsPath;

use crate::access::paths::{self, Need};
use crate::history::slot::Slot;
use crate::history::{lookup, trail};
use crate::namespace::entries;
use crate::store::key::{self, DentryKey, FormerPlace, Inode, InodeKey, TrashKey};
use crate::store::rows::{Rows, RowsError};

/// The most former paths of a live entry that are returned.
const LIVE_MAX: usize = 16;

/// Returns the readable paths that renames have led away from `path`. `inodes` are the root and the live entries on that path.
pub(super) fn of_live(rows: &dyn Rows, path: &FsPath, inodes: &[Ino]) -> Result<Vec<FormerName>, RowsError> {
    let add = |known: &mut Vec<FormerName>, former: FormerName| {
        let covers = |other: &FormerName| other.path == former.path && other.until >= former.until;
        if known.len() < LIVE_MAX && !known.iter().any(covers) && paths::allows(rows, Need::READ, &former.path) {
            known.push(former);
        }
    };
    let (mut found, mut earlier) = (Vec::<FormerName>::new(), Vec::new());
    for (depth, ino) in inodes.iter().enumerate().rev() {
        let (inode, renamed) = (key::require(rows, &InodeKey(*ino))?, entries::prefix(path, depth));
        let (path, until) = (path.clone(), u64::MAX);
        let mut later = vec![FormerName { path, until }];
        later.extend(found.iter().filter(|later| renamed.holds(&later.path)).cloned());
        let moved_to = |top: FormerName| {
            Vec::from_iter(later.iter().filter_map(|later| {
                let mut below = later.path.names().skip(depth);
                let path = below.try_fold(top.path.clone(), |path, name| path.join(name)).ok()?;
                let until = top.until.min(later.until);
                Some(FormerName { path, until })
            }))
        };
        for former in inode.former_names().iter().rev() {
            let (path, until) = (former.path.clone(), former.until);
            for name in moved_to(FormerName { path, until }) {
                add(&mut found, name);
            }
            for top in of_place(rows, former)? {
                earlier.extend(moved_to(top));
            }
        }
    }
    // These come last, because a page has room for only a few names.
    for name in earlier {
        add(&mut found, name);
    }
    Ok(found)
}

/// Returns where `former` would be now, if it was below `directory` and that has moved since.
pub(super) fn moved_with(
    rows: &dyn Rows,
    directory: Ino,
    former: &FormerName,
) -> Result<Option<FormerName>, RowsError> {
    let (top, until) = ((Ino::ROOT, FsPath::root()), former.until);
    if let Some((then, _)) = trail::path_before(rows, directory, top, |place| place.until >= until, |_| ())?
        && then.holds(&former.path)
        && let Some(now) = lookup::parsed_path_of(rows, directory)?.filter(|now| *now != then)
    {
        let mut below = former.path.names().skip(then.names().count());
        let path = below.try_fold(now, |path, name| path.join(name)).ok();
        return Ok(path.map(|path| FormerName { path, until }));
    }
    Ok(None)
}

/// Returns the paths that the place `former` had before renames of the directories above it.
fn of_place(rows: &dyn Rows, former: &FormerPlace) -> Result<Vec<FormerName>, RowsError> {
    let mut paths = trail::paths_of(rows, former.directory, former.path.name().unwrap_or_default())?;
    paths.retain(|earlier| earlier.until < former.until);
    Ok(paths)
}

/// Returns the paths from which `inode` was renamed, and then those that these places had before.
pub(super) fn of_inode(rows: &dyn Rows, inode: &Inode) -> Result<Vec<FormerName>, RowsError> {
    let (mut own, mut earlier) = (Vec::new(), Vec::new());
    for former in inode.former_names().iter().rev() {
        let (path, until) = (former.path.clone(), former.until);
        own.push(FormerName { path, until });
        earlier.extend(of_place(rows, former)?);
    }
    own.extend(earlier);
    Ok(own)
}

/// Returns the paths that `names` below `directory` had before renames of their directories. `directory` was removed at `revision`.
pub(super) fn below_removed(
    rows: &dyn Rows,
    mut directory: Ino,
    mut names: &[&str],
    revision: u64,
) -> Result<Vec<FormerName>, RowsError> {
    while names.len() > 1
        && let Some(entry) = key::get(rows, &DentryKey::new(directory, names[0]))?
        && entry.directory
    {
        (directory, names) = (entry.ino, &names[1..]);
    }
    let mut found = Vec::new();
    if let Some((name, below)) = names.split_first() {
        for FormerName { path, until } in trail::paths_of(rows, directory, name)? {
            if until < revision
                && let Ok(path) = below.iter().try_fold(path, |path, name| path.join(name))
            {
                found.push(FormerName { path, until });
            }
        }
    }
    Ok(found)
}

/// Returns whether `inode` has a longer name than `path`, such as `f~` for `f`. Such a backup still stands for that path.
fn extends(inode: &Inode, path: &FsPath) -> bool {
    let suffix = inode.place().and_then(|(_, name)| name.strip_prefix(path.name()?));
    suffix.is_some_and(|suffix| !suffix.is_empty())
}

/// Returns the inode `file` if it was renamed from `path`.
fn renamed_from(rows: &dyn Rows, file: Ino, path: &FsPath) -> Result<Option<Inode>, RowsError> {
    let was_there = |inode: &Inode| inode.former_names().iter().any(|former| former.path == *path);
    Ok(key::get(rows, &InodeKey(file))?.filter(|inode| !inode.posix.was_linked && was_there(inode)))
}

/// Returns the revision at which `file` has become a backup of `path`, if it is one, and the paths that it had before.
pub(super) fn of_backup(
    rows: &dyn Rows,
    file: Ino,
    path: &FsPath,
) -> Result<Option<(u64, Vec<FormerName>)>, RowsError> {
    if let Some(inode) = renamed_from(rows, file, path)?.filter(|inode| extends(inode, path))
        && let Some(own) = inode.former_names().iter().rfind(|former| former.path == *path)
    {
        let mut names = of_inode(rows, &inode)?;
        names.retain(|name| name.until < own.until);
        return Ok(Some((own.until, names)));
    }
    Ok(None)
}

/// Returns the path in whose history `file` is, if it was renamed from `path` and is no backup of that.
pub(super) fn destination(rows: &dyn Rows, file: Ino, path: &FsPath) -> Result<Option<FsPath>, RowsError> {
    let Some(inode) = renamed_from(rows, file, path)?.filter(|inode| !extends(inode, path)) else {
        return Ok(None);
    };
    if let Some(last) = inode.former_names().last().filter(|last| extends(&inode, &last.path)) {
        return Ok(Some(last.path.clone()));
    }
    // The trash and versions keep a file under its last path, even if its directory has moved since.
    if let Some(removal) = key::get(rows, &TrashKey(file))? {
        return Ok(Some(removal.path));
    }
    if inode.is_old_version() {
        let slot = Slot::of_names(rows, inode.names())?.and_then(|stored| stored.before_archiving());
        return Ok(slot.map(|slot| slot.path));
    }
    let Some((directory, name)) = inode.place() else {
        return Ok(None);
    };
    Ok(lookup::parsed_path_of(rows, directory)?.and_then(|above| above.join(name).ok()))
}
