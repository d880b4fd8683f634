//! How uploads end: the file appears at its path, or the upload is given up by its client or by the end of its lease.

use gabion_protocol::ids::{Ino, StateTime};
use gabion_protocol::messages::master::Seal;

use super::uploads::{Owner, record};
use super::{compaction, file_copies, resumable, tree_copies, upload_targets};
use crate::access::holdings;
use crate::chunks;
use crate::migrate::levels::Added;
use crate::namespace::targets::{Place, prepare_new};
use crate::namespace::{names, quotas, unlinked};
use crate::store::deadlines;
use crate::store::key::{Body, Content, Held, Inode, InodeKey, KeyOnly, Upload, UploadLeaseKey, UploadTargetKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The length and CRC of the whole file that a commit must find recorded, and the leader's wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitChecksum {
    pub(crate) length: u64,
    pub(crate) crc: u32,
    pub(crate) wall_ms: i64,
}

/// Appends the last chunks and gives the file its name, in place of an older file if the upload allows that.
pub(crate) fn commit(
    tx: &mut Tx<'_>,
    owner: Owner,
    seals: &[Seal],
    whole: CommitChecksum,
) -> Result<Outcome, ApplyError> {
    let (mut inode, mut upload) = owner.claim(tx)?;
    record(tx, owner.upload, &mut upload, seals)?;
    check_whole(&upload.content, whole)?;
    let path = upload_targets::current_path(tx, owner.upload, &upload)?;
    let place = Place::of(&path, upload.parents, upload.replace);
    let (parent, path) = prepare_new(tx, place, (owner.upload, &mut inode), whole.wall_ms)?;
    forget(tx, owner.upload, &upload)?;
    for chunk in &upload.open {
        chunks::abandon(tx, *chunk)?;
    }
    if !tx.predates(Added::UploadChanges) {
        compaction::mark_overwritten(tx, owner.upload, &upload.content)?;
    }
    inode.body = Body::File(upload.content);
    inode.modified_ms = upload.modified_ms.unwrap_or(whole.wall_ms);
    names::link(tx, parent, path.name().unwrap_or_default(), owner.upload, inode)?;
    names::answer(tx, &path, owner.upload)
}

/// Refuses a commit whose length or CRC differs from what is recorded.
fn check_whole(content: &Content, whole: CommitChecksum) -> Result<(), Refusal> {
    if content.length != whole.length {
        return Err(Refusal::Length {
            told: whole.length,
            recorded: content.length,
        });
    }
    // The CRC is not known if the upload was patched, or shares a part of a file that was overwritten. Its chunks
    // still have their CRCs.
    match content.crc {
        Some(recorded) if recorded != whole.crc => Err(Refusal::Crc {
            told: whole.crc,
            recorded,
        }),
        Some(_) | None => Ok(()),
    }
}

/// Deletes the rows about an upload that ends, besides its inode.
fn forget(tx: &mut Tx<'_>, ino: Ino, upload: &Upload) -> Result<(), RowsError> {
    tx.remove(&UploadTargetKey(ino))?;
    resumable::forget(tx, ino, upload)?;
    file_copies::end(tx, ino)?;
    holdings::release(tx, Held::Upload(ino))?;
    quotas::release(tx, ino)
}

/// Gives an upload up. Does nothing if it is gone already.
pub(crate) fn abort(tx: &mut Tx<'_>, owner: Owner) -> Result<Outcome, ApplyError> {
    match owner.claim_any(tx) {
        Ok((inode, upload)) => end(tx, owner.upload, inode, upload)?,
        Err(ApplyError::Refused(Refusal::UploadGone { .. })) => {}
        Err(stop) => return Err(stop),
    }
    Ok(Outcome::Done)
}

/// Ends an upload that never got a name: its chunks become garbage.
pub(crate) fn end(tx: &mut Tx<'_>, ino: Ino, mut inode: Inode, upload: Upload) -> Result<(), RowsError> {
    forget(tx, ino, &upload)?;
    if upload.is_tree_copy() {
        tree_copies::end(tx, ino)?;
    }
    // A client whose lease has ended may be alive, and still write because it does not know.
    let is_silent = upload.lease <= tx.now();
    for chunk in &upload.open {
        match is_silent {
            true => chunks::fence(tx, *chunk)?,
            false => chunks::abandon(tx, *chunk)?,
        }
    }
    inode.body = Body::File(upload.content);
    let deadline = tx.now();
    unlinked::put(tx, ino, inode, deadline);
    Ok(())
}

/// Ends uploads whose lease has ended and that are not kept to be resumed, checking at most `limit`. Returns whether
/// more are due.
pub(crate) fn expire(tx: &mut Tx<'_>, swept: &mut StateTime, limit: usize) -> Result<bool, RowsError> {
    let (due, more) = deadlines::due::<UploadLeaseKey>(tx, swept, limit)?;
    for row in due {
        tx.delete(&row);
        let Some(inode) = tx.get(&InodeKey(row.ino))? else {
            continue;
        };
        let Body::Upload(upload) = &inode.body else {
            continue;
        };
        let is_over = upload.lease <= tx.now();
        let until = match is_over {
            true => resumable::kept_until(tx.rows(), row.ino, upload)?.unwrap_or(upload.lease),
            false => upload.lease,
        };
        let upload = upload.clone();
        if until <= tx.now() {
            end(tx, row.ino, inode, upload)?;
            continue;
        }
        let later = UploadLeaseKey { deadline: until, ..row };
        tx.put(&later, &KeyOnly);
        if is_over {
            resumable::detach_owner(tx, row.ino, inode, upload)?;
        }
    }
    Ok(more)
}
