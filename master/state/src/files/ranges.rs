//! Changes of many ranges of a file in one entry: scattered writes travel in one chunk, and appear together with the
//! file's new length.
//!
//! Invariants: the ranges hold exactly the bytes of their chunk, by length and by CRC; the chunk has a reference for each
//! of them; an entry replaces a bounded number of extents.

use gabion_protocol::checksum::{self, RunningCrc};
use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::limits::{BATCH_ROWS_MAX, FILE_BYTES_MAX, WRITE_RANGES_MAX};
use gabion_protocol::messages::master::{ChangedRange, RangeChanges, SealedChunk};

use super::uploads::{self, Owner};
use super::{changes, holes, write_leases};
use crate::chunks;
use crate::namespace::{names, trash_rule};
use crate::store::hooks::WHOLE_FILE;
use crate::store::key::{Content, Extent, ExtentKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Changes ranges and the length of `file`.
pub(crate) fn write(
    tx: &mut Tx<'_>,
    session: SessionId,
    file: Ino,
    write: &RangeChanges,
    wall_ms: i64,
) -> Result<(), ApplyError> {
    write_leases::check(tx, file, write.lease)?;
    let old = names::reachable(tx, file)?;
    let length = length_after(write, old.length)?;
    let written_bytes: u64 = write.ranges.iter().map(|range| range.length).sum();
    match write.length == Some(written_bytes) {
        true => trash_rule::before_write(tx, file, &[WHOLE_FILE])?,
        false => trash_rule::before_write(tx, file, &replaced_ranges(write, old.length, length))?,
    };
    let effect = replace_extents(tx, session, (file, &old), write, length)?;
    changes::update(
        tx,
        file,
        wall_ms,
        (effect.stored_bytes, effect.cleared_bytes),
        |content| {
            content.crc = crc_after(&old, &write.ranges, length);
            effect.apply_to(content);
        },
    )?;
    if let Some(chunk) = &write.chunk {
        changes::note_small(tx, file, std::slice::from_ref(&chunk.seal))?;
    }
    Ok(())
}

/// Changes ranges and the length of the content that an upload has recorded so far.
pub(crate) fn patch_upload(
    tx: &mut Tx<'_>,
    session: SessionId,
    owner: Owner,
    write: &RangeChanges,
) -> Result<Outcome, ApplyError> {
    let old = owner.claim(tx)?.1.content;
    let length = length_after(write, old.length)?;
    let effect = replace_extents(tx, session, (owner.upload, &old), write, length)?;
    // That has changed the upload's open chunks, and perhaps its count of degraded ones.
    let (inode, mut upload) = owner.claim(tx)?;
    // The writer no longer has the old bytes, so it cannot compute a CRC for the commit.
    upload.content.crc = None;
    effect.apply_to(&mut upload.content);
    let (gained, lost) = (length + effect.cleared_bytes, old.length + effect.stored_bytes);
    holes::count(tx, &mut upload.content, gained, lost);
    uploads::save(tx, owner, inode, upload)?;
    Ok(Outcome::Done)
}

/// What a write has done to the extents of a file.
#[derive(Default)]
struct Effect {
    length: u64,
    added: u64,
    removed: u64,
    stored_bytes: u64,
    cleared_bytes: u64,
    is_degraded: bool,
}

impl Effect {
    fn apply_to(&self, content: &mut Content) {
        content.length = self.length;
        content.extents = content.extents + self.added - self.removed;
        content.degraded += u64::from(self.is_degraded);
    }
}

/// Returns the start and end of each range whose old bytes `write` replaces or cuts off.
fn replaced_ranges(write: &RangeChanges, old_length: u64, length: u64) -> Vec<(u64, u64)> {
    let bounds = |range: &ChangedRange| (range.offset, range.offset + range.length);
    write.ranges.iter().map(bounds).chain([(length, old_length)]).collect()
}

/// Gives `file` the extents of `write`. The caller updates the inode.
fn replace_extents(
    tx: &mut Tx<'_>,
    session: SessionId,
    (file, old): (Ino, &Content),
    write: &RangeChanges,
    length: u64,
) -> Result<Effect, ApplyError> {
    let mut effect = Effect {
        length,
        ..Effect::default()
    };
    for (from, to) in replaced_ranges(write, old.length, length) {
        let cleared = changes::clear(tx, file, from, to.min(old.length))?;
        effect.removed += cleared.removed;
        effect.added += cleared.added;
        effect.cleared_bytes += cleared.bytes;
        let limit = BATCH_ROWS_MAX as u64;
        if effect.removed > limit {
            return Err(Refusal::TooManyPieces { limit }.into());
        }
    }
    if let Some(chunk) = &write.chunk {
        effect.is_degraded = insert(tx, session, (file, old), chunk, &write.ranges)?;
        effect.stored_bytes = chunk.seal.length;
    }
    effect.added += write.ranges.iter().filter(|range| range.crc.is_some()).count() as u64;
    Ok(effect)
}

/// Returns the length that a file of `old` bytes has after `write`. Refuses ranges that break a rule.
fn length_after(write: &RangeChanges, old: u64) -> Result<u64, Refusal> {
    at_most(write.ranges.len(), WRITE_RANGES_MAX)?;
    let (mut end, mut data) = (0, RunningCrc::default());
    for range in &write.ranges {
        if range.offset < end || range.length == 0 {
            return Err(Refusal::Ranges);
        }
        end = range.offset.checked_add(range.length).ok_or(Refusal::FileTooLong)?;
        if let Some(crc) = range.crc {
            data.append(crc, range.length);
        }
    }
    let length = write.length.unwrap_or_else(|| old.max(end));
    if length > FILE_BYTES_MAX {
        return Err(Refusal::FileTooLong);
    }
    let (sealed_bytes, recorded) = write
        .chunk
        .as_ref()
        .map_or((0, 0), |chunk| (chunk.seal.length, chunk.seal.crc));
    if end > length || data.len() != sealed_bytes {
        return Err(Refusal::Ranges);
    }
    match data.crc() {
        told if told != recorded => Err(Refusal::Crc { told, recorded }),
        _ => Ok(length),
    }
}

/// Seals `chunk`, and gives the file an extent for each range that is no hole. Returns whether the chunk is degraded.
fn insert(
    tx: &mut Tx<'_>,
    session: SessionId,
    (file, content): (Ino, &Content),
    chunk: &SealedChunk,
    ranges: &[ChangedRange],
) -> Result<bool, ApplyError> {
    let (is_degraded, seal) = (take_chunk(tx, session, (file, content.replicas), chunk)?, &chunk.seal);
    let mut chunk_offset = 0;
    for range in ranges.iter().filter(|range| range.crc.is_some()) {
        // The seal has counted the first one.
        if chunk_offset > 0 {
            chunks::add_reference(tx, seal.chunk)?;
        }
        let extent = Extent {
            chunk: seal.chunk,
            chunk_offset,
            length: range.length,
            crc: range.crc,
            since: tx.moment(),
        };
        tx.put(&ExtentKey::at(file, range.offset), &extent);
        chunk_offset += range.length;
    }
    Ok(is_degraded)
}

/// Takes `chunk` from its upload, and seals it for one extent of a file with `asked` replicas. Returns whether the chunk is degraded.
pub(crate) fn take_chunk(
    tx: &mut Tx<'_>,
    session: SessionId,
    (file, asked): (Ino, u8),
    chunk: &SealedChunk,
) -> Result<bool, ApplyError> {
    let (owner, seal) = (Owner::new(session, chunk.upload, chunk.generation), &chunk.seal);
    let (inode, mut upload) = owner.claim_chunks(tx)?;
    let granted = upload.content.replicas;
    if granted != asked {
        return Err(Refusal::PoolReplicas { granted, asked }.into());
    }
    uploads::in_order(std::slice::from_ref(seal), upload.content.chunk_bytes)?;
    uploads::take_open(&mut upload.open, seal.chunk)?;
    let is_degraded = chunks::seal(tx, seal, file)?;
    uploads::save_or_delete_pool(tx, owner, inode, upload)?;
    Ok(is_degraded)
}

/// Returns the CRC of the file with its new ranges and length. It is known if all of the old content stays, or none.
fn crc_after(old: &Content, ranges: &[ChangedRange], length: u64) -> Option<u32> {
    let zeros = |whole: RunningCrc, bytes| whole.with(checksum::zeros(bytes), bytes);
    let unchanged_until = |whole: RunningCrc, to: u64| match whole.len() {
        from if from == to || from >= old.length => Some(zeros(whole, to - from)),
        0 if to >= old.length => Some(zeros(whole.with(old.crc?, old.length), to - old.length)),
        _ => None,
    };
    let mut whole = RunningCrc::default();
    for range in ranges {
        let crc = range.crc.unwrap_or_else(|| checksum::zeros(range.length));
        whole = unchanged_until(whole, range.offset)?.with(crc, range.length);
    }
    Some(unchanged_until(whole, length)?.crc())
}
