//! Checks paths against the rights of a confined key, and shows the ancestors of its grants as bare directories.

use std::collections::BTreeSet;

use gabion_protocol::access::{Reach, Right};
use gabion_protocol::keys::guest_home;
use gabion_protocol::messages::master::Entry;
use gabion_protocol::path::FsPath;

use super::granted_directories;
pub use super::need::Need;
use crate::history::lookup;
use crate::store::key::{self, TotalKey, TrashRecord};
use crate::store::rows::{Rows, RowsError};

/// The permission bits that the previous release shows for every bare directory. Stored replies have them too.
const BARE_MODE: u32 = 0o555;

/// Returns whether the reader of `rows` has what `need` says on `path`, which must not contain symlinks.
pub(crate) fn allows(rows: &dyn Rows, need: Need, path: &FsPath) -> bool {
    rows.rights().is_none_or(|rights| need.is_met(rights, path))
}

/// Returns whether the grants of the reader of `rows` say nothing about `removal`, whatever its path.
///
/// That holds if it comes from another directory, which had the granted path for a while. It also holds for a guest if a mirror has made
/// it, because the other site may have moved that entry away or deleted it permanently before it granted the path.
pub(crate) fn hides(rows: &dyn Rows, removal: &TrashRecord) -> Result<bool, RowsError> {
    let Some(rights) = rows.rights() else {
        return Ok(false);
    };
    let is_mirrored = removal.origin.as_ref().is_some_and(|origin| origin.is_mirrored);
    Ok(is_mirrored && guest_home(&rights.key).is_some()
        || granted_directories::was_foreign(rows, rights, &removal.path, removal.revision())?)
}

/// Returns whether the reader of `rows` may read the entry of the trash that `removal` describes.
pub(crate) fn shows(rows: &dyn Rows, removal: &TrashRecord) -> Result<bool, RowsError> {
    Ok(allows(rows, Need::READ, &removal.path) && !hides(rows, removal)?)
}

/// Returns where `path`, which must not contain symlinks, lies for the reader of `rows`.
pub(crate) fn reach(rows: &dyn Rows, path: &str) -> Reach {
    rows.rights().map_or(Reach::Inside, |rights| rights.reach(path))
}

/// Returns the entry of a directory without what it would reveal about other teams' files. If it `is_live`, its totals are those of
/// what the reader of `rows` can see below it.
pub(crate) fn bare(rows: &dyn Rows, entry: Entry, is_live: bool) -> Result<Entry, RowsError> {
    let (mut length, mut children, mut ways) = (0, 0, BTreeSet::new());
    let is_upgraded = lookup::is_upgraded(rows)?;
    if let Some(rights) = rows.rights().filter(|_| is_live && is_upgraded)
        && let Some(top) = lookup::parsed_path_of(rows, entry.ino)?
    {
        let paths = rights.grants.iter().map(|grant| &grant.path);
        for path in paths.filter(|path| top.holds(path) && !path.is_in_snapshot()) {
            let is_nested = path
                .parent_and_name()
                .is_none_or(|(above, _)| rights.allows(Right::Read, &above));
            if !is_nested && let Some(directory) = granted_directories::present(rows, path)? {
                let total = key::require(rows, &TotalKey(directory))?;
                (length, children) = (length + total.bytes, children + total.files + total.directories);
                let names = Vec::from_iter(path.names());
                ways.extend((top.names().count()..names.len()).map(|depth| names[..=depth].to_vec()));
            }
        }
    }
    Ok(Entry {
        length,
        children: children + ways.len() as u64,
        mode: if is_upgraded { entry.mode } else { BARE_MODE },
        ..entry
    })
}
