//! The revision of an inode, with which a client makes a change depend on everything that it has read about that inode.

use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::{FileVersion, InodeRevision, Requirement};
use gabion_protocol::path::FsPath;

use super::names;
use crate::store::key::{self, Inode, InodeKey, QuotaKey};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// Returns the revision of an inode. Every change of content, attributes or names rewrites the inode's row.
pub(crate) fn of(rows: &dyn Rows, ino: Ino, inode: &Inode) -> Result<InodeRevision, RowsError> {
    Ok(InodeRevision {
        ino,
        changed: inode.since.0,
        has_quota: inode.is_directory() && key::get(rows, &QuotaKey(ino))?.is_some(),
    })
}

/// Refuses a command that requires another directory above `path`, or another revision of the inode `found` there.
pub(crate) fn compare(
    tx: &Tx<'_>,
    requirements: &[Requirement],
    path: &FsPath,
    found: Option<Ino>,
) -> Result<(), ApplyError> {
    for requirement in requirements {
        match *requirement {
            Requirement::Ancestor { depth, directory } => {
                let path = names::prefix(path, depth as usize);
                if names::find(tx.rows(), &path)?.ino != directory {
                    return Err(Refusal::NotFound { path }.into());
                }
            }
            Requirement::Revision(required) => {
                let ino = found.ok_or(Refusal::PreconditionFailed { found: None })?;
                let inode = tx.require(&InodeKey(ino))?;
                if of(tx.rows(), ino, &inode)? != required {
                    let generation = inode.generation;
                    let found = Some(FileVersion { ino, generation });
                    return Err(Refusal::PreconditionFailed { found }.into());
                }
            }
            // This concerns the result of the action, so `attributes::change_of` compares it.
            Requirement::Inode(_) => {}
        }
    }
    Ok(())
}
