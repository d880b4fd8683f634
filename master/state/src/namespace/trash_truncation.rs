//! Keeps the content of a file that is truncated to nothing, but has more extents than one command may copy.
//!
//! A client repeats a truncation until the file has the new length. The first commands leave the file alone, and extend a copy in the
//! trash. The others cut the file. Wherever that stops, the file or the copy is whole, and the other one is a beginning of it.
//! A mirror's target makes such copies from a snapshot.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::COPY_EXTENTS_MAX;

use super::totals::Weight;
use super::{trash_rows, trash_rule};
use crate::chunks;
use crate::history::{self, lookup};
use crate::store::hooks::WHOLE_FILE;
use crate::store::key::{
    self, Body, Content, Extent, ExtentKey, Inode, InodeKey, Key as _, Revision, TrashKey, Truncation, TruncationKey,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// A truncation is abandoned if no step follows for this many milliseconds **[format]**.
const PAUSE_MS_MAX: u64 = 60_000;

/// Runs before `file` is cut to `length`. Returns `None` if it must not be cut yet, and otherwise whether
/// this command has copied all of it.
pub(crate) fn prepare(tx: &mut Tx<'_>, file: Ino, length: u64) -> Result<Option<bool>, ApplyError> {
    if length > 0 || begun(tx, file)?.is_none() && trash_rule::can_copy(tx, &tx.require(&InodeKey(file))?) {
        return trash_rule::before_write(tx, file, &[(length, u64::MAX)]).map(Some);
    }
    if tx.hooks().before_write(tx, file, &[WHOLE_FILE])? {
        return Ok(Some(true));
    }
    let Some((path, cause)) = trash_rule::wanted_copy(tx, file, &[WHOLE_FILE])? else {
        return Ok(Some(false));
    };
    let is_complete = copy_in_steps(tx, (file, None), |tx, empty| {
        trash_rule::copy_content(tx, (&path, cause), (file, empty))
    })?;
    Ok(is_complete.then_some(false))
}

fn begun(tx: &Tx<'_>, file: Ino) -> Result<Option<Truncation>, RowsError> {
    Ok(tx.get(&TruncationKey(file))?.filter(|begun| begun.until > tx.now()))
}

/// Copies some extents of `file` as of the revision `at`, and returns whether the copy is complete. The first step has `insert` put an
/// empty inode into the trash. The caller removes the [`TruncationKey`] when it has changed the file.
pub(crate) fn copy_in_steps(
    tx: &mut Tx<'_>,
    (file, at): (Ino, Option<Revision>),
    insert: impl FnOnce(&mut Tx<'_>, &Inode) -> Result<Ino, ApplyError>,
) -> Result<bool, ApplyError> {
    let original = history::require(rows(tx, at), &InodeKey(file), at)?;
    let (content, generation) = (original.file().ok_or(Refusal::FileGone { file })?, original.generation);
    let mut unfinished_copy = match begun(tx, file)? {
        Some(begun) => begun.unfinished_copy,
        None => {
            let body = Body::File(Content::empty(content.replicas, content.chunk_bytes));
            Some(insert(tx, &Inode { body, ..original })?)
        }
    };
    if let Some(copy) = unfinished_copy {
        // It may have left the trash meanwhile.
        let record = tx.get(&TrashKey(copy))?;
        let is_wanted = record.is_some_and(|record| record.deadline > tx.now() && record.is_content_of(file));
        if !is_wanted || extend(tx, (file, at), (&content, generation), copy)? {
            unfinished_copy = None;
        }
    }
    let until = tx.now().plus(PAUSE_MS_MAX);
    tx.put(&TruncationKey(file), &Truncation { unfinished_copy, until });
    Ok(unfinished_copy.is_none())
}

/// Returns the rows that have the values as of `at`. What this command has changed reaches the history only at its end.
fn rows<'a>(tx: &'a Tx<'_>, at: Option<Revision>) -> &'a dyn Rows {
    if at.is_some() { tx.base() } else { tx.rows() }
}

/// Appends the next extents of `file`, which has this `content` and `generation`, to its `copy`. Returns whether that is complete.
fn extend(
    tx: &mut Tx<'_>,
    (file, at): (Ino, Option<Revision>),
    (content, generation): (&Content, u32),
    copy: Ino,
) -> Result<bool, RowsError> {
    let (mut inode, since) = (tx.require(&InodeKey(copy))?, tx.moment());
    let is_unchanged = inode.generation == generation;
    trash_rows::count(tx, Weight::of_file(&inode), u64::wrapping_sub)?;
    let Body::File(kept) = &mut inode.body else {
        return Err(key::corrupt(&InodeKey(copy).encode(), "expected a file"));
    };
    let (start, (from, to)) = (
        ExtentKey::at(file, kept.length),
        ExtentKey::range_from(file, kept.length),
    );
    let mut extents = history::scan::<ExtentKey>(rows(tx, at), &from, &to, COPY_EXTENTS_MAX + 1, at)?;
    let next = extents.get(COPY_EXTENTS_MAX).map(|(row, _)| row.offset);
    extents.truncate(COPY_EXTENTS_MAX);
    // Compaction or a write may have moved the boundary at which the last step ended.
    if kept.length > 0
        && let Some((row, extent)) = lookup::extent_before(rows(tx, at), file, at, kept.length)?
        && row.offset + extent.length > kept.length
    {
        let skip = kept.length - row.offset;
        extents.push((start, extent.part(skip, extent.length - skip, since)));
    }
    let end = next.unwrap_or_else(|| content.length.max(kept.length));
    kept.holes += end - kept.length;
    for (row, extent) in extents {
        chunks::add_reference(tx, extent.chunk)?;
        kept.extents += 1;
        kept.holes -= extent.length;
        tx.put(&ExtentKey::at(copy, row.offset), &Extent { since, ..extent });
    }
    (kept.length, kept.crc) = (end, content.crc.filter(|_| next.is_none() && is_unchanged));
    inode.since = since;
    tx.put(&InodeKey(copy), &inode);
    trash_rows::count(tx, Weight::of_file(&inode), u64::wrapping_add)?;
    Ok(next.is_none())
}
