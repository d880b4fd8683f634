//! New files that are not plain ones: FIFOs, sockets and devices, and files that begin without a name (`O_TMPFILE`).

use gabion_protocol::messages::master::SpecialFile;
use gabion_protocol::path::FsPath;

use super::uploads;
use crate::namespace::permissions::{self, Origin};
use crate::namespace::{names, targets, unlinked};
use crate::store::key::{Body, Inode};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Creates a special file at `path`. Clients that do not know such files see an empty one.
pub(crate) fn special(
    tx: &mut Tx<'_>,
    path: &FsPath,
    kind: SpecialFile,
    mode: u32,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    let mut inode = empty_file(tx, mode, wall_ms)?;
    inode.posix.special = Some(kind);
    let ino = tx.next_ino()?;
    let (directory, path) =
        targets::prepare_new(tx, targets::Place::of(path, false, false), (ino, &mut inode), wall_ms)?;
    names::link(tx, directory, path.name().unwrap_or_default(), ino, inode)?;
    names::answer(tx, &path, ino)
}

/// Creates a file without a name, and keeps it open. It has the grants of `directory`, a path without symlinks. Like every file
/// that is kept open, it counts in no quota until it gets a name.
pub(crate) fn unnamed(tx: &mut Tx<'_>, directory: &FsPath, mode: u32, wall_ms: i64) -> Result<Outcome, ApplyError> {
    let origin = Origin::free_in(names::find_directory(tx.rows(), directory)?);
    let (mut inode, ino) = (empty_file(tx, mode, wall_ms)?, tx.next_ino()?);
    permissions::inherit(tx, origin, ino, &mut inode)?;
    // Messages need a name. Linux shows the same one in `/proc`.
    inode.parent.name = format!("#{ino}");
    tx.put_changed(ino, &mut inode);
    unlinked::keep_unnamed(tx, ino, directory)?;
    names::answer(tx, directory, ino)
}

/// Returns the inode of an empty file with the cluster's defaults.
fn empty_file(tx: &Tx<'_>, mode: u32, wall_ms: i64) -> Result<Inode, Refusal> {
    names::check_mode(Some(permissions::plain_mode(tx, mode)))?;
    let content = uploads::empty(tx.world.cluster.settings, &uploads::NO_OPTIONS)?;
    Ok(Inode::new(Body::File(content), mode, wall_ms, tx.moment()))
}
