//! Gives a file the content that a file has in a snapshot. They share the chunks, so this needs no space on the chunkservers.

use gabion_protocol::ids::Ino;

use crate::chunks;
use crate::files::changes;
use crate::history::{self, lookup};
use crate::store::key::{self, Extent, ExtentKey, InodeKey, Key as _, Revision, WriteLeaseKey};
use crate::store::reply::Refusal;
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx};

/// The most extents that one call adds, and the most that it removes **[format]**.
const EXTENTS_MAX: usize = 500;

/// A file in a snapshot.
#[derive(Clone, Copy)]
pub(super) struct Original {
    pub(super) ino: Ino,
    pub(super) at: Revision,
}

/// Gives `file` some extents of `original` from `offset` on, and keeps its modification time. Returns the offset for the next call,
/// unless the file is complete. A file that `is_new` also gets the original's replica count and generation.
pub(super) fn share(
    tx: &mut Tx<'_>,
    original: Original,
    (file, is_new): (Ino, bool),
    offset: u64,
    wall_ms: i64,
) -> Result<Option<u64>, ApplyError> {
    let (at, gone) = (Some(original.at), Refusal::FileGone { file });
    let (source, before) = (
        history::require(tx.base(), &InodeKey(original.ino), at)?,
        tx.require(&InodeKey(file))?,
    );
    let (wanted, _) = source.file().zip(before.file()).ok_or(gone)?;
    let offset = if can_resume(tx, original, file, offset)? {
        offset
    } else {
        0
    };

    let (from, to) = ExtentKey::range_from(original.ino, offset);
    let mut added = history::scan::<ExtentKey>(tx.base(), &from, &to, EXTENTS_MAX + 1, at)?;
    let mut next = added.get(EXTENTS_MAX).map(|(row, _)| row.offset);
    added.truncate(EXTENTS_MAX);
    let (mut end, position) = (next.unwrap_or(u64::MAX), |offset| ExtentKey::at(file, offset).encode());
    let replaced = key::scan::<ExtentKey>(tx.rows(), &position(offset), &position(end), EXTENTS_MAX + 1)?;
    if let Some((excess, _)) = replaced.get(EXTENTS_MAX) {
        // This call only makes room for the next one.
        (added, next, end) = (Vec::new(), Some(offset), excess.offset);
    }

    for (_, extent) in &added {
        chunks::add_reference(tx, extent.chunk)?;
    }
    let (cleared, since) = (changes::clear(tx, file, offset, end)?, tx.moment());
    for (row, extent) in &added {
        tx.put(&ExtentKey::at(file, row.offset), &Extent { since, ..*extent });
    }
    let stored = added.iter().map(|(_, extent)| extent.length).sum();
    tx.remove(&WriteLeaseKey(file))?;
    changes::update(tx, file, wall_ms, (stored, cleared.bytes), |content| {
        (content.length, content.crc) = match next {
            Some(_) => (content.length.max(wanted.length), None),
            None => (wanted.length, wanted.crc),
        };
        content.extents = content.extents + cleared.added + added.len() as u64 - cleared.removed;
        content.chunk_bytes = content.chunk_bytes.max(wanted.chunk_bytes);
        if is_new {
            (content.replicas, content.chunk_bytes) = (wanted.replicas, wanted.chunk_bytes);
        }
    })?;
    let mut inode = tx.require(&InodeKey(file))?;
    inode.set_modified(before.modified());
    inode.changed_ms = Some(wall_ms);
    if is_new && next.is_none() {
        inode.generation = source.generation;
    }
    tx.put_changed(file, &mut inode);
    Ok(next)
}

/// Returns whether `file` has the original's extent just before `offset`. It does not if an older release has begun to copy the data.
fn can_resume(tx: &Tx<'_>, original: Original, file: Ino, offset: u64) -> Result<bool, RowsError> {
    if offset == 0 {
        return Ok(true);
    }
    let [own, wanted] = [
        lookup::extent_before(tx.rows(), file, None, offset)?,
        lookup::extent_before(tx.base(), original.ino, Some(original.at), offset)?,
    ]
    .map(|found| {
        found.map(|(row, extent)| {
            (
                row.offset + extent.length,
                extent.chunk,
                extent.chunk_offset,
                extent.crc,
            )
        })
    });
    Ok(own == wanted && own.is_some_and(|(end, ..)| end <= offset))
}
