//! Finds the paths under which the history of a path continues, once the entry or a directory above it is gone.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::FormerName;
use gabion_protocol::path::FsPath;

use crate::history::{lookup, trail};
use crate::store::key::{self, DentryKey, FormerPlace, Inode, InodeKey};
use crate::store::rows::{Rows, RowsError};

/// Returns the paths that the place `former` had before renames of the directories above it.
pub(super) fn of_place(rows: &dyn Rows, former: &FormerPlace) -> Result<Vec<FormerName>, RowsError> {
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

/// Returns the latest path of `file` if it was renamed from `path`. A backup, such as `f~` for `f`, still stands for `path`.
pub(super) fn destination(rows: &dyn Rows, file: Ino, path: &FsPath) -> Result<Option<FsPath>, RowsError> {
    if let Some(inode) = key::get(rows, &InodeKey(file))?
        && !inode.posix.was_linked
        && inode.former_names().iter().any(|former| former.path == *path)
        && let Some((directory, name)) = inode.place()
        && name.strip_prefix(path.name().unwrap_or("/")).is_none_or(str::is_empty)
    {
        return Ok(lookup::parsed_path_of(rows, directory)?.and_then(|above| above.join(name).ok()));
    }
    Ok(None)
}
