//! Finds the other names under which a history continues. All of them come from recorded renames and hard links.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{FormerName, Lead};
use gabion_protocol::path::FsPath;

use crate::history::{lookup, trail};
use crate::store::key::{self, Inode, InodeKey, Parent};
use crate::store::rows::{Rows, RowsError};

/// The most hard links of a file that are followed.
const LINKS_MAX: usize = 32;

/// Returns the names that the inode `ino` has left. With `until`, it also returns those that the inode had up to that revision. Each name
/// comes once for every path of its directory, and is followed by the names `below`.
pub(super) fn of(
    rows: &dyn Rows,
    (ino, inode): (Ino, &Inode),
    until: Option<u64>,
    below: &[&str],
) -> Result<Vec<Lead>, RowsError> {
    let mut paths = Vec::new();
    let links = inode.trail.iter().flat_map(|trail| &trail.former_links);
    for former in inode.former_names().iter().chain(links) {
        let (path, until) = (former.path.clone(), former.until);
        let mut known = trail::paths_until(rows, (former.directory, path.name().unwrap_or_default()), until)?;
        if known.is_empty() {
            known.push(FormerName { path, until });
        }
        paths.push((former.directory, known));
    }
    if let Some(until) = until {
        let links = inode.posix.other_names.iter().take(LINKS_MAX);
        for place in inode
            .place()
            .into_iter()
            .chain(links.map(|link| (link.ino, link.name.as_str())))
        {
            paths.push((place.0, trail::paths_until(rows, place, until)?));
        }
    }
    let mut leads = Vec::new();
    for (directory, known) in paths {
        for FormerName { path, until } in known {
            let (directory, depth) = match directory {
                _ if inode.is_directory() => (ino, path.names().count()),
                Parent::NOWHERE => (Ino::ROOT, 0),
                _ => (directory, path.names().count().saturating_sub(1)),
            };
            leads.extend(join(path, below.iter().copied()).map(|path| Lead {
                path,
                until,
                directory,
                depth,
                is_own: inode.is_directory(),
            }));
        }
    }
    Ok(leads)
}

fn join<'a>(top: FsPath, mut names: impl Iterator<Item = &'a str>) -> Option<FsPath> {
    names.try_fold(top, |path, name| path.join(name)).ok()
}

/// Returns `directory` and those that were above it just before the revision `until`. They end with the root unless one is forgotten.
fn way_up(rows: &dyn Rows, mut directory: Ino, until: u64) -> Result<Vec<Ino>, RowsError> {
    let mut way = vec![directory];
    while directory != Ino::ROOT
        && way.len() <= DEPTH_MAX
        && let Some(inode) = key::get(rows, &InodeKey(directory))?
    {
        let former = inode.former_names().iter().find(|former| former.until >= until);
        directory = match (former, inode.place()) {
            (Some(former), _) => former.directory,
            (None, Some((above, _))) => above,
            (None, None) => break,
        };
        way.push(directory);
    }
    Ok(way)
}

/// Returns whether a state that has left `directory` at `revision` belongs to `lead`, given that its path does.
pub(super) fn covers(rows: &dyn Rows, lead: &Lead, directory: Option<Ino>, revision: u64) -> Result<bool, RowsError> {
    let way = match directory.filter(|_| lead.directory != Ino::ROOT) {
        Some(directory) => way_up(rows, directory, revision)?,
        None => Vec::new(),
    };
    Ok(revision <= lead.until && (way.contains(&lead.directory) || way.last() != Some(&Ino::ROOT)))
}

/// Returns the path under which the versions of `lead` are listed. They have moved with their versioned directory.
pub(super) fn of_versions(rows: &dyn Rows, lead: &Lead) -> Result<FsPath, RowsError> {
    for (depth, ino) in (0..=lead.depth).rev().zip(way_up(rows, lead.directory, lead.until)?) {
        if key::get(rows, &InodeKey(ino))?.is_some_and(|inode| inode.versioning().is_some())
            && let Some(top) = lookup::parsed_path_of(rows, ino)?
            && let Some(path) = join(top, lead.path.names().skip(depth))
        {
            return Ok(path);
        }
    }
    Ok(lead.path.clone())
}
