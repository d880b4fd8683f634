//! Writes the changed ranges of one file on a target.

use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::limits::{BATCH_ROWS_MAX, WRITE_RANGES_MAX};
use gabion_protocol::messages::master::mirrors::ContentEnd;
use gabion_protocol::messages::master::{ChangedRange, RangeChanges};

use crate::files::ranges;
use crate::history;
use crate::store::key::{self, ExtentKey, InodeKey, Key as _, Revision, WriteLeaseKey};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::tx::{ApplyError, Tx, at_most};

/// The most old extents that show whether a file is rewritten **[format]**.
const EXAMINED_MAX: usize = 64;

/// Returns whether `changes` leave the bytes of `file` as they are. The source sends those if only the number of replicas has changed.
pub(super) fn is_unchanged(tx: &Tx<'_>, file: Ino, changes: &RangeChanges) -> Result<bool, ApplyError> {
    if !tx.is_upgraded() || !changes.ranges.is_empty() || changes.chunk.is_some() {
        return Ok(false);
    }
    let content = tx.require(&InodeKey(file))?.file();
    Ok(content.is_some_and(|content| changes.length.is_none_or(|length| length == content.length)))
}

/// Returns whether `changes` replace the first stored byte that `file` had at the revision `start`, and all others up to their `end`.
/// That is all that a target sees of a truncation, and it holds for only one step of a round.
pub(super) fn is_rewrite(
    tx: &Tx<'_>,
    (file, start): (Ino, Revision),
    (changes, end): (&RangeChanges, ContentEnd),
) -> Result<bool, ApplyError> {
    if !tx.is_upgraded() {
        return Ok(false);
    }
    at_most(changes.ranges.len(), WRITE_RANGES_MAX)?;
    let (until, (from, to)) = (end.next_offset().unwrap_or(u64::MAX), ExtentKey::range_from(file, 0));
    let mut old = history::scan::<ExtentKey>(tx.base(), &from, &to, EXAMINED_MAX, Some(start))?;
    old.retain(|(row, _)| row.offset < until);
    let extend = |end: u64, (from, to): (u64, u64)| if from <= end { end.max(to) } else { end };
    let replaced_from = |offset| replaced(changes, u64::MAX).fold(offset, extend);
    Ok(!old.is_empty()
        && old
            .iter()
            .all(|(row, extent)| replaced_from(row.offset) >= until.min(row.offset + extent.length)))
}

/// Returns the start and the end of each range that `changes` overwrite or cut off in a file of this `length`.
fn replaced(changes: &RangeChanges, length: u64) -> impl Iterator<Item = (u64, u64)> {
    let bounds = |range: &ChangedRange| (range.offset, range.offset.saturating_add(range.length));
    changes
        .ranges
        .iter()
        .map(bounds)
        .chain(changes.length.map(|new| (new, length)))
}

/// Applies `changes` to `file`, and keeps its modification time. If they would replace more extents than one command may, this only
/// removes some of those, and returns `false`.
pub(super) fn write(
    tx: &mut Tx<'_>,
    session: SessionId,
    file: Ino,
    (changes, end): (&RangeChanges, ContentEnd),
    wall_ms: i64,
) -> Result<bool, ApplyError> {
    let before = tx.require(&InodeKey(file))?;
    let content = before.file().ok_or(Refusal::FileGone { file })?;
    let clearing = match content.extents > BATCH_ROWS_MAX as u64 {
        true => first_clearing(tx, file, changes, content.length)?,
        false => None,
    };
    // No client can write here, so its lease must not hold the mirror up.
    tx.remove(&WriteLeaseKey(file))?;
    if !is_unchanged(tx, file, changes)? {
        ranges::write(tx, session, file, clearing.as_ref().unwrap_or(changes), wall_ms)?;
    }
    let mut inode = tx.require(&InodeKey(file))?;
    inode.set_modified(before.modified());
    inode.changed_ms = Some(wall_ms);
    if let (
        None,
        ContentEnd::Complete {
            length,
            crc,
            generation,
        },
        Some(own),
    ) = (&clearing, end, inode.file())
    {
        if own.length != length || own.crc.zip(crc).is_some_and(|(own, expected)| own != expected) {
            return Err(MirrorRefusal::Differs.into());
        }
        inode.generation = generation.unwrap_or(inode.generation);
    }
    tx.put_changed(file, &mut inode);
    Ok(clearing.is_none())
}

/// Returns holes over the first extents that `changes` replace, if there are too many of those for one command.
fn first_clearing(
    tx: &Tx<'_>,
    file: Ino,
    changes: &RangeChanges,
    length: u64,
) -> Result<Option<RangeChanges>, ApplyError> {
    at_most(changes.ranges.len(), WRITE_RANGES_MAX)?;
    let (mut ranges, mut left) = (Vec::new(), BATCH_ROWS_MAX);
    for (offset, end) in replaced(changes, length).filter(|(offset, end)| offset < end) {
        let at = |offset| ExtentKey::at(file, offset).encode();
        let found = key::scan::<ExtentKey>(tx.rows(), &at(offset), &at(end), left + 1)?;
        let excess = found.get(left).map(|(row, _)| row.offset);
        let length = excess.unwrap_or(end) - offset;
        if !found.is_empty() && length > 0 && ranges.len() < WRITE_RANGES_MAX {
            ranges.push(ChangedRange {
                offset,
                length,
                crc: None,
            });
        }
        if excess.is_some() {
            return Ok(Some(RangeChanges {
                lease: None,
                chunk: None,
                ranges,
                length: None,
            }));
        }
        left -= found.len();
    }
    Ok(None)
}
