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
use super::{changes, write_leases};
use crate::commands::reply::Refusal;
use crate::key::{Content, Extent, ExtentKey};
use crate::namespace::names;
use crate::replication::chunks;
use crate::tx::{ApplyError, Tx, at_most};
use crate::versions::rules;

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
    let written = write
        .ranges
        .iter()
        .map(|range| (range.offset, range.offset + range.length));
    let replaced: Vec<_> = written.chain([(length, old.length)]).collect();
    let written_bytes: u64 = write.ranges.iter().map(|range| range.length).sum();
    match write.length == Some(written_bytes) {
        true => rules::before_write(tx, file, &[rules::WHOLE_FILE])?,
        false => rules::before_write(tx, file, &replaced)?,
    };
    let (mut removed, mut added, mut cleared_bytes) = (0, 0, 0);
    for (from, to) in replaced {
        let cleared = changes::clear(tx, file, from, to.min(old.length))?;
        removed += cleared.removed;
        added += cleared.added;
        cleared_bytes += cleared.bytes;
        let limit = BATCH_ROWS_MAX as u64;
        if removed > limit {
            return Err(Refusal::TooManyPieces { limit }.into());
        }
    }
    let is_degraded = match &write.chunk {
        Some(chunk) => insert(tx, session, (file, &old), chunk, &write.ranges)?,
        None => false,
    };
    added += write.ranges.iter().filter(|range| range.crc.is_some()).count() as u64;
    let stored_bytes = write.chunk.as_ref().map_or(0, |chunk| chunk.seal.length);
    changes::update(tx, file, wall_ms, (stored_bytes, cleared_bytes), |content| {
        content.crc = crc_after(&old, &write.ranges, length);
        content.length = length;
        content.extents = content.extents + added - removed;
        content.degraded += u64::from(is_degraded);
    })?;
    if let Some(chunk) = &write.chunk {
        changes::note_small(tx, file, std::slice::from_ref(&chunk.seal))?;
    }
    Ok(())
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
    let (owner, seal) = (Owner::new(session, chunk.upload, chunk.generation), &chunk.seal);
    let (inode, mut upload) = owner.claim_chunks(tx)?;
    let (granted, asked) = (upload.content.replicas, content.replicas);
    if granted != asked {
        return Err(Refusal::PoolReplicas { granted, asked }.into());
    }
    uploads::in_order(std::slice::from_ref(seal), upload.content.chunk_bytes)?;
    uploads::take_open(&mut upload.open, seal.chunk)?;
    let is_degraded = chunks::seal(tx, seal, file)?;
    uploads::save_or_delete_pool(tx, owner, inode, upload)?;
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
