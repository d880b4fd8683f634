//! Creates symlinks.

use gabion_protocol::path::FsPath;

use super::symlinks::{FinalSymlink, is_target};
use super::{names, targets};
use crate::store::key::{Body, Inode};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Permission bits of every symlink. Those of its target apply instead.
const LINK_MODE: u32 = 0o777;

/// Creates a symlink to `target`.
pub(crate) fn make(
    tx: &mut Tx<'_>,
    path: &FsPath,
    target: &str,
    (replace, parents): (bool, bool),
    modified_ms: Option<i64>,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    if !is_target(target) {
        return Err(Refusal::LinkTarget.into());
    }
    let last = FinalSymlink::Keep;
    let place = targets::Place {
        path,
        last,
        parents,
        replace,
    };
    let (origin, path) = targets::clear(tx, place, wall_ms)?;
    let ino = tx.next_ino()?;
    let target = target.to_owned();
    let modified_ms = modified_ms.unwrap_or(wall_ms);
    let (parent, mut inode) = (
        origin.directory,
        Inode::new(Body::Link { target }, LINK_MODE, modified_ms, tx.moment()),
    );
    super::permissions::inherit(tx, origin, ino, &mut inode)?;
    names::link(tx, parent, path.name().unwrap_or_default(), ino, inode)?;
    names::answer(tx, &path, ino)
}
