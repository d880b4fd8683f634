//! The directory in which an upload appears, also if that is renamed meanwhile.
//!
//! The path that the client named decides when the upload begins, and again when it ends. If it leads to no directory
//! by then, the file appears in the directory to which it led at first, wherever that is. A file that is written on a
//! local disk behaves the same way when a directory above it is renamed. An upload that may create missing directories
//! creates them instead.
//!
//! All this needs feature level 2: below it such an upload fails.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::UploadOptions;
use gabion_protocol::path::FsPath;

use crate::access::paths::{self, Need};
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::namespace::targets::Place;
use crate::namespace::{names, symlinks};
use crate::store::key::{Upload, UploadTarget, UploadTargetKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, if_allowed};

/// Records the directory that the upload `ino` to `path` will appear in.
pub(crate) fn record(tx: &mut Tx<'_>, ino: Ino, path: &FsPath, options: &UploadOptions) -> Result<(), RowsError> {
    if tx.predates(Added::UploadTargets) {
        return Ok(());
    }
    match find(tx.rows(), path, options.replace)? {
        // The root has no other name, ever.
        Some(target) if target.directory != Ino::ROOT && !options.parents => tx.put(&UploadTargetKey(ino), &target),
        Some(_) | None => {
            tx.remove(&UploadTargetKey(ino))?;
        }
    }
    Ok(())
}

/// Returns the path at which the upload `ino` appears if it ends now.
///
/// # Errors
/// [`Refusal::PathsTooLong`] if its directory was moved too far down.
pub(crate) fn current_path(tx: &Tx<'_>, ino: Ino, upload: &Upload) -> Result<FsPath, ApplyError> {
    let asked = || Ok(upload.path.clone());
    let Some(target) = tx.get(&UploadTargetKey(ino))? else {
        return asked();
    };
    if find(tx.rows(), &upload.path, upload.replace)?.is_some() {
        return asked();
    }
    let moved = lookup::path_of(tx.rows(), target.directory)?;
    match moved.filter(|above| paths::reach(tx.rows(), above) == Reach::Inside) {
        Some(above) => FsPath::parse(&format!("{above}/{}", target.name)).map_err(|_| Refusal::PathsTooLong.into()),
        // It was removed, or moved to where the key cannot see it.
        None => asked(),
    }
}

/// Returns the directory in which a file at `path` appears, and its name there; `None` if there is no such directory.
fn find(rows: &dyn Rows, path: &FsPath, replace: bool) -> Result<Option<UploadTarget>, RowsError> {
    let place = Place::of(path, false, replace);
    let path = if_allowed(symlinks::resolve_writable(rows, path, place.last, Need::Name))?;
    let Some((above, name)) = path.as_ref().and_then(FsPath::parent_and_name) else {
        return Ok(None);
    };
    let (directory, name) = (if_allowed(names::find_directory(rows, &above))?, name.to_owned());
    Ok(directory.map(|directory| UploadTarget { directory, name }))
}
