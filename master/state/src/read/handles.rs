//! File handles, and paths relative to an inode: with these a client continues when names change.

use gabion_protocol::access::Reach;
use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::{Entry, FileHandle};
use gabion_protocol::path::FsPath;

use super::{Place, ReadError, now, resolve};
use crate::access::inodes;
use crate::access::paths::Need;
use crate::features::mirror_guard;
use crate::history::lookup;
use crate::namespace::symlinks::{self, FinalSymlink};
use crate::namespace::unlinked::{self, Top};
use crate::namespace::{names, targets};
use crate::store::key::{self, Body, InodeKey, TrashKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::if_allowed;

/// A file that is to be read, with the handle by which the client finds it again.
#[derive(Debug, Clone)]
pub struct Opened {
    /// The file.
    pub place: Place,
    /// The name that was asked for. If the file was asked for by its inode alone, the name that it has.
    pub name: String,
    /// The handle with which the client asks for the file again.
    pub handle: FileHandle,
}

impl Opened {
    /// Continues to the inode `ino`, if this is the top of a snapshot that contains it. Otherwise nothing changes.
    ///
    /// # Errors
    /// [`RowsError`] if the store fails or a row is damaged.
    pub fn descend_to(mut self, rows: &dyn Rows, ino: Option<Ino>) -> Result<Self, RowsError> {
        let (top, at) = (self.place.ino, self.place.at);
        if let Some(ino) = ino
            && at.is_some()
            && top == self.handle.base
            && mirror_guard::any_within_as_of(rows, vec![ino], &[top].into(), at)?
        {
            self.place = Place::read(rows, ino, at)?;
        }
        Ok(self)
    }
}

/// Returns the path from the root that `path`, relative to the inode `base`, stands for. Requests with the returned
/// path keep the rules for symlinks, snapshots and quotas.
///
/// # Errors
/// [`Refusal::FileGone`] if no path leads to `base`: it was removed, is in the trash, or is an upload.
/// [`Refusal::PathsTooLong`] if the path exceeds the limits.
pub fn absolute(rows: &dyn Rows, base: Ino, path: &FsPath) -> Result<FsPath, ReadError> {
    names::absolute(rows, base, path)
}

/// Returns the live inode `ino`, whatever its name is.
///
/// An inode in the trash counts as long as it can be restored: a client that reads a file while another removes it
/// reads on, as on a local disk, and nothing of the file is touched until then. After that its extents are deleted in
/// steps, and the missing ones would read as zeros.
///
/// # Errors
/// [`Refusal::FileGone`] if it was permanently removed and is not kept open, or never had a name; also if a confined key
/// cannot see it.
pub fn inode(rows: &dyn Rows, ino: Ino) -> Result<Place, ReadError> {
    let gone = || Refusal::FileGone { file: ino };
    let is_bare = match inodes::reach(rows, ino)? {
        Reach::Outside => return Err(gone().into()),
        reach => reach == Reach::Ancestor,
    };
    let is_in_trash = |top| {
        let (removal, now) = (key::get(rows, &TrashKey(top))?, now(rows)?);
        Ok::<_, RowsError>(removal.is_some_and(|removal| removal.deadline > now))
    };
    match unlinked::top_of(rows, ino)? {
        Top::Root => {}
        Top::Unnamed { ino: top, .. } if unlinked::is_kept_open(rows, top, now(rows)?)? || is_in_trash(top)? => {}
        Top::Unnamed { .. } | Top::Gone => return Err(gone().into()),
    }
    let inode = lookup::inode_by_number(rows, ino)?.ok_or_else(gone)?;
    Ok(Place {
        ino,
        inode,
        at: None,
        is_bare,
    })
}

/// Returns the entry of the inode `ino`, whatever its name is.
///
/// # Errors
/// As [`inode`].
pub fn stat_inode(rows: &dyn Rows, ino: Ino) -> Result<Entry, ReadError> {
    let place = inode(rows, ino)?;
    Ok(place.entry(rows, own_name(&place))?)
}

/// Describes the recorded content of the upload `ino` as a file, so that its writer can read it back.
///
/// Other clients get `None`. Anyone can claim to be the same client, so the key must also be allowed to write where the upload's
/// path leads.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn own_upload(rows: &dyn Rows, ino: Ino, session: SessionId) -> Result<Option<Entry>, RowsError> {
    let Some(mut inode) = key::get(rows, &InodeKey(ino))? else {
        return Ok(None);
    };
    let upload = match inode.body {
        Body::Upload(upload) if upload.session.client() == session.client() => upload,
        Body::Upload(_) | Body::File(_) | Body::Directory | Body::Link { .. } => return Ok(None),
    };
    let last = targets::Place::of(&upload.path, false, upload.replace).last;
    if if_allowed(symlinks::resolve_writable(rows, &upload.path, last, Need::Name))?.is_none() {
        return Ok(None);
    }
    inode.body = Body::File(upload.content);
    lookup::entry(rows, upload.path.name().unwrap_or_default(), ino, &inode).map(Some)
}

/// Returns the name that the inode has in its directory.
pub(super) fn own_name(place: &Place) -> &str {
    match place.ino {
        Ino::ROOT => "/",
        _ => &place.inode.parent.name,
    }
}

/// Returns what `path` leads to, relative to the inode `base` if one is given, with a handle to find it again. With
/// `base` and the path `/` that is the inode itself, as [`inode`] returns it.
///
/// # Errors
/// As [`resolve`], [`absolute`] and [`inode`].
pub fn open(rows: &dyn Rows, base: Option<Ino>, path: &FsPath) -> Result<Opened, ReadError> {
    let path_from_root = match base {
        Some(ino) if path.is_root() => {
            let place = inode(rows, ino)?;
            let (name, handle) = (own_name(&place).to_owned(), handle_of(ino));
            return Ok(Opened { place, name, handle });
        }
        Some(base) => &absolute(rows, base, path)?,
        None => path,
    };
    let place = resolve(rows, path_from_root)?;
    let handle = match place.at {
        None => handle_of(place.ino),
        Some(_) => in_snapshot(rows, path_from_root)?,
    };
    let name = path.name().unwrap_or("/").to_owned();
    Ok(Opened { place, name, handle })
}

/// Returns the handle of a live inode.
#[must_use]
pub fn handle_of(base: Ino) -> FileHandle {
    let path = FsPath::root();
    FileHandle { base, path }
}

/// Returns the handle of what `path` leads to in a snapshot: its path relative to the directory that the snapshot
/// belongs to.
fn in_snapshot(rows: &dyn Rows, path: &FsPath) -> Result<FileHandle, ReadError> {
    let path = symlinks::walk(rows, path, FinalSymlink::Follow)?.path;
    let names: Vec<&str> = path.names().collect();
    let depth = names.iter().position(|name| *name == SNAPSHOT_DIRECTORY);
    let depth = depth.ok_or_else(|| Refusal::NotFound { path: path.clone() })?;
    let base = names::find(rows, &names::prefix(&path, depth))?.ino;
    let below = FsPath::parse(&format!("/{}", names[depth..].join("/")));
    let path = below.map_err(|_| Refusal::PathsTooLong)?;
    Ok(FileHandle { base, path })
}
