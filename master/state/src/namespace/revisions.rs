//! The revision of an inode, with which a client makes an edit depend on everything that it has read about that inode.

use gabion_protocol::access::hidden::{LEVEL_HIDDEN_ATTRIBUTES, REVISION_ATTRIBUTE};
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{AttributeChange, FileVersion};

use crate::commands::reply::Refusal;
use crate::key::{self, Inode, InodeKey, QuotaKey};
use crate::rows::{Rows, RowsError};
use crate::tx::{ApplyError, Tx};

/// Returns the value of [`REVISION_ATTRIBUTE`] for an inode **[format]**. Every change of content, attributes or names rewrites the
/// inode's row. A quota has a row of its own, so its presence is part of the value.
pub(crate) fn of(rows: &dyn Rows, ino: Ino, inode: &Inode) -> Result<Vec<u8>, RowsError> {
    let has_quota = inode.is_directory() && key::get(rows, &QuotaKey(ino))?.is_some();
    let mut value = [ino.0.to_be_bytes(), inode.since.0.to_be_bytes()].concat();
    value.push(has_quota.into());
    Ok(value)
}

/// Returns the revision that `change` requires, if it is such a condition at the feature `level`.
pub(super) fn required_by(change: &AttributeChange, level: u32) -> Option<&[u8]> {
    match change {
        AttributeChange::Set { name, value } if name == REVISION_ATTRIBUTE && level >= LEVEL_HIDDEN_ATTRIBUTES => {
            Some(value)
        }
        _ => None,
    }
}

/// Refuses an edit whose `changes` require another revision than that of the inode `found` at its place.
pub(super) fn compare(tx: &Tx<'_>, changes: &[AttributeChange], found: Option<Ino>) -> Result<(), ApplyError> {
    for required in changes.iter().filter_map(|change| required_by(change, tx.world.level)) {
        let ino = found.ok_or(Refusal::PreconditionFailed { found: None })?;
        let inode = tx.require(&InodeKey(ino))?;
        if of(tx.rows(), ino, &inode)? != required {
            let generation = inode.generation;
            let found = Some(FileVersion { ino, generation });
            return Err(Refusal::PreconditionFailed { found }.into());
        }
    }
    Ok(())
}
