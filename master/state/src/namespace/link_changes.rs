//! Clients' commands that create symlinks or change their attributes.

use gabion_protocol::messages::master::{AttributeChange, FileTime, LinkChange};

use super::symlinks::{FinalSymlink, is_target, resolve_writable};
use super::{attributes, names, targets};
use crate::access::paths::Need;
use crate::commands::reply::{Outcome, Refusal};
use crate::key::{Body, Inode};
use crate::tx::{ApplyError, Tx};

/// Permission bits of every symlink. Those of its target apply instead.
const LINK_MODE: u32 = 0o777;

/// Creates a symlink, or changes the attributes of one.
pub(crate) fn change(tx: &mut Tx<'_>, change: &LinkChange, wall_ms: i64) -> Result<Outcome, ApplyError> {
    match change {
        LinkChange::Make {
            path,
            target,
            replace,
            parents,
            modified_ms,
        } => {
            let making = targets::Place {
                path,
                last: FinalSymlink::Keep,
                parents: *parents,
                replace: *replace,
            };
            make(tx, making, target, *modified_ms, wall_ms)
        }
        LinkChange::SetAttributes {
            path,
            modified_ms,
            owner,
            group,
        } => {
            let path = &resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::WRITE)?;
            let ino = names::find(tx.rows(), path)?.ino;
            if modified_ms.is_some() {
                names::set_mode_and_time(tx, ino, None, modified_ms.map(FileTime::from_ms))?;
            }
            if owner.is_some() || group.is_some() {
                let (owner, group) = (owner.clone(), group.clone());
                attributes::change_of(tx, path, ino, &[AttributeChange::Owner { owner, group }])?;
            }
            names::answer(tx, path, ino)
        }
        LinkChange::ChangeAttributes { path, change } => {
            let path = &resolve_writable(tx.rows(), path, FinalSymlink::Keep, Need::WRITE)?;
            let ino = names::find(tx.rows(), path)?.ino;
            super::revisions::compare(tx, std::slice::from_ref(change), path, Some(ino))?;
            attributes::change_of(tx, path, ino, std::slice::from_ref(change))?;
            names::answer(tx, path, ino)
        }
    }
}

/// Creates a symlink to `target`.
pub(crate) fn make(
    tx: &mut Tx<'_>,
    place: targets::Place<'_>,
    target: &str,
    modified_ms: Option<i64>,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    if !is_target(target) {
        return Err(Refusal::LinkTarget.into());
    }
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
