//! Notices when a directory with a mirror or a schedule has been replaced at its path.
//!
//! Both belong to the directory's inode, and move with it. They remember the paths at which they have seen it, so that health can
//! report another directory that takes one of those paths without the same protection.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::Displacement;
use gabion_protocol::path::FsPath;

use super::names;
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{Tx, if_allowed};

/// The most paths that are remembered **[format]**. One would not do, because a round may run between the two renames of a swap.
const PATHS_MAX: usize = 4;

/// Adds the current path of `directory` to `paths`.
pub(crate) fn remember(tx: &Tx<'_>, directory: Ino, paths: &mut Vec<FsPath>) -> Result<(), RowsError> {
    if !tx.predates(Added::MirrorRecovery)
        && let Some(path) = lookup::parsed_path_of(tx.rows(), directory)?
    {
        paths.retain(|known| *known != path);
        paths.push(path);
        paths.drain(..paths.len().saturating_sub(PATHS_MAX));
    }
    Ok(())
}

/// Returns the last of the `paths` of `directory` that now leads to another directory, unless that one `is_protected` too.
pub(crate) fn find(
    rows: &dyn Rows,
    directory: Ino,
    paths: &[FsPath],
    is_protected: &dyn Fn(Ino) -> Result<bool, RowsError>,
) -> Result<Option<Displacement>, RowsError> {
    for former in paths.iter().rev() {
        if let Some(other) = if_allowed(names::find_directory(rows, former))?
            && other != directory
            && !is_protected(other)?
        {
            let former = former.clone();
            return Ok(lookup::parsed_path_of(rows, directory)?.map(|current| Displacement { former, current }));
        }
    }
    Ok(None)
}
