//! Files with holes: ranges that read as zeros and that no chunk holds. They count in the file's length and checksum
//! like any bytes. From feature level 3 on, the inode also counts them, so that `du` in a mount needs no scan of extents.

use gabion_protocol::checksum;
use gabion_protocol::limits;
use gabion_protocol::messages::master::Seal;

use super::uploads::{self, Owner};
use crate::migrate::levels::Added;
use crate::store::key::Content;
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Records that a file has `gained` more bytes in holes and `lost` fewer.
pub(crate) fn count(tx: &Tx<'_>, content: &mut Content, gained: u64, lost: u64) {
    if !tx.predates(Added::HoleCounts) {
        // Older holes were not counted, so more bytes may be lost than were gained.
        content.holes = match gained.checked_sub(lost) {
            Some(more) => content.holes.saturating_add(more),
            None => content.holes.saturating_sub(lost - gained),
        };
    }
}

/// Appends sealed chunks that need not follow each other to an upload, then a hole up to `length`.
pub(crate) fn seal(tx: &mut Tx<'_>, owner: Owner, seals: &[Seal], length: u64) -> Result<Outcome, ApplyError> {
    let (inode, mut upload) = owner.claim(tx)?;
    at_most(seals.len(), limits::BATCH_ROWS_MAX)?;
    for seal in seals {
        leave_hole(tx, &mut upload.content, seal.file_offset)?;
        uploads::append(tx, owner.upload, &mut upload.open, &mut upload.content, seal)?;
    }
    leave_hole(tx, &mut upload.content, length)?;
    if upload.content.length != length {
        let recorded = upload.content.length;
        return Err(Refusal::Length { told: length, recorded }.into());
    }
    uploads::save(tx, owner, inode, upload)?;
    Ok(Outcome::Done)
}

/// Extends a file by a hole up to the offset `end`, if it ends before that.
fn leave_hole(tx: &Tx<'_>, content: &mut Content, end: u64) -> Result<(), Refusal> {
    if end > limits::FILE_BYTES_MAX {
        return Err(Refusal::FileTooLong);
    }
    let Some(hole) = end.checked_sub(content.length) else {
        return Ok(());
    };
    content.crc = checksum::joined([(content.crc, content.length), (Some(checksum::zeros(hole)), hole)]);
    content.length = end;
    count(tx, content, hole, 0);
    Ok(())
}
